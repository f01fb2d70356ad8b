# The Go package and its examples. Go cannot link a library that was built with a sanitizer.
if(SPILO_BUILD_PROGRAMS AND NOT SPILO_SANITIZE)
  set(run ${CMAKE_CURRENT_SOURCE_DIR}/go_test.sh $<TARGET_FILE_DIR:spilod> ${PROJECT_BINARY_DIR})
  add_test(NAME go_package COMMAND ${run})
  add_test(NAME go_race COMMAND ${run} -race)
  set_tests_properties(go_package go_race PROPERTIES LABELS slow TIMEOUT 1500 COST 40 SKIP_RETURN_CODE 77)
  spilo_soak(go_race)
endif()

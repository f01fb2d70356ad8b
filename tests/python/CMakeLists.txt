# The Python package. Python cannot load a library that was built with a sanitizer.
if(NOT SPILO_SANITIZE)
  add_test(NAME python_package COMMAND /usr/bin/python3 -B -m unittest discover -s ${CMAKE_CURRENT_SOURCE_DIR})
  set_tests_properties(python_package PROPERTIES TIMEOUT 600
    ENVIRONMENT "PYTHONPATH=${PROJECT_SOURCE_DIR}/libspilo/python;PYTHONDONTWRITEBYTECODE=1;LD_LIBRARY_PATH=$<TARGET_FILE_DIR:spilo_c>")
  spilo_basic(python_package NEEDS spilo_c)
  foreach(age oldest newest)
    add_test(NAME python_${age} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/version_test.sh $<TARGET_FILE_DIR:spilo_c> ${age})
    set_tests_properties(python_${age} PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77)
  endforeach()

  if(SPILO_BUILD_PROGRAMS)
    add_test(NAME python_cluster COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/cluster_test.sh $<TARGET_FILE_DIR:spilod> $<TARGET_FILE_DIR:spilo_c>)
    set_tests_properties(python_cluster PROPERTIES LABELS slow TIMEOUT 900 COST 40)
  endif()
endif()

if(SPILO_BUILD_PROGRAMS)
  add_test(NAME manual_references COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/references.py $<TARGET_FILE_DIR:spiloctl> --check)
  set_tests_properties(manual_references PROPERTIES LABELS unit TIMEOUT 120)

  add_test(NAME manual_recipes COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/recipes.sh $<TARGET_FILE_DIR:spilod>)
  set_tests_properties(manual_recipes PROPERTIES LABELS slow TIMEOUT 1800 COST 200 SKIP_RETURN_CODE 77)

  add_test(NAME manual_moving_in COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/moving_in.sh $<TARGET_FILE_DIR:spilod>)
  set_tests_properties(manual_moving_in PROPERTIES LABELS slow TIMEOUT 900 COST 20)
  spilo_long(manual_recipes manual_moving_in)
endif()

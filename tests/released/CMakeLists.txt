# Programs that were written for a released version must still compile, and mean the same.
add_test(NAME released_names COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/names.py ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/names.txt)
add_test(NAME released_names_faults COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/names_test.sh)
set_tests_properties(released_names released_names_faults PROPERTIES LABELS unit TIMEOUT 300 SKIP_RETURN_CODE 77)
spilo_test(released_tests SOURCES deprecated_names_test.cpp LIBS spilo_testing LABELS unit)
add_test(NAME released_c COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/c_interface.sh $<TARGET_FILE:spilo_c> ${CMAKE_C_COMPILER})
set_tests_properties(released_c PROPERTIES LABELS unit)

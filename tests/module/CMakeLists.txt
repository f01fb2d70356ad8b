# Tests of the server module, on real servers.
set(with_major ${CMAKE_SOURCE_DIR}/tests/newer/with_major.sh)
set(loading ${CMAKE_CURRENT_SOURCE_DIR}/loading.sh $<TARGET_FILE_DIR:spilod>)
set(regression ${CMAKE_CURRENT_SOURCE_DIR}/regression.sh $<TARGET_FILE_DIR:spilod>)
set(answers ${CMAKE_CURRENT_SOURCE_DIR}/answers.sh $<TARGET_FILE_DIR:spilod>)

# spilo_module_test(NAME SECONDS COMMAND…): SECONDS is roughly how long the test takes.
function(spilo_module_test name seconds)
  add_test(NAME module_${name} COMMAND ${ARGN})
  math(EXPR limit "600 + 5 * ${seconds}")
  set_tests_properties(module_${name} PROPERTIES
    LABELS module TIMEOUT ${limit} COST ${seconds} SKIP_RETURN_CODE 77)
endfunction()

if(NOT SPILO_MODULE OR NOT SPILO_BUILD_PROGRAMS)
  return()
endif()

spilo_module_test(loading 20 ${loading} libraries private_copy by_hand backup absent)
spilo_module_test(answers 30 ${answers})
spilo_module_test(restarts 10 ${answers} restarts.py)
spilo_module_test(upgrade_check 10 ${with_major} 15 ${loading} upgrade_check)
spilo_module_test(build 5 ${CMAKE_CURRENT_SOURCE_DIR}/build.sh ${CMAKE_SOURCE_DIR})
get_target_property(modules spilo_module MANUALLY_ADDED_DEPENDENCIES)
list(GET modules -1 module)
add_test(NAME module_layers COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/layers.sh $<TARGET_OBJECTS:${module}>
  COMMAND_EXPAND_LISTS)
set_tests_properties(module_layers PROPERTIES LABELS module)

spilo_module_test(extensions 20 ${loading} extensions)
spilo_module_test(regression 120 ${regression})
spilo_module_test(regression_valgrind 5400 ${regression} --valgrind)
set_tests_properties(module_regression module_regression_valgrind PROPERTIES RESOURCE_LOCK computing)
spilo_long(module_extensions module_regression module_regression_valgrind)
foreach(major RANGE 13 19)
  spilo_module_test(loading_on_${major} 15 ${with_major} ${major} ${loading} libraries absent)
  spilo_module_test(answers_on_${major} 15 ${with_major} ${major} ${answers})
  spilo_module_test(restarts_on_${major} 10 ${with_major} ${major} ${answers} restarts.py)
  spilo_long(module_loading_on_${major} module_answers_on_${major} module_restarts_on_${major})
endforeach()

set(sessions ${CMAKE_CURRENT_SOURCE_DIR}/sessions.sh $<TARGET_FILE_DIR:spilod>)
spilo_module_test(sessions 10 ${sessions} 15)
foreach(major RANGE 13 19)
  spilo_module_test(sessions_on_${major} 30 ${with_major} ${major} ${sessions} 150)
  spilo_long(module_sessions_on_${major})
endforeach()

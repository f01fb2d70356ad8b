# The front door, used as a program uses it. front_tests links only the store sqlite.
spilo_test(front_tests SOURCES election_test.cpp watch_test.cpp LIBS spilo::client spilo::stores spilo::election spilo::sqlite LABELS basic sanitized threaded)
spilo_test(front_servers SOURCES agent_test.cpp forks_test.cpp role_test.cpp stores_test.cpp
           LIBS spilo::agent spilo::client spilo::election spilo::sqlite spilo::etcd spilo::consul spilo::zookeeper spilo::guard SQLite3::SQLite3
           LABELS basic slow TIMEOUT 600 COST 30 BY_FILE)
spilo_test(front_fleet SOURCES fleet_test.cpp LIBS spilo::client spilo::stores spilo::etcd spilo::consul spilo::zookeeper
           LABELS basic slow TIMEOUT 900 COST 60)

# The C interface. For ThreadSanitizer it is built without the agent and with one store: the other parts would double the time of that build.
set(c_library spilo::c)
if(SPILO_SANITIZE STREQUAL "thread")
  get_target_property(sources spilo_c SOURCES)
  list(FILTER sources EXCLUDE REGEX "c_agent|c_store")
  add_library(spilo_c_small STATIC ${sources})
  target_link_libraries(spilo_c_small PUBLIC spilo::client spilo::election spilo::sqlite spilo_sanitizers)
  target_compile_definitions(spilo_c_small INTERFACE WITHOUT_AGENT)
  set(c_library spilo_c_small)
endif()
spilo_c_program(c_tests c_test.c "${c_library};SQLite3::SQLite3;Threads::Threads")
add_test(NAME front_c COMMAND c_tests)
set_tests_properties(front_c PROPERTIES LABELS "sanitized;threaded" TIMEOUT 600)
spilo_basic(front_c NEEDS c_tests)
add_dependencies(sanitized_tests c_tests)
add_dependencies(threaded_tests c_tests)

# A supervisor that runs as root.
if(SPILO_BUILD_PROGRAMS AND NOT SPILO_SANITIZE)
  spilo_c_program(front_supervisor supervisor.c spilo::c)
  foreach(scenario IN ITEMS root update service)
    add_test(NAME front_supervisor_${scenario} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/supervisor_test.sh $<TARGET_FILE_DIR:front_supervisor> ${scenario})
    set_tests_properties(front_supervisor_${scenario} PROPERTIES LABELS slow TIMEOUT 900 SKIP_RETURN_CODE 77)
  endforeach()
  spilo_long(front_supervisor_update front_supervisor_service)
endif()

add_test(NAME front_reference COMMAND ${CMAKE_COMMAND} -DSOURCE=${PROJECT_SOURCE_DIR} -DOUTPUT=${CMAKE_CURRENT_BINARY_DIR}/reference
                                      -P ${PROJECT_SOURCE_DIR}/cmake/Reference.cmake)
spilo_long(front_reference)

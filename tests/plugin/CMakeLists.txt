# Stores of third parties: the registry, the plug-in interface, and `spiloctl check-store`.
set(pgstore ${PROJECT_SOURCE_DIR}/examples/embedding/pgstore/pgstore.c)
spilo_test(plugin_tests SOURCES registry_test.cpp schedule_test.cpp
           LIBS spilo_client spilo_election spilo_open_store spilo_testing LABELS unit sanitized threaded BY_FILE)
target_include_directories(plugin_tests PRIVATE ${PROJECT_SOURCE_DIR})

add_library(pgstore_objects OBJECT ${pgstore})
target_include_directories(pgstore_objects PRIVATE ${PROJECT_SOURCE_DIR}/libspilo/include)
target_link_libraries(pgstore_objects PUBLIC PostgreSQL::PostgreSQL)
spilo_test(conformance_pgstore SOURCES pgstore_test.cpp LIBS pgstore_objects spilo_open_store spilo_testing
           LABELS adapter TIMEOUT 900 COST 50)
spilo_long(conformance_pgstore)

# plugin_test(NAME ENVIRONMENT COMMAND…): runs the command with pgstore, which is built outside the tree.
function(plugin_test name environment)
  add_test(NAME plugin_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/with_pgstore.sh ${PROJECT_BINARY_DIR} ${ARGN})
  set_tests_properties(plugin_${name} PROPERTIES LABELS slow TIMEOUT 1200 COST 60 ENVIRONMENT "${environment}")
endfunction()

if(SPILO_BUILD_PROGRAMS AND NOT SPILO_SANITIZE)
  set(bin $<TARGET_FILE_DIR:spilod>)
  set(scenario ${PROJECT_SOURCE_DIR}/tests/integration/scenario.sh ${bin})
  plugin_test(guide "" ${CMAKE_CURRENT_SOURCE_DIR}/guide_test.sh ${bin})
  plugin_test(cluster "TTL=30;SPILO_LIBRARY_DIR=$<TARGET_FILE_DIR:spilo_c>" ${scenario} pgstore
              plugin_not_loaded own_cluster_refused election_from_python switchover killed_without_loss)
  plugin_test(outage "" ${scenario} pgstore check_store agent_frozen store_away_a_minute)
  plugin_test(seven_members "TTL=3;RETRY_TIMEOUT=1" ${scenario} pgstore seven_members)
  plugin_test(seven_members_repeated "TTL=3;RETRY_TIMEOUT=1;DURATION=600" ${scenario} pgstore seven_members)
  # With a ttl of 3 s, seven members need a store that answers quickly: see reference/stores.md in the manual.
  set_tests_properties(plugin_seven_members plugin_seven_members_repeated PROPERTIES RUN_SERIAL TRUE)
  plugin_test(switchover_time "" ${CMAKE_CURRENT_SOURCE_DIR}/switchover_time.sh ${bin})
  spilo_long(plugin_outage plugin_seven_members)
  spilo_soak(plugin_seven_members_repeated plugin_switchover_time)
  plugin_test(lock "" ${PROJECT_SOURCE_DIR}/tests/cli/lock_test.sh ${bin} pgstore turns killed)
  spilo_long(plugin_lock)
  foreach(store etcd sqlite consul zookeeper)
    add_test(NAME check_store_${store} COMMAND ${scenario} ${store} check_store)
    set_tests_properties(check_store_${store} PROPERTIES LABELS slow TIMEOUT 900 COST 60)
  endforeach()
  # The command runs the conformance suite, which each store passes in every run.
  spilo_long(check_store_sqlite)
  spilo_soak(check_store_etcd check_store_consul check_store_zookeeper)
endif()

if(SPILO_BUILD_PROGRAMS)
  file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cpp)
  spilo_test(cli_tests SOURCES ${sources} LIBS spilo_cli LABELS unit)

  # Runs the real spiloctl on a store file, and on REST interfaces whose answers the test defines.
  file(GLOB runs CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_run.cpp)
  spilo_test(cli_runs SOURCES ${runs} LIBS spilo_client spilo_etcd spilo_sqlite LABELS rest integration TIMEOUT 900 COST 150)
  target_compile_definitions(cli_runs PRIVATE SPILOCTL_PROGRAM="$<TARGET_FILE:spiloctl>"
                             SPILO_ERRORS_PAGE="${PROJECT_SOURCE_DIR}/libspilo/manual/reference/errors.md")
  add_dependencies(cli_runs spiloctl)

  spilo_test(client_stores SOURCES client_stores.cpp LIBS spilo_client spilo_open_store LABELS slow TIMEOUT 600 COST 20)
  target_compile_definitions(client_stores PRIVATE SPILOCTL_PROGRAM="$<TARGET_FILE:spiloctl>"
                             SPILO_KUBE_API_SERVER="${CMAKE_SOURCE_DIR}/examples/kube_api_server.sh")
  # tests/kubernetes and tests/plugin run this script on their stores.
  set(lock ${CMAKE_CURRENT_SOURCE_DIR}/lock_test.sh $<TARGET_FILE_DIR:spiloctl>)
  add_test(NAME lock_sqlite COMMAND ${lock} sqlite commands cluster root)
  add_test(NAME lock_sqlite_turns COMMAND ${lock} sqlite turns order)
  add_test(NAME lock_etcd COMMAND ${lock} etcd turns order frozen)
  add_test(NAME lock_etcd_killed COMMAND ${lock} etcd prepared dead_waiters killed)
  foreach(store consul zookeeper)
    add_test(NAME lock_${store} COMMAND ${lock} ${store} turns order killed frozen)
  endforeach()
  set(further_locks lock_sqlite_turns lock_etcd_killed lock_consul lock_zookeeper)
  set_tests_properties(lock_sqlite lock_etcd ${further_locks} PROPERTIES LABELS slow TIMEOUT 900 COST 40)
  spilo_long(${further_locks})

  add_test(NAME cli_scripts COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/scripts_test.sh $<TARGET_FILE_DIR:spilod>)
  set_tests_properties(cli_scripts PROPERTIES LABELS slow TIMEOUT 900 COST 25)

  # The test examples_embedding does the same on etcd.
  foreach(store sqlite consul zookeeper)
    add_test(NAME client_cluster_${store} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/client_cluster.sh $<TARGET_FILE_DIR:spilod> ${store})
    set_tests_properties(client_cluster_${store} PROPERTIES LABELS slow TIMEOUT 900 COST 40)
    spilo_long(client_cluster_${store})
  endforeach()
endif()

if(SPILO_BUILD_PROGRAMS)
  file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cpp)
  spilo_test(cli_tests SOURCES ${sources} LIBS spilo_cli LABELS unit)

  # Runs the real spiloctl on a store file, and on REST interfaces whose answers the test defines.
  file(GLOB runs CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_run.cpp)
  spilo_test(cli_runs SOURCES ${runs} LIBS spilo_client spilo_etcd spilo_sqlite LABELS rest integration TIMEOUT 900 COST 150)
  target_compile_definitions(cli_runs PRIVATE SPILOCTL_PROGRAM="$<TARGET_FILE:spiloctl>")
  add_dependencies(cli_runs spiloctl)
endif()

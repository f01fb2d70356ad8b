if(SPILO_BUILD_PROGRAMS)
  # spilo-bench measures how long switchovers and failovers take; see its --help. It needs only PostgreSQL and the server of the store.
  file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.cpp)
  add_executable(spilo_bench ${sources})
  set_target_properties(spilo_bench PROPERTIES OUTPUT_NAME spilo-bench)
  target_include_directories(spilo_bench PRIVATE ${CMAKE_SOURCE_DIR}/tests)
  target_link_libraries(spilo_bench PRIVATE spilo_writer_core spilo_net spilo_guard PostgreSQL::PostgreSQL CLI11::CLI11 spilo_warnings
    spilo_sanitizers spilo_client spilo_open_store)
  target_compile_definitions(spilo_bench PRIVATE SPILO_KUBE_API_SERVER="${CMAKE_SOURCE_DIR}/examples/kube_api_server.sh")
  spilo_precompiled(spilo_bench product)
  add_dependencies(spilo_bench spilod spilo_writer)

  # This test only checks that the benchmark works. The measured times do not matter.
  add_test(NAME bench_smoke COMMAND spilo_bench --store sqlite --rounds 1 --only switchover)
  set_tests_properties(bench_smoke PROPERTIES LABELS slow TIMEOUT 900 COST 30)

  # features/run.py calls the libraries through these programs. Python and Go cannot use a library that was built with a sanitizer.
  if(NOT SPILO_SANITIZE)
    add_executable(spilo-bench-caller features/caller.cpp)
    target_link_libraries(spilo-bench-caller PRIVATE spilo::client spilo::election spilo::etcd spilo_warnings)
    spilo_c_program(spilo-bench-c-caller features/caller.c spilo::c)
    add_test(NAME bench_features COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/features/run.py $<TARGET_FILE_DIR:spilod> --smallest)
    set_tests_properties(bench_features PROPERTIES LABELS slow TIMEOUT 1500 COST 120)
    spilo_soak(bench_features)
  endif()
endif()

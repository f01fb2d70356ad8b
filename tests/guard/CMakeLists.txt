# A fake PostgreSQL server for the tests of the guard: processes named postgres that work in a data directory.
add_executable(fake_postgres fake_postgres.cpp)
set_target_properties(fake_postgres PROPERTIES OUTPUT_NAME postgres
  RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/fake)
target_link_libraries(fake_postgres PRIVATE spilo_warnings)
# An agent that runs as a separate process, so that tests can kill and freeze it.
add_executable(guard_agent guard_agent.cpp)
target_link_libraries(guard_agent PRIVATE spilo_guard spilo_warnings spilo_sanitizers)

spilo_test(guard_tests
  SOURCES adoption_test.cpp guard_test.cpp guard_postgres_test.cpp watchdog_test.cpp
  LIBS spilo_guard LABELS guard TIMEOUT 600 COST 50)
target_compile_definitions(guard_tests PRIVATE
  FAKE_POSTGRES="$<TARGET_FILE:fake_postgres>" GUARD_AGENT="$<TARGET_FILE:guard_agent>")
add_dependencies(guard_tests fake_postgres guard_agent spilo_guard_program)

# This program must not lie beside the guard.
spilo_test(guard_place SOURCES find_program_test.cpp LIBS spilo_guard LABELS guard)
set_target_properties(guard_place PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR})

# A helper program for tests that need a process in a rare state, such as waiting for a disk.
add_executable(odd_process odd_process.cpp)
target_link_libraries(odd_process PRIVATE spilo_warnings)

# Tests with real PostgreSQL servers. PostgreSQL refuses to run as root, so the test program changes to an unprivileged user. Each test
# process has its own ports and directories, so several can run at the same time.
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cpp)
spilo_test(pg_tests BY_FILE SOURCES ${sources} LIBS spilo_pg PostgreSQL::PostgreSQL LABELS slow TIMEOUT 600 COST 60)
target_include_directories(pg_tests PRIVATE ${PROJECT_SOURCE_DIR}/libspilo/src/pg)
target_compile_definitions(pg_tests PRIVATE ODD_PROCESS="$<TARGET_FILE:odd_process>")
add_dependencies(pg_tests odd_process)
# One test replaces this function of the Kerberos library, which libpq calls.
target_link_options(pg_tests PRIVATE -Wl,--export-dynamic-symbol=gss_acquire_cred)
set_tests_properties(pg_tests_mess pg_tests_site_archive PROPERTIES COST 100 TIMEOUT 1200)
set_tests_properties(pg_tests_command PROPERTIES COST 15)
# Each of these files tests only one class, and takes less time than the others.
foreach(part IN ITEMS config_files copier external_check new_cluster rewinder slot_files sync_commits unarchived_wal)
  set_tests_properties(pg_tests_${part} PROPERTIES COST 10)
endforeach()

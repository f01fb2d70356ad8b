# The parts of the appliance that programs for plain machines use, too. This library is not installed.
#   backup/    archives WAL, and makes and restores backups with pgBackRest; keeper/ has the parts of the process that makes them
#   library/   lists the private headers of libspilo that products may use, besides os/
#   postgres/  certificates, memory settings and the data directory of a server
#   system/    files, processes, schedules and the machine's resources
add_library(spilo_examples_common STATIC
  backup/keeper/replica_backups.cpp backup/keeper/reporter.cpp backup/keeper/repository_watch.cpp backup/keeper/server_problems.cpp
  backup/background.cpp backup/inherited_wal.cpp backup/inspection.cpp backup/repository_id.cpp backup/repository_use.cpp backup/server_state.cpp
  backup/backup_keeper.cpp backup/catalog.cpp backup/plan.cpp backup/repository.cpp backup/restore.cpp backup/settings.cpp
  backup/archive.cpp backup/last_commit.cpp backup/tool_options.cpp backup/tools.cpp backup/wal.cpp backup/wal_records.cpp
  postgres/data_directory.cpp postgres/sizing.cpp postgres/tls.cpp
  system/files.cpp system/log.cpp system/lookup.cpp system/process.cpp system/resources.cpp system/schedule.cpp)
target_include_directories(spilo_examples_common PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(spilo_examples_common PUBLIC spilo_config PRIVATE OpenSSL::Crypto spilo_warnings spilo_sanitizers)

# The only part that spilod and spilo-router link.
add_library(spilo_examples_memory STATIC system/memory.cpp)
target_include_directories(spilo_examples_memory PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(spilo_examples_memory PRIVATE spilo_warnings spilo_sanitizers)

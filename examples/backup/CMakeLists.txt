# spilo-backup makes and restores the backups of a node that spilod runs. The container image does this with the same code, from ../common.
add_library(spilo_backup_core STATIC backup_contents.cpp cluster_keys.cpp commands.cpp data_checks.cpp launchers.cpp node_backups.cpp recovery.cpp
  recovery_libraries.cpp rehearsal.cpp scratch.cpp second_cluster.cpp service.cpp target.cpp verify.cpp verify_schedule.cpp wal_prefetch.cpp whole_cluster.cpp)
target_include_directories(spilo_backup_core PRIVATE ${PROJECT_SOURCE_DIR}/libspilo/src/pg)
target_link_libraries(spilo_backup_core PUBLIC spilo_examples_common
  PRIVATE spilo_control spilo_open_store spilo_guard spilo_pg spilo_runtime spilo_warnings spilo_sanitizers)
add_executable(spilo_backup main.cpp)
set_target_properties(spilo_backup PROPERTIES OUTPUT_NAME spilo-backup)
target_link_libraries(spilo_backup PRIVATE spilo_backup_core spilo_pg CLI11::CLI11 spilo_warnings spilo_sanitizers)
spilo_install_unit(spilo-backup@.service)

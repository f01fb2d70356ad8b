# spilo-backup makes and restores the backups of a node that spilod runs. The container image uses the same code.
#   engine/  archives WAL, and makes and restores backups with pgBackRest; keeper/ has the parts of the process that makes them
#   tool/    the commands of spilo-backup
file(GLOB_RECURSE engine CONFIGURE_DEPENDS engine/*.cpp)
add_library(spilo_backup_engine STATIC ${engine})
target_link_libraries(spilo_backup_engine PUBLIC spilo_examples_common PRIVATE OpenSSL::Crypto spilo_warnings spilo_sanitizers)
file(GLOB tool CONFIGURE_DEPENDS tool/*.cpp)
list(REMOVE_ITEM tool ${CMAKE_CURRENT_SOURCE_DIR}/tool/main.cpp)
add_library(spilo_backup_tool STATIC ${tool})
target_include_directories(spilo_backup_tool PRIVATE ${PROJECT_SOURCE_DIR}/libspilo/src/pg)
target_link_libraries(spilo_backup_tool PUBLIC spilo_backup_engine
  PRIVATE spilo_control spilo_open_store spilo_guard spilo_pg spilo_runtime spilo_warnings spilo_sanitizers)
add_executable(spilo_backup tool/main.cpp)
set_target_properties(spilo_backup PROPERTIES OUTPUT_NAME spilo-backup)
target_link_libraries(spilo_backup PRIVATE spilo_backup_tool spilo_pg CLI11::CLI11 spilo_warnings spilo_sanitizers)
spilo_install_unit(spilo-backup@.service)

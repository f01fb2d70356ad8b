# spilo-appliance runs as process 1 of the container. Most of its code is in a library, so that the tests can call it.
#   settings/      converts environment variables to the node's configuration
#   container/     checks the container, runs its processes, and follows its files
#   declarations/  creates the declared roles, databases and extensions
add_library(spilo_appliance_core STATIC
  container/file_watch.cpp container/image_check.cpp container/machine.cpp container/node_file.cpp container/supervise.cpp
  container/upkeep.cpp container/wal_volume.cpp
  declarations/apply.cpp declarations/declarations.cpp declarations/keeper.cpp declarations/psql.cpp
  settings/backup_variables.cpp settings/repository_variables.cpp
  settings/certificates.cpp settings/configure.cpp settings/draft.cpp settings/engine.cpp settings/kubernetes.cpp
  settings/new_cluster.cpp settings/passed_on.cpp settings/pg_hba.cpp settings/rest_access.cpp settings/shown.cpp
  settings/variables.cpp settings/wording.cpp settings/written.cpp)
target_link_libraries(spilo_appliance_core PUBLIC spilo_backup_engine PRIVATE OpenSSL::Crypto spilo_warnings spilo_sanitizers)
add_executable(spilo_appliance main.cpp container/repository_check.cpp container/test_restores.cpp)
set_target_properties(spilo_appliance PROPERTIES OUTPUT_NAME spilo-appliance)
target_link_libraries(spilo_appliance PRIVATE spilo_appliance_core spilo_backup_tool CLI11::CLI11 spilo_warnings spilo_sanitizers)
# This library is preloaded into initdb. It provides a user name, because the container can run as a user that is not in /etc/passwd.
add_library(spilo_any_user MODULE container/any_user.cpp)
set_target_properties(spilo_any_user PROPERTIES PREFIX "" OUTPUT_NAME spilo-any-user LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
target_link_libraries(spilo_any_user PRIVATE spilo_warnings ${CMAKE_DL_LIBS})
add_dependencies(spilo_appliance spilo_any_user)
install(TARGETS spilo_any_user LIBRARY DESTINATION ${CMAKE_INSTALL_LIBEXECDIR}/spilo COMPONENT programs)

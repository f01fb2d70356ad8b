# spilo-appliance runs as process 1 of the container. Most of its code is in a library, so that the tests can call it.
add_library(spilo_appliance_core STATIC access.cpp backup.cpp backup_keeper.cpp catalog.cpp configure.cpp draft.cpp engine.cpp image_check.cpp
  kubernetes.cpp log.cpp machine.cpp new_cluster.cpp passed_on.cpp process.cpp repository.cpp restore.cpp schedule.cpp shown.cpp
  supervise.cpp tls.cpp tools.cpp variables.cpp wal.cpp written.cpp)
target_include_directories(spilo_appliance_core PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
get_property(sections GLOBAL PROPERTY SPILO_SECTIONS) # of all stores, from backends/CMakeLists.txt
list(JOIN sections "\", \"" sections)
target_compile_definitions(spilo_appliance_core PRIVATE "SPILO_SECTIONS=\"${sections}\"")
target_link_libraries(spilo_appliance_core PUBLIC spilo_config PRIVATE OpenSSL::Crypto spilo_warnings spilo_sanitizers)
add_executable(spilo_appliance main.cpp repository_check.cpp)
set_target_properties(spilo_appliance PROPERTIES OUTPUT_NAME spilo-appliance)
target_link_libraries(spilo_appliance PRIVATE spilo_appliance_core CLI11::CLI11 spilo_warnings spilo_sanitizers)
# This library is preloaded into initdb. It provides a user name, because the container can run as a user that is not in /etc/passwd.
add_library(spilo_any_user MODULE any_user.cpp)
set_target_properties(spilo_any_user PROPERTIES PREFIX "" OUTPUT_NAME spilo-any-user LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
target_link_libraries(spilo_any_user PRIVATE spilo_warnings ${CMAKE_DL_LIBS})
add_dependencies(spilo_appliance spilo_any_user)
install(TARGETS spilo_any_user LIBRARY DESTINATION ${CMAKE_INSTALL_LIBEXECDIR}/spilo COMPONENT programs)

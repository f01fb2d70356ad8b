# spilo-setup writes the files of a secure cluster as one bundle for each machine, and installs such a bundle.
add_executable(spilo_setup access_rules.cpp app_router.cpp bundle.cpp certificates.cpp cluster.cpp directory.cpp etcd_files.cpp etcd_founding.cpp
  etcd_membership.cpp install.cpp installation.cpp machine_checks.cpp managed_files.cpp node_file.cpp node_tools.cpp reboot.cpp
  rebuild.cpp record.cpp recovered_node.cpp recovery.cpp recovery_progress.cpp rotation.cpp running_work.cpp
  secrets.cpp services.cpp system.cpp zones.cpp main.cpp)
set_target_properties(spilo_setup PROPERTIES OUTPUT_NAME spilo-setup)
target_link_libraries(spilo_setup PRIVATE spilo_backup_engine spilo_control spilo_open_store OpenSSL::SSL OpenSSL::Crypto CLI11::CLI11 spilo_warnings spilo_sanitizers)

# Tests of the program that writes the configuration in the container image, and of spilo-backup, which shares its code.
if(SPILO_BUILD_PROGRAMS)
  spilo_test(appliance_tests SOURCES backup_test.cpp configure_test.cpp contract_test.cpp declarations_test.cpp kubernetes_test.cpp
    machine_test.cpp node_backups_test.cpp processes_test.cpp schedule_test.cpp restore_test.cpp tls_test.cpp wal_test.cpp wal_volume_test.cpp written_test.cpp
    LIBS spilo_appliance_core spilo_backup_tool LABELS sanitized)
  target_compile_definitions(appliance_tests PRIVATE APPLIANCE_PAGE="${CMAKE_SOURCE_DIR}/examples/appliance/README.md")
  add_test(NAME appliance_secrets COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/secrets_test.sh ${CMAKE_SOURCE_DIR})
  set_tests_properties(appliance_secrets PROPERTIES LABELS unit)
endif()
# Tests of the image in real containers, which are made with kernel namespaces. The test `files` creates the files of the image, and the other tests
# use them.
if(SPILO_BUILD_PROGRAMS AND NOT SPILO_SANITIZE)
  foreach(part IN ITEMS files image backup cloud s3 major_upgrade live_files volumes)
    add_test(NAME appliance_${part} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.sh ${CMAKE_SOURCE_DIR} ${CMAKE_BINARY_DIR})
    set_tests_properties(appliance_${part} PROPERTIES LABELS slow TIMEOUT 900 COST 200 SKIP_RETURN_CODE 77 FIXTURES_REQUIRED appliance)
  endforeach()
  set_tests_properties(appliance_files PROPERTIES FIXTURES_REQUIRED "" FIXTURES_SETUP appliance)
  # Tests with podman. The test `build` makes the image through the Containerfile, and the others use it.
  foreach(part IN ITEMS build readme demo update)
    add_test(NAME appliance_${part} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.sh ${CMAKE_SOURCE_DIR} ${CMAKE_BINARY_DIR})
    set_tests_properties(appliance_${part} PROPERTIES LABELS slow TIMEOUT 900 COST 200 SKIP_RETURN_CODE 77
      FIXTURES_REQUIRED "appliance;appliance_built")
  endforeach()
  # Its containers have a high CPU weight, and would starve a cluster of Kubernetes.
  set_tests_properties(appliance_readme PROPERTIES RESOURCE_LOCK containers)
  set_tests_properties(appliance_build PROPERTIES FIXTURES_REQUIRED appliance FIXTURES_SETUP appliance_built)
  spilo_long(appliance_build appliance_readme appliance_update appliance_major_upgrade appliance_volumes)
  spilo_soak(appliance_demo)
  set_tests_properties(appliance_major_upgrade PROPERTIES RESOURCE_LOCK micromamba)
endif()

# Tests of the Helm chart, and of the appliance in Pods. examples/kubernetes/cluster.sh starts a Kubernetes for each of them.
if(SPILO_BUILD_PROGRAMS AND NOT SPILO_SANITIZE)
  foreach(part IN ITEMS chart admission story backup operator primaries demo values released restore)
    add_test(NAME pods_${part} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.sh ${CMAKE_BINARY_DIR})
    set_tests_properties(pods_${part} PROPERTIES LABELS pods TIMEOUT 600 SKIP_RETURN_CODE 77)
  endforeach()
  # The nodes have cgroups of their own, so `nice` does not protect them from other tests, and a starved leader loses its lease.
  set_tests_properties(pods_story pods_backup pods_operator pods_primaries pods_demo pods_values pods_released pods_restore PROPERTIES
    FIXTURES_REQUIRED appliance RESOURCE_LOCK computing TIMEOUT 1800 COST 200)
  spilo_long(pods_backup pods_operator pods_primaries pods_demo pods_values pods_released pods_restore)
endif()

# Tests of the store in Kubernetes, on a real API server without nodes.
function(with_kubernetes name cost environment)
  add_test(NAME kubernetes_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/if_installed.sh ${ARGN})
  set_tests_properties(kubernetes_${name} PROPERTIES LABELS kubernetes TIMEOUT 900 COST ${cost} SKIP_RETURN_CODE 77 ENVIRONMENT "${environment}")
endfunction()

# The cases of access_test.cpp need no API server. All other cases share one.
spilo_test(kubernetes_tests SOURCES access_test.cpp conformance_test.cpp credentials_test.cpp layout_test.cpp store_test.cpp
           LIBS spilo_open_store spilo_testing LABELS kubernetes ARGS --source-file=*/access_test.cpp)
target_compile_definitions(kubernetes_tests PRIVATE SPILO_KUBE_API_SERVER="${CMAKE_SOURCE_DIR}/examples/kube_api_server.sh")
with_kubernetes(store 120 "" $<TARGET_FILE:kubernetes_tests> --source-file-exclude=*/access_test.cpp --test-case-exclude=*long*)
with_kubernetes(store_long 200 "" $<TARGET_FILE:kubernetes_tests> --test-case=*long*)

set(scenario ${CMAKE_CURRENT_SOURCE_DIR}/../integration/scenario.sh $<TARGET_FILE_DIR:spilod> kubernetes)
with_kubernetes(cluster 80 "" ${scenario} traffic_follows lock_object_deleted)
with_kubernetes(cluster_endpoints 150 "USE_ENDPOINTS=1" ${scenario} slow_login traffic_follows lock_object_deleted api_server_killed agent_frozen synchronous)
spilo_long(kubernetes_cluster_endpoints)
spilo_soak(kubernetes_store_long)
# Patroni raises a ttl below 20 s to 20 s. Its nodes need a newer Patroni than Debian 12 has, because the scenarios ask whether they stream.
set(configmaps "TTL=20")
set(endpoints "TTL=20;USE_ENDPOINTS=1")
foreach(kind configmaps endpoints)
  with_kubernetes(patronictl_${kind} 100 "${${kind}}" ${scenario} patronictl)
  with_kubernetes(patroni_${kind} 200 "${${kind}}" ${CMAKE_CURRENT_SOURCE_DIR}/../newer/with_newer.sh ${scenario} patroni_and_back mixed_failovers)
  spilo_long(kubernetes_patronictl_${kind} kubernetes_patroni_${kind})
endforeach()
spilo_soak(kubernetes_patronictl_endpoints kubernetes_patroni_configmaps)
# These times are Patroni's defaults.
with_kubernetes(idle_load 450 "TTL=30;LOOP_WAIT=10;RETRY_TIMEOUT=10" ${CMAKE_CURRENT_SOURCE_DIR}/../newer/with_newer.sh ${scenario} idle_load)
set_tests_properties(kubernetes_idle_load PROPERTIES TIMEOUT 1500)
spilo_soak(kubernetes_idle_load)

with_kubernetes(client 20 "" $<TARGET_FILE:client_stores> --no-skip --test-case=*Kubernetes)
with_kubernetes(client_cluster 60 "" ${CMAKE_CURRENT_SOURCE_DIR}/../cli/client_cluster.sh $<TARGET_FILE_DIR:spilod> kubernetes)
spilo_long(kubernetes_client_cluster)

with_kubernetes(check_store 100 "" ${scenario} check_store)
spilo_soak(kubernetes_check_store)

with_kubernetes(lock 80 "" ${CMAKE_CURRENT_SOURCE_DIR}/../cli/lock_test.sh $<TARGET_FILE_DIR:spiloctl> kubernetes turns killed frozen)
spilo_long(kubernetes_lock)

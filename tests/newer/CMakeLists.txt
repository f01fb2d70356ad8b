# Repeats some tests with newer servers than this release of Debian has: PostgreSQL 18, etcd, ZooKeeper and Patroni.
function(newer name cost)
  add_test(NAME newer_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/with_newer.sh ${ARGN})
  set_tests_properties(newer_${name} PROPERTIES LABELS newer TIMEOUT 900 COST ${cost} SKIP_RETURN_CODE 77)
endfunction()

newer(lifecycle 60 $<TARGET_FILE:pg_tests> --source-file=*/lifecycle*)
newer(replication 60 $<TARGET_FILE:pg_tests> --source-file=*/replication*)
newer(slot_files 30 $<TARGET_FILE:pg_tests> --source-file=*/slot_files*)
newer(consumers 10 $<TARGET_FILE:pg_tests> --source-file=*/consumers*)
newer(etcd 60 $<TARGET_FILE:conformance_etcd> --test-case=*three*)
newer(zookeeper 70 $<TARGET_FILE:conformance_zookeeper> --test-case=*three*)
# These scenarios also run a Patroni node, which raises a ttl below 20 s to 20 s. So our nodes use 20 s, too.
newer(cluster 120 ${CMAKE_CURRENT_SOURCE_DIR}/../integration/scenario.sh $<TARGET_FILE_DIR:spilod> etcd diverged patroni_and_back)
set_tests_properties(newer_cluster PROPERTIES ENVIRONMENT "TTL=20")
# newer_cluster has scenarios of its own, on the newer PostgreSQL, etcd and Patroni. The other tests are repetitions.
spilo_long(newer_lifecycle newer_replication newer_slot_files newer_etcd newer_zookeeper)

# The fence relies on details of PostgreSQL's startup process, so it is checked on each supported version.
foreach(major RANGE 13 19)
  add_test(NAME fence_on_${major} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/with_major.sh ${major} $<TARGET_FILE:pg_tests> --source-file=*/fence_test.cpp)
  set_tests_properties(fence_on_${major} PROPERTIES LABELS newer TIMEOUT 900 COST 30 SKIP_RETURN_CODE 77 FAIL_REGULAR_EXPRESSION "test cases: +0 ")
  spilo_long(fence_on_${major})
endforeach()

# Failover, rewind, and what has changed in PostgreSQL 19. integration_upgrade_to_19_etcd tests the upgrade.
add_test(NAME cluster_on_19 COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/with_major.sh 19
  ${CMAKE_CURRENT_SOURCE_DIR}/../integration/scenario.sh $<TARGET_FILE_DIR:spilod> etcd node_killed diverged version_19)
set_tests_properties(cluster_on_19 PROPERTIES LABELS newer TIMEOUT 900 COST 60 SKIP_RETURN_CODE 77)
spilo_long(cluster_on_19)

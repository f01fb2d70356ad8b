# Tests that are only about etcd: clusters, authentication, TLS, compaction. The tests that apply to all stores are in tests/conformance.
spilo_test(etcd_tests SOURCES etcd_store_test.cpp etcd_cluster_test.cpp etcd_stale_test.cpp etcd_lease_test.cpp etcd_discovery_test.cpp
           etcd_security_test.cpp etcd_quorum_test.cpp etcd_silence_test.cpp etcd_feed_test.cpp
           LIBS spilo_etcd LABELS adapter TIMEOUT 900 COST 40 BY_FILE)
target_include_directories(etcd_tests PRIVATE ${CMAKE_SOURCE_DIR}/backends/etcd/src)

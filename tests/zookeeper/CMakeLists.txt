# Tests for ZooKeeper only: sessions that the server ends, ACLs, a separate root path, a client library that blocks. The rules for
# all stores are tested in tests/conformance. zookeeper_plan_tests and zookeeper_settings_tests need no server.
spilo_test(zookeeper_tests SOURCES zookeeper_store_test.cpp zookeeper_cluster_test.cpp zookeeper_farewell_test.cpp LIBS spilo_zookeeper
           LABELS adapter TIMEOUT 900 COST 40 BY_FILE)
spilo_test(zookeeper_plan_tests SOURCES zk_plan_test.cpp zk_names_test.cpp LIBS spilo_zookeeper LABELS unit sanitized)
target_include_directories(zookeeper_plan_tests PRIVATE ${CMAKE_SOURCE_DIR}/backends/zookeeper/src)
spilo_test(zookeeper_settings_tests SOURCES zookeeper_settings_test.cpp LIBS spilo_open_store LABELS unit)

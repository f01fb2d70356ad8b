# Tests that are only about Consul: sessions, lock-delay, tokens, TLS, indexes that go back, several servers. The tests that apply to all stores are
# in tests/conformance.
spilo_test(consul_tests
           SOURCES consul_store_test.cpp consul_nodes_test.cpp consul_watch_test.cpp consul_access_test.cpp consul_cluster_test.cpp
           consul_service_test.cpp
           LIBS spilo_consul LABELS adapter TIMEOUT 900 COST 30 BY_FILE)

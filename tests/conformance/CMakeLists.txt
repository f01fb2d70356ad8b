# A separate program for each store runs the same test suite. (The program for the simulated store is in ../sim.)
add_executable(sqlite_peer sqlite_peer.cpp)
target_link_libraries(sqlite_peer PRIVATE spilo_sqlite SQLite3::SQLite3 fmt::fmt spilo_warnings spilo_sanitizers)
spilo_test(conformance_sqlite SOURCES sqlite_test.cpp sqlite_processes_test.cpp
           LIBS spilo_sqlite spilo_testing SQLite3::SQLite3 LABELS conformance sanitized threaded TIMEOUT 600 COST 25)
target_compile_definitions(conformance_sqlite PRIVATE SPILO_SQLITE_PEER="$<TARGET_FILE:sqlite_peer>")
add_dependencies(conformance_sqlite sqlite_peer)

spilo_test(conformance_etcd SOURCES etcd_test.cpp LIBS spilo_etcd spilo_testing LABELS conformance TIMEOUT 900 COST 60 FIRST_APART)
spilo_test(conformance_consul SOURCES consul_test.cpp LIBS spilo_consul spilo_testing LABELS conformance TIMEOUT 900 COST 50 FIRST_APART)

spilo_test(conformance_zookeeper SOURCES zookeeper_test.cpp LIBS spilo_zookeeper spilo_testing LABELS conformance TIMEOUT 900 COST 70 FIRST_APART)

# The front door, used as a program uses it. front_tests links only the store sqlite.
spilo_test(front_tests SOURCES election_test.cpp LIBS spilo::election spilo::sqlite LABELS sanitized threaded)
spilo_test(front_servers SOURCES agent_test.cpp role_test.cpp stores_test.cpp
           LIBS spilo::agent spilo::election spilo::sqlite spilo::etcd spilo::consul spilo::zookeeper spilo::guard
           LABELS slow TIMEOUT 600 COST 30 BY_FILE)

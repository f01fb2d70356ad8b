spilo_test(node_tests SOURCES data_dir_lock_test.cpp doctor_checks_test.cpp failback_test.cpp living_leader_test.cpp log_sink_test.cpp member_addresses_test.cpp own_question_test.cpp own_store_test.cpp stand_in_test.cpp systemd_test.cpp
           LIBS spilo_node spilo_open_store spilo_testing LABELS unit sanitized)

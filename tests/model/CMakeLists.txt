# Searches all states of the model of a failover. It needs the program spin.
add_test(NAME model_failover COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/check.sh)
set_tests_properties(model_failover PROPERTIES TIMEOUT 2400 SKIP_RETURN_CODE 77 RESOURCE_LOCK computing COST 200)
spilo_soak(model_failover)  # its result depends only on the model

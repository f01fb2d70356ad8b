if(NOT SPILO_BUILD_PROGRAMS)
  return()
endif()
spilo_test(router_tests SOURCES routing_test.cpp router_settings_test.cpp proxy_test.cpp verdict_test.cpp
  stream_test.cpp replay_test.cpp login_test.cpp freshness_test.cpp
  LIBS spilo_router_proxy spilo::core LABELS unit)

function(spilo_router_story name)
  add_test(NAME router_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/story.sh $<TARGET_FILE_DIR:spilod> etcd ${ARGN})
  set_tests_properties(router_${name} PROPERTIES LABELS slow TIMEOUT 1800 COST 120 SKIP_RETURN_CODE 77)
endfunction()
spilo_router_story(story access certificates reads switchover=2 holds=5 router_fails leader_killed leader_frozen shutdown
  settings full_server slow_logins=2)
spilo_router_story(newest newest settings switchover shutdown no_refusals)
spilo_router_story(planned switchover=5 holds=5 restart=2 rolling_restart sigterm=2 long_transaction hold_expires sessions
  revoke reloads=100 shutdown_in_hold last_transactions store_url)
spilo_router_story(planned_repeated switchover=50 holds=40)
spilo_router_story(faults leader_killed=3 leader_cut leader_frozen agent_killed agent_frozen pgbouncer_killed sessions_frozen
  replicas_lose_store store_away=60 without_store systemd)
spilo_router_story(newest_long newest access certificates reads switchover=2 holds=5 sessions slow_logins=2 router_fails
  reloads=50 last_transactions shutdown_in_hold drivers=2 migration)
spilo_router_story(newest_repeated newest switchover=10 holds=40)
spilo_router_story(sessions three_drivers=2 session_state session_survey spares cancelled_begins
  open_requests lost_scripts replayed_stops random_sessions=4 lagging_reads
  fresh_reads stated_staleness new_roles update without_pooling)
spilo_router_story(sessions_long session_drivers=3 session_state=2 session_boundaries session_cancels
  session_warnings session_locks=5 missed_primary session_reads session_crash
  session_logins without_module hung_proxy vanished_client)
spilo_router_story(sessions_repeated session_drivers=20 random_sessions=25)
spilo_router_story(crashes strict_mode lost_machine restart_in_place sleeping_sessions lost_replica
  broken_connection)
spilo_router_story(crashes_long strict_mode killed_node crashed_worker missing_wal forced_failover
  asynchronous_failover)
spilo_router_story(random_crashes strict_mode seed=1 random_crashes=20)
spilo_router_story(random_crashes_repeated strict_mode random_crashes=200)
spilo_router_story(replays strict_mode seed=1 replayed_histories=6 replays_without_comparison=10 replayed_applications=2
  replayed_row_locks)
spilo_router_story(replays_repeated strict_mode replayed_histories=60 replayed_applications=20 replayed_orders=20)
set_tests_properties(router_replays router_replays_repeated PROPERTIES ENVIRONMENT TTL=6 TIMEOUT 3600 COST 200)
# A short ttl makes a crash cheap, but needs a machine that other tests leave alone.
set_tests_properties(router_random_crashes router_random_crashes_repeated PROPERTIES ENVIRONMENT TTL=4 TIMEOUT 3600 RUN_SERIAL TRUE COST 200)
spilo_router_story(fresh strict_mode fresh_recipes fresh_repetition without_leader=1)
set_tests_properties(router_fresh PROPERTIES ENVIRONMENT TTL=6 COST 60)
spilo_router_story(fresh_histories strict_mode fresh_histories=18 bulk_update=10 late_replica
  without_leader=60 fresh_without_module)
spilo_router_story(holds stalled_work slow_restores stale_logins full_router router_rules node_rules)
spilo_router_story(audit audit)
set_tests_properties(router_audit PROPERTIES COST 60 ENVIRONMENT TTL=6)
spilo_long(router_audit)
spilo_router_story(failback zones zone_reads failback failback_crashes=2)
set_tests_properties(router_failback PROPERTIES ENVIRONMENT TTL=6)  # a failback waits at least a ttl
spilo_router_story(failback_long zones failback_minutes=10)
# These two only check that the measurements work. ../bench/router_targets.sh compares them with their targets.
spilo_router_story(session_costs session_costs=2)
spilo_router_story(throughput throughput=5)
set_tests_properties(router_session_costs router_throughput PROPERTIES RUN_SERIAL TRUE)
spilo_router_story(upgrade upgrade session_state)
spilo_router_story(upgrade_kept upgrade_kept)
spilo_router_story(recipes drivers=5 migration recipes)
# PostgreSQL's own tests. The second story has a switchover in each ninth test.
spilo_router_story(postgres postgres_regress postgres_isolation)
spilo_router_story(postgres_moved postgres_regress_moved=9 postgres_isolation_moved=9)
spilo_long(router_postgres_moved)
spilo_soak(router_postgres)

add_test(NAME router_demo COMMAND ${CMAKE_SOURCE_DIR}/examples/router/demo.sh --build ${CMAKE_BINARY_DIR})
set_tests_properties(router_demo PROPERTIES LABELS slow TIMEOUT 900 COST 60)
spilo_long(router_upgrade_kept router_sessions_long
  router_planned router_faults router_upgrade router_recipes router_demo
  router_crashes_long router_random_crashes router_replays router_fresh)
spilo_soak(router_planned_repeated router_newest_long router_newest_repeated router_sessions_repeated router_random_crashes_repeated router_failback_long
  router_session_costs router_throughput router_replays_repeated router_fresh_histories)

# Scenarios on real clusters. Each line below starts one cluster and runs the named scenarios on it (see scenario.sh). The scenarios mostly wait, so
# several clusters run at the same time, each with its own ports. This hardly affects the measured times, which are seconds. The nodes decide in the
# same way on every store. So only etcd has all scenarios, and sqlite has those about the lease and about a single machine.
function(scenarios name store)
  add_test(NAME integration_${name}_${store}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/scenario.sh $<TARGET_FILE_DIR:spilod> ${store} ${ARGN})
  set_tests_properties(integration_${name}_${store} PROPERTIES LABELS slow TIMEOUT 900 COST 60)
endfunction()

# In these scenarios, another node must take over without waiting until the lease has expired. The lease is long, so such a wait would show in the
# outage of the client.
scenarios(handover etcd switchover postmaster_killed postmaster_restarts agent_stopped failover_by_hand scheduled_switchover)
scenarios(handover sqlite quiet_log deduplicated_heartbeats switchover postmaster_killed agent_stopped)
scenarios(handover consul switchover doctor)
scenarios(handover zookeeper switchover doctor)
foreach(store etcd sqlite consul zookeeper)
  set_tests_properties(integration_handover_${store} PROPERTIES ENVIRONMENT "TTL=30")
endforeach()

# With the timing that is usual for Patroni, an observation of PostgreSQL can be 10 s old.
scenarios(patroni_timing sqlite quiet_log)
set_tests_properties(integration_patroni_timing_sqlite PROPERTIES ENVIRONMENT "TTL=30;LOOP_WAIT=10;RETRY_TIMEOUT=10")

# One failover on each store: all processes of the leader are killed.
foreach(store etcd sqlite consul zookeeper)
  scenarios(failover ${store} node_killed)
  spilo_basic(integration_failover_${store} integration_handover_${store} NEEDS spilod spiloctl spilo_writer)
endforeach()

scenarios(lost etcd agent_killed agent_frozen agent_restarted agent_and_guard_killed diverged shutdown_with_archive)
scenarios(lost sqlite agent_killed agent_frozen agent_restarted)
scenarios(lost consul agent_killed)
scenarios(lost zookeeper agent_killed agent_restarted)
scenarios(frozen etcd node_frozen node_frozen_named node_frozen_named_synchronous)
scenarios(synchronous etcd synchronous)
scenarios(guard_off etcd unguarded)
set_tests_properties(integration_guard_off_etcd PROPERTIES ENVIRONMENT "SPILO_GUARD=off")
scenarios(operator etcd store_restarted last_one_lost pause moved_in_pause restart reinit hold)
scenarios(logical_slots etcd logical_slots)
scenarios(rolling sqlite rolling)
scenarios(rolling etcd rolling_refused rolling rolling_cascade)
spilo_long(integration_rolling_etcd)
scenarios(delayed sqlite delayed_rescue delayed_promotion delayed_rolling)
scenarios(copies sqlite query_holds_up_replay reinit_keeps_own reinit_from_old_backup rewind_keeps_own)
foreach(store etcd zookeeper consul)
  scenarios(patronictl ${store} patronictl)
endforeach()
scenarios(nodes sqlite same_name_twice second_primary_without_rest foreign_system adopt_directory adopt_server generated_config two_clusters)
scenarios(standby_cluster sqlite standby_cluster reload_during_first_copy)
scenarios(backup sqlite backup)
scenarios(restore sqlite restore_cluster)
scenarios(restore_hazards sqlite restore_hazards)
add_test(NAME integration_full_disk_sqlite COMMAND sh -c "unshare -m true || exit 77\nexec unshare -m \"$@\"" sh
  ${CMAKE_CURRENT_SOURCE_DIR}/scenario.sh $<TARGET_FILE_DIR:spilod> sqlite full_disk)
set_tests_properties(integration_full_disk_sqlite PROPERTIES LABELS slow TIMEOUT 900 COST 60 SKIP_RETURN_CODE 77)
scenarios(verify sqlite verify)
spilo_long(integration_verify_sqlite)
foreach(name backup_tablespace backup_s3)
  scenarios(${name} sqlite ${name})
  set_tests_properties(integration_${name}_sqlite PROPERTIES SKIP_RETURN_CODE 77)
  spilo_long(integration_${name}_sqlite)
endforeach()
scenarios(backup_problems sqlite backup_problems)
scenarios(backup_faults etcd backup_faults)
set_tests_properties(integration_backup_faults_etcd PROPERTIES TIMEOUT 2400 COST 900)
spilo_long(integration_backup_faults_etcd)
scenarios(programs sqlite programs)
scenarios(reload etcd citus_scope reload_credentials reload_settings)
foreach(store consul zookeeper)
  scenarios(reload ${store} reload_credentials)
  spilo_long(integration_reload_${store})
endforeach()

# Tests mistakes of users with the real programs.
add_test(NAME integration_bad_input COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/bad_input.sh $<TARGET_FILE_DIR:spilod>)
set_tests_properties(integration_bad_input PROPERTIES LABELS slow TIMEOUT 900 COST 30)

add_test(NAME integration_operating COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/operating.sh $<TARGET_FILE_DIR:spilod>)
set_tests_properties(integration_operating PROPERTIES LABELS slow TIMEOUT 900 COST 60)

add_test(NAME integration_doctor COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/doctor.sh $<TARGET_FILE_DIR:spilod>)
set_tests_properties(integration_doctor PROPERTIES LABELS slow TIMEOUT 900 COST 30 SKIP_RETURN_CODE 77)

# A proxy that delays a store's answers.
add_executable(store_proxy store_proxy.cpp)
target_link_libraries(store_proxy PRIVATE Boost::headers spilo_warnings)
target_include_directories(store_proxy PRIVATE ${CMAKE_SOURCE_DIR}/tests)

# Scenarios with failures in a store of three members, and scenarios with nodes that lose their network. For the latter, each node has its own network
# namespace.
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/integration-results)
function(trouble name store environment)
  add_test(NAME integration_${name}_${store}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/scenario.sh $<TARGET_FILE_DIR:spilod> ${store} ${ARGN})
  set_tests_properties(integration_${name}_${store} PROPERTIES LABELS slow TIMEOUT 900 COST 100
    ENVIRONMENT "MEMBERS=3;RESULTS=${CMAKE_BINARY_DIR}/integration-results/${name}_${store}.tsv;${environment}")
endfunction()
set(frozen_etcd store_leader_frozen)  # only etcd ends renewed sessions when a frozen leader wakes up
foreach(store etcd zookeeper consul)
  trouble(store_trouble ${store} "NETWORK=" store_member_killed store_leader_killed store_all_restarted)
  trouble(store_lost ${store} "NETWORK=" store_wiped store_slow store_replaced ${frozen_${store}})
  trouble(cut_off ${store} "NETWORK=1" isolated cut_from_store cut_from_peers store_gone)
endforeach()

# Each store has a handover and a failover in every run. The other scenarios on further stores repeat those on etcd.
spilo_long(integration_lost_sqlite)
foreach(store zookeeper consul)
  foreach(name lost patronictl store_trouble store_lost cut_off)
    spilo_long(integration_${name}_${store})
  endforeach()
endforeach()

# Failovers in the synchronous modes. Each run has one round of the most telling scenarios. The long run repeats all of them on each store.
function(fence name store rounds)
  list(TRANSFORM ARGN PREPEND fence_)
  set(test integration_${name}_${store})
  set(command ${CMAKE_CURRENT_SOURCE_DIR}/scenario.sh $<TARGET_FILE_DIR:spilod> ${store} ${ARGN})
  if(store STREQUAL kubernetes)
    list(PREPEND command ${CMAKE_SOURCE_DIR}/tests/kubernetes/if_installed.sh)
  endif()
  add_test(NAME ${test} COMMAND ${command})
  set_tests_properties(${test} PROPERTIES LABELS slow TIMEOUT 2400 COST 60 SKIP_RETURN_CODE 77 ENVIRONMENT "NETWORK=1;ROUNDS=${rounds}")
  if(rounds GREATER 1)
    spilo_long(${test})
  endif()
endfunction()
fence(fence etcd 1 paused_replay firewall_and_store frozen fetch killed lost_machine)
# A node can't be cut off from an SQLite file. The scenario `killed` comes last, because it raises the ttl.
set(with_any_store frozen orphan firewall paused_replay voter_restarts one_link fetch without_revocation killed)
set(with_a_server silent firewall_and_store ${with_any_store})
foreach(name ${with_a_server} lost_machine)
  fence(fence_${name} etcd 20 ${name})
endforeach()
fence(fence sqlite 5 ${with_any_store})
foreach(store zookeeper consul kubernetes)
  fence(fence ${store} 5 ${with_a_server} lost_machine)
endforeach()

# The consumers of logical slots. Each run has a few rounds on one version.
function(consumers name major environment)
  add_test(NAME integration_${name} COMMAND ${CMAKE_SOURCE_DIR}/tests/newer/with_major.sh ${major}
    ${CMAKE_CURRENT_SOURCE_DIR}/scenario.sh $<TARGET_FILE_DIR:spilod> etcd ${ARGN})
  set_tests_properties(integration_${name} PROPERTIES LABELS slow TIMEOUT 2400 COST 60 SKIP_RETURN_CODE 77 ENVIRONMENT "${environment}")
endfunction()
consumers(consumers 18 "SWITCHOVERS=1;KILLS=1" consumers)
foreach(major 17 18)
  consumers(consumers_on_${major} ${major} "SWITCHOVERS=20;KILLS=10" consumers consumer_cases own_slots)
  spilo_long(integration_consumers_on_${major})
endforeach()
scenarios(own_slots sqlite own_slots)
scenarios(consumer_plugin sqlite consumer_plugin)
set_tests_properties(integration_consumer_plugin_sqlite PROPERTIES SKIP_RETURN_CODE 77)

# Major upgrades of PostgreSQL. Each run has one upgrade and one way back.
function(major_upgrade name store environment)
  set(command ${CMAKE_CURRENT_SOURCE_DIR}/scenario.sh $<TARGET_FILE_DIR:spilod> ${store} ${ARGN})
  if(store STREQUAL kubernetes)
    list(PREPEND command ${CMAKE_SOURCE_DIR}/tests/kubernetes/if_installed.sh)
  endif()
  set(test integration_${name}_${store})
  add_test(NAME ${test} COMMAND ${command})
  set_tests_properties(${test} PROPERTIES LABELS slow TIMEOUT 1800 COST 60 SKIP_RETURN_CODE 77 ENVIRONMENT "TTL=15;${environment}")
  if(NOT test MATCHES "^integration_upgrade(_back)?_etcd$")
    spilo_long(${test})
  endif()
endfunction()
foreach(store etcd sqlite zookeeper consul kubernetes)
  major_upgrade(upgrade ${store} FROM=15 upgrade)
endforeach()
major_upgrade(upgrade_back etcd "FROM=15;ONCE=1" upgrade_back)
major_upgrade(upgrade_back_twice etcd FROM=15 upgrade_back)
major_upgrade(upgrade_asynchronous etcd "FROM=15;REPLICATION=asynchronous" upgrade)
major_upgrade(upgrade_from_17 etcd FROM=17 upgrade)
major_upgrade(upgrade_from_17_asynchronous etcd "FROM=17;REPLICATION=asynchronous" upgrade)
major_upgrade(upgrade_hazards etcd "FROM=17;REPLICATION=asynchronous" upgrade_hazards)
major_upgrade(upgrade_debian etcd "FROM=15;LAYOUT=debian" upgrade upgrade_back)
major_upgrade(upgrade_to_19 etcd "FROM=18;TO=19" upgrade)
major_upgrade(upgrade_from_13 etcd "FROM=13;TO=14" upgrade)
major_upgrade(backup_upgrade etcd "FROM=14;TO=15" backup_upgrade)  # the pgBackRest of Debian 12 knows no later version
major_upgrade(backup_refuses_upgrade sqlite "FROM=15;TO=18" backup_refuses_upgrade)
foreach(name alone refused command_killed leader_lost aborted member_absent table_written)
  major_upgrade(upgrade_${name} etcd FROM=15 upgrade_${name})
endforeach()
major_upgrade(upgrade_speed etcd "FROM=15;TMPDIR=/var/tmp" upgrade_speed)  # needs about 10 GB
set_tests_properties(integration_upgrade_speed_etcd PROPERTIES RUN_SERIAL ON)
foreach(phase check stop convert link start finish)
  major_upgrade(upgrade_killed_in_${phase} etcd "FROM=15;PHASES=${phase}" upgrade_killed)
endforeach()

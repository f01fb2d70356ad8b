# The random schedules. They are optimised like the simulator, because they run for many seeds.
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/schedules/*.cpp)
add_library(spilo_schedules STATIC ${sources})
target_link_libraries(spilo_schedules PUBLIC spilo_testing PRIVATE spilo_warnings spilo_sanitizers)
spilo_precompiled(spilo_schedules product)

file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cpp)
spilo_test(sim_tests BY_FILE SOURCES ${sources} LIBS spilo_schedules LABELS sim sanitized TIMEOUT 600 COST 40)
target_compile_definitions(sim_tests PRIVATE SPILO_TRANSCRIPTS="${CMAKE_CURRENT_SOURCE_DIR}/transcripts")
# Every run has these tests without a sanitizer. With one, each of them takes minutes.
if(SPILO_SANITIZE)
  foreach(part cluster_calls cluster_copy cluster_defaults cluster_election cluster_fence cluster_guard cluster_log cluster_outage
      cluster_restore cluster_resume cluster_revoke cluster_silence cluster_snapshot cluster_stall cluster_timeline swarm)
    spilo_long(sim_tests_${part})
    set_tests_properties(sim_tests_${part} PROPERTIES TIMEOUT 1800)
  endforeach()
endif()

# The simulated store must pass the conformance suite, like every real store.
spilo_test(conformance_sim SOURCES ${CMAKE_CURRENT_SOURCE_DIR}/../conformance/conformance_sim.cpp
           LIBS spilo_testing LABELS conformance sanitized TIMEOUT 300)

# Major upgrades. A killed agent leaves its waiting coroutines behind, so LeakSanitizer can't run this.
spilo_test(sim_upgrade SOURCES upgrade/schedules_test.cpp LIBS spilo_testing spilo_member spilo_rest LABELS sim TIMEOUT 600)

# The forecast of the status page, compared with the election.
spilo_test(sim_forecast SOURCES forecast/forecast_test.cpp LIBS spilo_testing spilo_member spilo_rest LABELS sim TIMEOUT 300)

# spilo-sim simulates clusters with random faults; see --help.
find_package(CLI11 REQUIRED)
add_executable(spilo-sim spilo_sim_main.cpp)
target_link_libraries(spilo-sim PRIVATE spilo_schedules CLI11::CLI11 spilo_warnings spilo_sanitizers)

# spilo_seeds(NAME FIRST LONG SOAK [OPTION…]): simulates the seeds 1 to FIRST in every run, and the others up to LONG in the test NAME_long.
# NAME_soak simulates SOAK fresh seeds. With BASIC N, the seeds from N + 1 to FIRST run only from --full on, in the test NAME_full.
function(spilo_seeds name first long soak)
  cmake_parse_arguments(ARG "" BASIC "" ${ARGN})
  set(options ${ARG_UNPARSED_ARGUMENTS})
  set(basic ${first})
  if(ARG_BASIC)
    set(basic ${ARG_BASIC})
    math(EXPR next "${basic} + 1")
    math(EXPR others "${first} - ${basic}")
    add_test(NAME ${name}_full COMMAND spilo-sim --seed ${next} --seeds ${others} ${options})
    set_tests_properties(${name}_full PROPERTIES LABELS sim TIMEOUT 2400 RESOURCE_LOCK computing)
  endif()
  math(EXPR next "${first} + 1")
  math(EXPR others "${long} - ${first}")
  add_test(NAME ${name} COMMAND spilo-sim --seed 1 --seeds ${basic} ${options})
  add_test(NAME ${name}_long COMMAND spilo-sim --seed ${next} --seeds ${others} ${options})
  add_test(NAME ${name}_soak COMMAND ${spilo_with_seed} $<TARGET_FILE:spilo-sim> --seeds ${soak} ${options})
  set_tests_properties(${name} ${name}_long ${name}_soak PROPERTIES LABELS sim TIMEOUT 2400 RESOURCE_LOCK computing)
  set_tests_properties(${name}_long PROPERTIES COST 100)
  spilo_basic(${name} NEEDS spilo-sim)
  spilo_long(${name}_long)
  spilo_soak(${name}_soak)
endfunction()
spilo_seeds(sim_seeds 100 250 1500 BASIC 15)
set_tests_properties(sim_seeds sim_seeds_full sim_seeds_long sim_seeds_soak PROPERTIES PROCESSORS 2 COST 200)
set_tests_properties(sim_seeds PROPERTIES COST 30)
set_tests_properties(sim_seeds_full PROPERTIES COST 170)
# These faults happen only with the option --fault.
foreach(fault replay noreads nowrites badkey standin)
  spilo_seeds(sim_seeds_${fault} 10 30 150 --fault ${fault})
endforeach()
# These faults also need --fault. Their runs are longer, so there are fewer seeds.
foreach(fault coldstore mount promote handover)
  spilo_seeds(sim_seeds_${fault} 5 12 40 --fault ${fault})
endforeach()
# Short schedules of failovers in each synchronous mode.
foreach(mode on strict quorum)
  spilo_seeds(sim_fence_${mode} 100 300 18000 --fence ${mode})
endforeach()
# Whole zones fail.
spilo_seeds(sim_zones 30 100 1700 BASIC 10 --zones)
# With a sanitizer each simulation takes longer, so there are only six. ThreadSanitizer also checks that simulations in different threads share no
# data.
add_test(NAME sim_seeds_sanitized COMMAND spilo-sim --seed 5001 --seeds 6)
set_tests_properties(sim_seeds_sanitized PROPERTIES LABELS sanitized TIMEOUT 600)
add_test(NAME sim_seeds_threaded COMMAND spilo-sim --seed 6001 --seeds 6)
set_tests_properties(sim_seeds_threaded PROPERTIES LABELS threaded TIMEOUT 600)
add_dependencies(sanitized_tests spilo-sim)
add_dependencies(threaded_tests spilo-sim)

# Tests the simulator itself. Each of these simulations has a planted mistake: the nodes leave out one safety check. Within 600 seeds the
# simulator must report a violation that contains one of the expected texts. (Plants that need a special order of events are not in this
# list: see the test cases "plant …" in cluster_*_test.cpp.)
function(spilo_plant plant)
  set(expected)
  foreach(text IN LISTS ARGN)
    list(APPEND expected --expect ${text})
  endforeach()
  add_test(NAME sim_plant_${plant} COMMAND spilo-sim --plant ${plant} --seed ${first_seed} --seeds 600 ${expected})
  set_tests_properties(sim_plant_${plant} PROPERTIES LABELS sim TIMEOUT 400)
endfunction()
set(first_seed 1)
spilo_plant(no-guard "split brain: " "past its lease: ")
spilo_plant(no-lease-margin "guard: ")
spilo_plant(no-timeline-check "older timeline: " "newer copy: ")
spilo_plant(no-expiry-wait "split brain: " "past its lease: ")
spilo_plant(no-primary-check "split brain: " "past its lease: ")
spilo_plant(no-refusal-check "split brain: " "past its lease: ")
# A node that takes an old lock for its own can also wait for ever, because its agent was not granted that lock.
# Or the deadline of its guard does not fit the session to which that lock is bound.
# If the lock is from a restored store, the node leads without the later commits.
spilo_plant(no-grant-check "split brain: " "past its lease: " "liveness: " "guard: " "synchronous: ")
spilo_plant(no-name-check "split brain: " "past its lease: ")
spilo_plant(no-age-check "synchronous: " "position: ")
# After a loss of the store, a node can become the leader although others have newer data. These data are kept apart until an operator
# decides, so the cluster does not become healthy by itself ("liveness").
spilo_plant(no-loss-check "store lost: " "liveness: ")
spilo_plant(no-hand-check "by hand: ")
# The next mistakes are rarely found. To save time, each search begins shortly before a seed that finds the mistake.
set(first_seed 40)
spilo_plant(no-volume-check "store lost: ")
spilo_plant(no-config-check "standby cluster: ")
set(first_seed 55)
spilo_plant(no-mount-check "standby cluster: ")
spilo_plant(no-kept-copy "last copy: ")
set(first_seed 410)
spilo_plant(no-sync-check "synchronous: ")
set(first_seed 220)
spilo_plant(no-stranger-check "synchronous: ")
set(first_seed 238)
spilo_plant(no-pause-wait "pause: " "split brain: ")

# The mistakes that ../model plants in the fence.
function(spilo_fence_plant plant mode)
  add_test(NAME sim_plant_${plant} COMMAND spilo-sim --fence ${mode} --plant ${plant} --seeds 2000 --expect "fence: ")
  set_tests_properties(sim_plant_${plant} PROPERTIES LABELS sim TIMEOUT 400)
endfunction()
foreach(plant vote-while-receiving fence-not-durable one-vote-too-few follow-without-key relax-before-write vote-of-earlier-term
    ignore-timelines last-leader-no-voter)
  spilo_fence_plant(${plant} quorum)
endforeach()
spilo_fence_plant(complete-too-early on)

# The mistakes that let a replaced primary answer.
foreach(plant no-answer-lease open-before-write)
  add_test(NAME sim_plant_${plant} COMMAND spilo-sim --fence quorum --plant ${plant} --seeds 200 --expect "stale read: ")
  set_tests_properties(sim_plant_${plant} PROPERTIES LABELS sim TIMEOUT 400)
endforeach()

# A new leader lets the voters of its own zone confirm commits.
add_test(NAME sim_plant_keeps-local-voters COMMAND spilo-sim --zones --plant keeps-local-voters --seeds 200 --expect "zones: ")
set_tests_properties(sim_plant_keeps-local-voters PROPERTIES LABELS sim TIMEOUT 400)

# The mistakes that make silence_timeout replace a healthy leader.
foreach(plant no-agreement no-second-answer no-arming)
  add_test(NAME sim_plant_${plant} COMMAND spilo-sim --fence quorum --plant ${plant} --seeds 200 --expect "needless revocation: ")
  set_tests_properties(sim_plant_${plant} PROPERTIES LABELS sim TIMEOUT 400)
endforeach()

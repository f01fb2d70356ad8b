if(NOT SPILO_BUILD_PROGRAMS)
  return()
endif()
# spilo_machines(NAME long|soak SECONDS ARGUMENT…): SECONDS is roughly how long the test takes.
function(spilo_machines name level seconds)
  add_test(NAME machines_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.sh $<TARGET_FILE_DIR:spilo_setup> ${ARGN})
  set_tests_properties(machines_${name} PROPERTIES LABELS slow TIMEOUT 3600 COST ${seconds} SKIP_RETURN_CODE 77)
  cmake_language(CALL spilo_${level} machines_${name})
endfunction()

# This test only checks that the benchmark works. The measured times do not matter.
spilo_machines(outages soak 120 outages --rows leader alone-load --rounds 1)
spilo_machines(stalls soak 240 outages --rows disk-hang freeze --rounds 1)
spilo_machines(sessions soak 240 sessions --parts losses delayed --rounds 3)
spilo_machines(sessions_repeated soak 1200 sessions --parts losses delayed)
spilo_machines(crowd soak 120 sessions --parts crowd)
spilo_machines(history long 400 history)
add_test(NAME machines_history_repeated COMMAND ${spilo_with_seed} ${CMAKE_CURRENT_SOURCE_DIR}/run.sh $<TARGET_FILE_DIR:spilo_setup> history)
set_tests_properties(machines_history_repeated PROPERTIES LABELS slow TIMEOUT 3600 SKIP_RETURN_CODE 77)
spilo_soak(machines_history_repeated)
spilo_machines(zones soak 300 zones --rounds 1)
spilo_machines(zones_repeated soak 600 zones)
spilo_machines(steady long 330 steady --conditions loss-5 leader-stalls --seconds 120)
foreach(condition saturation loss-1 loss-5 delay leader-stalls link-stalls general-stalls cut-link
    checkpoints disk-stalls exhaustion vacuum-full)
  spilo_machines(steady_${condition} soak 690 steady --conditions ${condition})
endforeach()
# They would starve the tests beside them.
set_tests_properties(machines_steady_saturation machines_steady_exhaustion PROPERTIES RUN_SERIAL TRUE)

if(NOT SPILO_BUILD_PROGRAMS)
  return()
endif()
function(spilo_machines name timeout)
  add_test(NAME machines_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.sh $<TARGET_FILE_DIR:spilo_setup> ${ARGN})
  set_tests_properties(machines_${name} PROPERTIES LABELS slow TIMEOUT ${timeout} COST 120 SKIP_RETURN_CODE 77)
  spilo_long(machines_${name})
endfunction()

# This test only checks that the benchmark works. The measured times do not matter.
spilo_machines(outages 1800 outages --rows leader alone-load --rounds 1)
spilo_machines(history 3600 history)
spilo_machines(zones 3600 zones)
foreach(condition saturation loss-1 loss-5 delay leader-stalls link-stalls general-stalls cut-link)
  spilo_machines(steady_${condition} 1800 steady --conditions ${condition})
endforeach()
# It would starve the tests beside it.
set_tests_properties(machines_steady_saturation PROPERTIES RUN_SERIAL TRUE)

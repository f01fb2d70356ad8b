# Runs with random faults on real clusters, see `run.py --help`. These runs are short, and their seeds were chosen to give a mixture of faults. Long
# runs are started by hand.
add_test(NAME faults_checks COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/checks_test.py)
set_tests_properties(faults_checks PROPERTIES LABELS unit TIMEOUT 60)

function(faults name)
  add_test(NAME faults_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.py --bin $<TARGET_FILE_DIR:spilod> ${ARGN})
  set_tests_properties(faults_${name} PROPERTIES LABELS slow TIMEOUT 900 COST 60)
endfunction()
faults(quorum --store etcd --mode quorum --seed 4698 --rounds 4)
faults(setups --store etcd --mode on --setup archive cascade workload --only power-off,switchover,reinit --seed 3 --rounds 2)
# The files choose no mode and no timeout, and no acknowledged commit may be lost.
foreach(nodes 2 3)
  faults(defaults_${nodes} --store etcd --mode default --nodes ${nodes} --seed ${nodes} --rounds 8
         --only kill-agent,kill-postgres,power-off,freeze-agent,freeze-postgres,suspend,cut)
  set_tests_properties(faults_defaults_${nodes} PROPERTIES TIMEOUT 2400)
  spilo_long(faults_defaults_${nodes})
endforeach()

# spilo_upgrade_test(NAME SCRIPT ARGUMENT COMMIT COST)
function(spilo_upgrade_test name script argument commit cost)
  add_test(NAME ${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${script} $<TARGET_FILE_DIR:spilod> ${argument} ${CMAKE_CURRENT_BINARY_DIR} ${commit})
  set_tests_properties(${name} PROPERTIES LABELS long TIMEOUT 2400 COST ${cost} SKIP_RETURN_CODE 77)
  if(commit)
    set_tests_properties(${name} PROPERTIES FIXTURES_REQUIRED release_${commit})
  endif()
endfunction()

# Upgrades a cluster of each release that may run beside this build. libspilo/manual/upgrading.md names the oldest one.
foreach(commit 307807c3)
  # Beside three clusters, the compilers get so little CPU time that this build takes half an hour.
  add_test(NAME release_${commit} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/released_programs.sh ${CMAKE_CURRENT_BINARY_DIR} ${commit})
  set_tests_properties(release_${commit} PROPERTIES LABELS long FIXTURES_SETUP release_${commit} RUN_SERIAL TRUE TIMEOUT 2400 COST 240
    SKIP_RETURN_CODE 77)
  foreach(store etcd sqlite)
    spilo_upgrade_test(upgrade_${store}_${commit} upgrade_test.sh ${store} ${commit} 120)
  endforeach()
endforeach()
spilo_soak(upgrade_sqlite_307807c3)

# Failovers of a cluster in which one node has an agent of a release that may run beside this one, or Patroni.
spilo_upgrade_test(upgrade_mixed_307807c3 mixed_test.sh fenced 307807c3 100)
spilo_upgrade_test(upgrade_mixed_patroni mixed_test.sh patroni "" 100)

# Upgrades a cluster of the last release to this build. The first test builds that release, and the second one finds it in the cache.
foreach(store etcd sqlite)
  add_test(NAME upgrade_${store} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/upgrade_test.sh $<TARGET_FILE_DIR:spilod> ${store} ${CMAKE_CURRENT_BINARY_DIR})
  set_tests_properties(upgrade_${store} PROPERTIES LABELS long TIMEOUT 2400 COST 300 RESOURCE_LOCK computing SKIP_RETURN_CODE 77)
endforeach()

# Failovers of a cluster in which one node has an agent of the last release, or Patroni.
foreach(neighbour release patroni)
  add_test(NAME upgrade_mixed_${neighbour}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/mixed_test.sh $<TARGET_FILE_DIR:spilod> ${neighbour} ${CMAKE_CURRENT_BINARY_DIR})
  set_tests_properties(upgrade_mixed_${neighbour} PROPERTIES LABELS long TIMEOUT 2400 COST 100 SKIP_RETURN_CODE 77)
endforeach()
set_tests_properties(upgrade_mixed_release PROPERTIES RESOURCE_LOCK computing)

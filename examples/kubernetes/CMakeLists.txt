# spilo-rollout, which the Jobs and the routers of the chart run. Its decisions are a library, for the tests.
add_library(spilo_rollout_core STATIC rollout/peers.cpp rollout/plan.cpp rollout/pods.cpp rollout/volumes.cpp)
target_include_directories(spilo_rollout_core PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(spilo_rollout_core PUBLIC spilo_core fmt::fmt PRIVATE spilo_warnings spilo_sanitizers)
add_executable(spilo_rollout rollout/api.cpp rollout/apply.cpp rollout/check.cpp rollout/main.cpp rollout/release.cpp rollout/watch.cpp)
target_link_libraries(spilo_rollout PRIVATE spilo_rollout_core spilo::client spilo::kubernetes OpenSSL::Crypto spilo_warnings spilo_sanitizers)
target_include_directories(spilo_rollout PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/..)

file(RELATIVE_PATH libraries ${CMAKE_INSTALL_FULL_LIBEXECDIR}/spilo ${CMAKE_INSTALL_FULL_LIBDIR})
set_target_properties(spilo_rollout PROPERTIES OUTPUT_NAME spilo-rollout INSTALL_RPATH "$ORIGIN/${libraries}")
install(TARGETS spilo_rollout RUNTIME DESTINATION ${CMAKE_INSTALL_LIBEXECDIR}/spilo COMPONENT programs)

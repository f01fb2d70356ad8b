# spilo-router: its own proxy, and the PgBouncers that it steers. The parts without processes and sockets are libraries, for the tests.
add_library(spilo_router_core STATIC access.cpp credentials.cpp pooler/pgbouncer.cpp pooler/pooler_file.cpp routing.cpp
  settings.cpp system.cpp)
target_include_directories(spilo_router_core PUBLIC ${CMAKE_CURRENT_SOURCE_DIR} ..)
target_link_libraries(spilo_router_core PUBLIC fmt::fmt PRIVATE spilo_examples_common spilo::net yaml-cpp OpenSSL::Crypto spilo_warnings spilo_sanitizers)
add_library(spilo_router_protocol STATIC proxy/admission.cpp proxy/conversation.cpp proxy/hints.cpp proxy/login.cpp proxy/lost_statement.cpp
  proxy/balancer.cpp proxy/password_attempts.cpp proxy/slow_refusals.cpp
  proxy/plan.cpp proxy/secrets.cpp proxy/sql.cpp proxy/state.cpp proxy/verdict.cpp proxy/wire.cpp
  proxy/freshness.cpp proxy/replay.cpp proxy/transcript.cpp)
target_link_libraries(spilo_router_protocol PUBLIC spilo_router_core PRIVATE spilo::core OpenSSL::Crypto spilo_warnings spilo_sanitizers)
add_library(spilo_router_proxy STATIC proxy/arrival.cpp proxy/cancel.cpp proxy/dial.cpp proxy/farewell.cpp proxy/move.cpp proxy/proxy.cpp
  proxy/relay.cpp proxy/replaying.cpp proxy/scheduler.cpp proxy/stream.cpp proxy/tls.cpp proxy_pilot.cpp sockets.cpp
  proxy/loss.cpp proxy/passage.cpp proxy/room.cpp proxy/spares.cpp proxy/trial.cpp client_list.cpp proxy/crew.cpp)
target_sources(spilo_router_proxy PRIVATE proxy/fresh_read.cpp proxy/gauge.cpp proxy/positions.cpp session.cpp)
target_link_libraries(spilo_router_proxy PRIVATE spilo::config PostgreSQL::PostgreSQL)
target_link_libraries(spilo_router_proxy PUBLIC spilo_router_protocol OpenSSL::SSL Threads::Threads PRIVATE spilo::core Boost::headers spilo_warnings spilo_sanitizers)
add_executable(spilo_router journal.cpp leaderless.cpp link.cpp members.cpp node_watch.cpp pooler/console.cpp pooler/pooler.cpp
  role_reader.cpp status_server.cpp watchdog.cpp worker.cpp main.cpp)
set_target_properties(spilo_router PROPERTIES OUTPUT_NAME spilo-router)
target_link_libraries(spilo_router PRIVATE spilo_router_proxy spilo::client spilo_control spilo::net spilo::open_store PostgreSQL::PostgreSQL yaml-cpp CLI11::CLI11
  spilo_examples_common spilo_warnings spilo_sanitizers)
# Each byte of each client passes these libraries, so a build for size compiles them for speed, and with the
# passes that QuickCompile.cmake leaves out. The linker keeps the first copy of each function of a template,
# so their objects come first.
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND CMAKE_CXX_FLAGS_RELEASE MATCHES "-Os")
  foreach(library spilo_router_protocol spilo_router_proxy)
    target_compile_options(${library} PRIVATE -O2 -fno-semantic-interposition ${SPILO_ALL_PASSES})
    target_link_options(spilo_router PRIVATE $<TARGET_OBJECTS:${library}>)
  endforeach()
endif()
spilo_install_unit(spilo-router@.service)

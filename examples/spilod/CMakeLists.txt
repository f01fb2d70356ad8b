# spilod, the agent that manages the PostgreSQL server of one node.
add_executable(spilod main.cpp init.cpp memory.cpp sample_config.cpp)
target_link_libraries(spilod PRIVATE spilo_node CLI11::CLI11 spilo_warnings spilo_sanitizers)
add_dependencies(spilod spilo_guard_program)
# The systemd unit contains the path of spilod, which is known only when `cmake --install` runs. So the unit is written then.
# Each destination has its own file, so that several installations of one build can run at the same time.
install(CODE "
  set(bindir \"\${CMAKE_INSTALL_PREFIX}/${CMAKE_INSTALL_BINDIR}\")
  string(SHA1 destination \"\$ENV{DESTDIR} \${bindir}\")
  set(unit \"${CMAKE_CURRENT_BINARY_DIR}/\${destination}.service\")
  configure_file(\"${CMAKE_CURRENT_SOURCE_DIR}/spilod@.service\" \"\${unit}\" @ONLY)
  file(INSTALL DESTINATION \"\${CMAKE_INSTALL_PREFIX}/lib/systemd/system\" TYPE FILE
       RENAME spilod@.service FILES \"\${unit}\")
  file(REMOVE \"\${unit}\")" COMPONENT programs)

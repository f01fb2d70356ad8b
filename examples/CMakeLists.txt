# A systemd unit contains the path of its program, which is known only when `cmake --install` runs. So the unit is written then.
# Each destination has its own file, so that several installations of one build can run at the same time.
function(spilo_install_unit name)
  install(CODE "
    set(bindir \"\${CMAKE_INSTALL_PREFIX}/${CMAKE_INSTALL_BINDIR}\")
    string(SHA1 destination \"\$ENV{DESTDIR} \${bindir}\")
    set(unit \"${CMAKE_CURRENT_BINARY_DIR}/\${destination}.service\")
    configure_file(\"${CMAKE_CURRENT_SOURCE_DIR}/${name}\" \"\${unit}\" @ONLY)
    file(INSTALL DESTINATION \"\${CMAKE_INSTALL_PREFIX}/lib/systemd/system\" TYPE FILE
         RENAME ${name} FILES \"\${unit}\")
    file(REMOVE \"\${unit}\")" COMPONENT programs)
endfunction()

# Each subdirectory is one example program, except `common`, a library that several of them use.
file(GLOB examples CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*/CMakeLists.txt)
foreach(example IN LISTS examples)
  get_filename_component(folder ${example} DIRECTORY)
  add_subdirectory(${folder})
  get_property(targets DIRECTORY ${folder} PROPERTY BUILDSYSTEM_TARGETS)
  foreach(target IN LISTS targets)
    get_target_property(type ${target} TYPE)
    if(type STREQUAL "EXECUTABLE" AND NOT target MATCHES "^(embed_|lock_demo|watch_leader)")  # these need no large header
      spilo_precompiled(${target} product)
    endif()
  endforeach()
endforeach()

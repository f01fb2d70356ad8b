# Installs the programs and libraries. After that, `find_package(spilo)` provides spilo::core, spilo::runtime, spilo::sqlite, …; with COMPONENTS it
# only needs the dependencies of those components. `pkg-config spilo` links all components, and `pkg-config spilo-c` the C interface.
include(CMakePackageConfigHelpers)

get_property(components GLOBAL PROPERTY SPILO_COMPONENTS)
get_property(groups GLOBAL PROPERTY SPILO_COMPONENT_GROUPS)
get_property(spilo_stores GLOBAL PROPERTY SPILO_STORES)

# Programs and shared libraries find our libraries by relative paths, so the installed tree can be moved.
file(RELATIVE_PATH spilo_lib_from_bin ${CMAKE_INSTALL_FULL_BINDIR} ${CMAKE_INSTALL_FULL_LIBDIR})
set_target_properties(${components} PROPERTIES INSTALL_RPATH "$ORIGIN")
if(BUILD_SHARED_LIBS)
  set_target_properties(spilo_c PROPERTIES INSTALL_RPATH "$ORIGIN")
elseif(SPILO_PORTABLE)
  spilo_bring_libraries(spilo_c)
endif()
foreach(program IN ITEMS spiloctl spilod spilo_appliance spilo_backup spilo_router spilo_setup)
  if(TARGET ${program})
    set_target_properties(${program} PROPERTIES INSTALL_RPATH "$ORIGIN/${spilo_lib_from_bin}")
    install(TARGETS ${program} RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT programs)
  endif()
endforeach()

# The path of the source tree must not end up in the programs. Failed assertions name their file from the top of the tree.
target_compile_options(spilo_warnings INTERFACE "-fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=")

# A project that includes this one builds only the libraries that it links. Its programs may need the shared ones at run time.
if(NOT SPILO_INSTALL)
  set_target_properties(${components} PROPERTIES EXCLUDE_FROM_ALL ON)
  if(SPILO_ELECTION_ONLY)
    return()
  endif()
  set_target_properties(spilo_c PROPERTIES EXCLUDE_FROM_ALL ON)
  install(TARGETS spilo_c LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT shared OPTIONAL NAMELINK_SKIP)
  if(BUILD_SHARED_LIBS)
    install(TARGETS ${components} LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT programs OPTIONAL NAMELINK_SKIP)
  endif()
  return()
endif()

# Finds the external libraries (Boost::json, SQLite3::SQLite3, …) that a component links, directly or through other components, and stores them in
# SPILO_EXTERNALS_<target>. Also appends the component to SPILO_LINK_ORDER, after all components that it links.
function(spilo_collect target)
  get_property(done GLOBAL PROPERTY SPILO_EXTERNALS_${target} SET)
  if(done)
    return()
  endif()
  set(externals "")
  if(target IN_LIST groups)
    get_target_property(links ${target} INTERFACE_LINK_LIBRARIES)
  else()
    get_target_property(links ${target} LINK_LIBRARIES)
  endif()
  foreach(link IN LISTS links)
    if(link IN_LIST components OR link IN_LIST groups)
      spilo_collect(${link})
      get_property(theirs GLOBAL PROPERTY SPILO_EXTERNALS_${link})
      list(APPEND externals ${theirs})
    elseif(NOT link MATCHES "^(\\$<|::@|-)" AND TARGET ${link})  # a bare name is a library of the system (resolv)
      list(APPEND externals ${link})
    endif()
  endforeach()
  list(REMOVE_DUPLICATES externals)
  set_property(GLOBAL PROPERTY SPILO_EXTERNALS_${target} "${externals}")
  set_property(GLOBAL APPEND PROPERTY SPILO_LINK_ORDER ${target})
endfunction()

set(spilo_component_table "")
set(spilo_component_names "")
foreach(component IN LISTS components groups)
  spilo_collect(${component})
  get_property(externals GLOBAL PROPERTY SPILO_EXTERNALS_${component})
  string(REGEX REPLACE "^spilo_" "" name ${component})
  string(APPEND spilo_component_table "set(_spilo_needs_${name} ${externals})\n")
  list(APPEND spilo_component_names ${name})
endforeach()
list(APPEND spilo_component_names c)  # it needs no other package

function(spilo_manual_page program summary)
  install(CODE "
    include(\"${CMAKE_CURRENT_FUNCTION_LIST_DIR}/ManualPage.cmake\")
    set(spilo_emulator \"${CMAKE_CROSSCOMPILING_EMULATOR}\")
    spilo_install_manual_page(\"$<TARGET_FILE:${program}>\" \"${summary}\" ${PROJECT_VERSION}
                              \"${CMAKE_INSTALL_MANDIR}/man1\" \"${CMAKE_CURRENT_BINARY_DIR}\")" COMPONENT programs)
endfunction()
if(SPILO_BUILD_PROGRAMS AND (CMAKE_CROSSCOMPILING_EMULATOR OR NOT CMAKE_CROSSCOMPILING))  # the programs must run here
  spilo_manual_page(spilod "keep a PostgreSQL server in its highly available cluster")
  spilo_manual_page(spilo_backup "make and restore the backups of a PostgreSQL cluster")
  spilo_manual_page(spiloctl "show and operate a highly available PostgreSQL cluster")
  spilo_manual_page(spilo_router "give a highly available PostgreSQL cluster one address")
  spilo_manual_page(spilo_setup "set up a secure, highly available PostgreSQL cluster")
  spilo_manual_page(spilo_appliance "run a PostgreSQL node that environment variables configure")
endif()

if(SPILO_BUILD_PROGRAMS)
  install(CODE "
    include(\"${CMAKE_CURRENT_LIST_DIR}/Documentation.cmake\")
    spilo_install_documentation(\"${PROJECT_SOURCE_DIR}\" \"${CMAKE_INSTALL_DATAROOTDIR}/doc/spilo\")" COMPONENT programs)
endif()

# Builds everything that `cmake --install` copies. Tests are not part of it.
add_custom_target(installed DEPENDS ${components} spilo_c spilo_guard_program spilo_module)
if(SPILO_BUILD_PROGRAMS)
  add_dependencies(installed spiloctl spilod spilo_appliance spilo_backup spilo_router spilo_rollout spilo_setup)
endif()

install(TARGETS ${components} ${groups} EXPORT spilo-targets
        ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR}
        LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT programs NAMELINK_COMPONENT library)
install(TARGETS spilo_c EXPORT spilo-targets LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT shared NAMELINK_COMPONENT library)
install(DIRECTORY libspilo/include/spilo DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
set(spilo_cmake_dir ${CMAKE_INSTALL_LIBDIR}/cmake/spilo)
install(EXPORT spilo-targets NAMESPACE spilo:: DESTINATION ${spilo_cmake_dir})
set(spilo_guard_program ${CMAKE_INSTALL_LIBDIR}/spilo/spilo-guard)
configure_package_config_file(cmake/spilo-config.cmake.in ${CMAKE_CURRENT_BINARY_DIR}/spilo-config.cmake
                              INSTALL_DESTINATION ${spilo_cmake_dir} PATH_VARS spilo_guard_program)
# The documented programs of earlier releases keep working, so a release also serves a project that asks for one of them.
write_basic_package_version_file(${CMAKE_CURRENT_BINARY_DIR}/spilo-config-version.cmake
                                 COMPATIBILITY SameMajorVersion)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/spilo-config.cmake
              ${CMAKE_CURRENT_BINARY_DIR}/spilo-config-version.cmake
              ${CMAKE_CURRENT_SOURCE_DIR}/cmake/FindZooKeeper.cmake
        DESTINATION ${spilo_cmake_dir})

# In the linker's arguments, a static library must stand before the libraries that it uses.
get_property(spilo_link_order GLOBAL PROPERTY SPILO_LINK_ORDER)
list(REMOVE_ITEM spilo_link_order ${groups})
set(spilo_pc_libs "")
foreach(component IN LISTS spilo_link_order)
  string(PREPEND spilo_pc_libs "-l${component} ")
endforeach()
# The linker must keep the stores: see backends/CMakeLists.txt.
if(BUILD_SHARED_LIBS)
  set(spilo_pc_libs "-Wl,--push-state,--no-as-needed ${spilo_pc_libs}-Wl,--pop-state ")
else()
  foreach(store IN LISTS spilo_stores ITEMS plugins)
    string(APPEND spilo_pc_libs "-Wl,-u,spilo_store_${store} ")
  endforeach()
endif()
# The paths in spilo.pc are relative to the directory of spilo.pc, so the installed tree can be moved.
set(spilo_pc_dir ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig)
file(RELATIVE_PATH spilo_pc_prefix ${spilo_pc_dir} ${CMAKE_INSTALL_PREFIX})
string(REGEX REPLACE "/$" "" spilo_pc_prefix "${spilo_pc_prefix}")
foreach(kind IN ITEMS LIBDIR INCLUDEDIR)
  string(TOLOWER ${kind} name)
  set(spilo_pc_${name} "\${prefix}")
  cmake_path(APPEND spilo_pc_${name} "${CMAKE_INSTALL_${kind}}")
endforeach()
foreach(file IN ITEMS spilo.pc spilo-c.pc)
  configure_file(cmake/${file}.in ${CMAKE_CURRENT_BINARY_DIR}/${file} @ONLY)
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${file} DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
endforeach()
include(${CMAKE_CURRENT_LIST_DIR}/Go.cmake)

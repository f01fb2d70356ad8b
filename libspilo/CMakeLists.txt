# Adds the library of one layer, with all sources in the layer's folders. Each layer is a library of its own and links only the layers that it may
# include. FILES: the sources below src/ of a library that shares its folder with others. WITHOUT: a pattern of sources to leave out.
function(spilo_component name)
  cmake_parse_arguments(ARG "" "WITHOUT" "FOLDERS;FILES;PUBLIC;PRIVATE" ${ARGN})
  list(TRANSFORM ARG_FILES PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/src/ OUTPUT_VARIABLE sources)
  foreach(folder IN LISTS ARG_FOLDERS)
    file(GLOB_RECURSE found CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/src/${folder}/*.cpp)
    list(APPEND sources ${found})
  endforeach()
  if(ARG_WITHOUT)
    list(FILTER sources EXCLUDE REGEX ${ARG_WITHOUT})
  endif()
  add_library(spilo_${name} ${sources})
  add_library(spilo::${name} ALIAS spilo_${name})
  set_target_properties(spilo_${name} PROPERTIES EXPORT_NAME ${name} VERSION ${PROJECT_VERSION} SOVERSION 0 DEFINE_SYMBOL "")
  target_compile_features(spilo_${name} PUBLIC cxx_std_20)
  target_include_directories(spilo_${name} PUBLIC
    $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include> $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
  list(TRANSFORM ARG_FOLDERS PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/src/)
  target_include_directories(spilo_${name} PRIVATE ${ARG_FOLDERS})
  spilo_link(spilo_${name} PUBLIC ${ARG_PUBLIC} PRIVATE ${ARG_PRIVATE})
  spilo_precompiled(spilo_${name} product)
  set_property(GLOBAL APPEND PROPERTY SPILO_COMPONENTS spilo_${name})
endfunction()

# Adds a component without code of its own, which links the given libraries.
function(spilo_component_group name)
  add_library(spilo_${name} INTERFACE)
  add_library(spilo::${name} ALIAS spilo_${name})
  set_target_properties(spilo_${name} PROPERTIES EXPORT_NAME ${name})
  target_link_libraries(spilo_${name} INTERFACE ${ARGN})
  set_property(GLOBAL APPEND PROPERTY SPILO_COMPONENT_GROUPS spilo_${name})
endfunction()

# The places of the library's own directory, which has the store plug-ins and a copy of guard and module. The packages install below /usr,
# whichever prefix their build had.
set(own ${CMAKE_INSTALL_FULL_LIBDIR}/spilo)
file(RELATIVE_PATH from_program ${CMAKE_INSTALL_FULL_BINDIR} ${own})
file(RELATIVE_PATH from_header ${CMAKE_INSTALL_FULL_INCLUDEDIR}/spilo/guard ${own})
cmake_path(ABSOLUTE_PATH CMAKE_INSTALL_LIBDIR BASE_DIRECTORY /usr OUTPUT_VARIABLE packaged)
set(places SPILO_OWN_INSTALLED="${own}" SPILO_OWN_FROM_PROGRAM="${from_program}" SPILO_OWN_FROM_HEADER="${from_header}"
           SPILO_OWN_PACKAGED="${packaged}/spilo")
set_source_files_properties(src/config/store_plugins.cpp PROPERTIES COMPILE_DEFINITIONS "${places}")
# What the classes of the front door share.
set(front_files front/callback_pool.cpp front/callbacks.cpp front/failure.cpp front/worker.cpp)

if(SPILO_ELECTION_ONLY)
  include(ElectionOnly)
  return()
endif()

spilo_component(core FOLDERS core model ha PUBLIC Boost::headers fmt::fmt PRIVATE Boost::json)
spilo_component(runtime FOLDERS os ports runtime PUBLIC spilo_core Threads::Threads)
spilo_component(net FOLDERS net PUBLIC spilo_runtime PRIVATE OpenSSL::SSL OpenSSL::Crypto Boost::url)
spilo_component(guard FOLDERS guard PUBLIC spilo_runtime)
spilo_component(pg FOLDERS pg PUBLIC spilo_runtime spilo_net spilo_guard PRIVATE PostgreSQL::PostgreSQL OpenSSL::Crypto)
spilo_component(rest FOLDERS rest PUBLIC spilo_runtime spilo_net PRIVATE OpenSSL::SSL OpenSSL::Crypto)
spilo_component(config FOLDERS config PUBLIC spilo_runtime PRIVATE yaml-cpp OpenSSL::Crypto ${CMAKE_DL_LIBS})
# The conformance suite has objects of its own, so that `spiloctl check-store` links it without the simulator.
file(GLOB sources CONFIGURE_DEPENDS src/testing/conformance/*.cpp)
add_library(spilo_conformance OBJECT EXCLUDE_FROM_ALL ${sources})
spilo_link(spilo_conformance PUBLIC spilo_runtime)
spilo_precompiled(spilo_conformance product)
spilo_component(testing FOLDERS testing WITHOUT /src/testing/conformance/ PUBLIC spilo_runtime)
target_sources(spilo_testing PRIVATE $<TARGET_OBJECTS:spilo_conformance>)
# A complete member of a cluster, with the stores that the program links. It is the only layer that uses all others.
spilo_component(member FOLDERS node status_page PUBLIC spilo_config spilo_runtime
  PRIVATE spilo_stores spilo_pg spilo_guard spilo_rest spilo_net)
include(Embed)
file(GLOB web_files CONFIGURE_DEPENDS src/status_page/web/*.html src/status_page/web/*.css src/status_page/web/*.js src/status_page/web/*.svg)
spilo_embed(spilo_member web_files.hpp spilo::page::web_file ${web_files})
spilo_component_group(node spilo_member spilo_open_store)
spilo_component(front FILES ${front_files} PUBLIC spilo_stores)
spilo_component(agent FILES front/agent.cpp PRIVATE spilo_front spilo_member)
spilo_component(election FILES front/leader_election.cpp PRIVATE spilo_front)
foreach(target IN ITEMS spilo_member spilo_agent)
  target_compile_definitions(${target} PRIVATE SPILO_BUILDS_LIBRARY)  # see guard/place.hpp
endforeach()
# spilo_control, an operator's commands. spiloctl and spilo_client use it.
spilo_component(control FOLDERS control PUBLIC spilo_config spilo_net PRIVATE spilo_stores)
file(GLOB client_files CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/src src/front/client*.cpp)
spilo_component(client FILES ${client_files} front/cancel_switch.cpp front/subscription.cpp front/watch_group.cpp PRIVATE spilo_control spilo_front)

# libspilo.so.1, the C interface. It contains the libraries above, and exports only the functions of spilo/spilo.h.
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/src/c/*.cpp)
set(exports ${CMAKE_CURRENT_SOURCE_DIR}/src/c/exports.map)
add_library(spilo_c SHARED ${sources})
add_library(spilo::c ALIAS spilo_c)
set_target_properties(spilo_c PROPERTIES EXPORT_NAME c OUTPUT_NAME spilo SOVERSION 1 VERSION 1.${PROJECT_VERSION} LINK_DEPENDS ${exports})
target_include_directories(spilo_c PUBLIC
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include> $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
target_compile_definitions(spilo_c PRIVATE SPILO_BUILDS_LIBRARY)
spilo_link(spilo_c PRIVATE spilo_client spilo_agent spilo_election spilo_front spilo_open_store)
# nodelete: a callback that has closed its own handle may still run when the program unloads the library.
target_link_options(spilo_c PRIVATE LINKER:--version-script=${exports} LINKER:-z,nodelete LINKER:--gc-sections)

# The guard program must still work when the machine has no free memory. So it is small and static, and does not use the C++ library. It is never
# built with sanitizers, because their runtime allocates memory.
add_executable(spilo_guard_program src/guard_program/guard_main.cpp src/guard/end_server.cpp)
set_target_properties(spilo_guard_program PROPERTIES OUTPUT_NAME spilo-guard POSITION_INDEPENDENT_CODE OFF)
target_include_directories(spilo_guard_program PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/include)
target_link_libraries(spilo_guard_program PRIVATE $<BUILD_INTERFACE:spilo_warnings>)
target_compile_options(spilo_guard_program PRIVATE -Os -fno-exceptions -fno-rtti -fno-asynchronous-unwind-tables
  -ffunction-sections -fdata-sections)
target_link_options(spilo_guard_program PRIVATE -static -no-pie -Wl,--gc-sections)
add_dependencies(spilo_guard spilo_guard_program)

# Installs the guard or a module. The programs and the library each get a copy, so neither package needs the other, and their releases can differ.
function(spilo_install_for_agent target)
  # The file is built only for a program that needs it, so a project that includes this one may have none to install.
  if(NOT SPILO_INSTALL)
    set_target_properties(${target} PROPERTIES EXCLUDE_FROM_ALL ON)
    set(if_built OPTIONAL)
  endif()
  install(TARGETS ${target} DESTINATION ${CMAKE_INSTALL_LIBEXECDIR}/spilo COMPONENT programs ${if_built})
  if(SPILO_INSTALL)
    install(TARGETS ${target} DESTINATION ${CMAKE_INSTALL_LIBDIR}/spilo COMPONENT shared)
  endif()
endfunction()
spilo_install_for_agent(spilo_guard_program)

add_subdirectory(module)
add_dependencies(spilo_pg spilo_module)

# The further places where a node looks for the guard.
set(guard ${CMAKE_INSTALL_FULL_LIBEXECDIR}/spilo/spilo-guard)
file(RELATIVE_PATH from_library ${CMAKE_INSTALL_FULL_LIBDIR} ${guard})
file(RELATIVE_PATH from_header ${CMAKE_INSTALL_FULL_INCLUDEDIR}/spilo/guard ${guard})
list(APPEND places SPILO_GUARD_INSTALLED="${guard}" SPILO_GUARD_FROM_LIBRARY="${from_library}" SPILO_GUARD_FROM_HEADER="${from_header}")
if(NOT PROJECT_IS_TOP_LEVEL)
  list(APPEND places SPILO_GUARD_BUILT="$<TARGET_FILE:spilo_guard_program>")
endif()
set_source_files_properties(src/guard/find_program.cpp PROPERTIES COMPILE_DEFINITIONS "${places}")

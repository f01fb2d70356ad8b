# Each adapter implements the port dcs::Store and depends on no other adapter.
function(spilo_backend name folder)
  cmake_parse_arguments(ARG "" "" "PUBLIC;PRIVATE" ${ARGN})
  file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/src/*.cpp)
  add_library(spilo_${name} ${sources})
  add_library(spilo::${name} ALIAS spilo_${name})
  set_target_properties(spilo_${name} PROPERTIES EXPORT_NAME ${name} VERSION ${PROJECT_VERSION} SOVERSION 0 DEFINE_SYMBOL "")
  spilo_link(spilo_${name} PUBLIC spilo_runtime ${ARG_PUBLIC} PRIVATE ${ARG_PRIVATE})
  spilo_precompiled(spilo_${name} product)
  set_property(GLOBAL APPEND PROPERTY SPILO_COMPONENTS spilo_${name})
endfunction()

# open_store() has only a weak reference to a store, for which the linker would leave the library out.
function(spilo_keep_linked name symbol)
  if(BUILD_SHARED_LIBS)
    target_link_libraries(spilo_${name} INTERFACE "-Wl,--push-state,--no-as-needed,$<TARGET_FILE:$<TARGET_NAME:spilo_${name}>>,--pop-state")
  else()
    target_link_libraries(spilo_${name} INTERFACE -Wl,-u,${symbol})
  endif()
endfunction()

# Defines a store that a configuration can name. The store's folder contains its adapter (src/), the definition of its section in the configuration
# (settings.cpp) and the function that opens it (open.cpp).
# SECTIONS: other names of this section, besides the name of the store.
function(spilo_store name)
  cmake_parse_arguments(ARG "" "" "SECTIONS;PUBLIC;PRIVATE" ${ARGN})
  spilo_backend(${name} ${name} PUBLIC ${ARG_PUBLIC} PRIVATE ${ARG_PRIVATE})
  target_sources(spilo_${name} PRIVATE ${name}/open.cpp)
  spilo_keep_linked(${name} spilo_store_${name})
  set_property(GLOBAL APPEND PROPERTY SPILO_STORES ${name})
  set_property(GLOBAL APPEND PROPERTY SPILO_SECTIONS ${name} ${ARG_SECTIONS})
endfunction()

spilo_store(sqlite PRIVATE SQLite3::SQLite3)
# libresolv, a part of glibc, parses the DNS records of type SRV.
spilo_store(etcd SECTIONS etcd3 PUBLIC spilo_net PRIVATE spilo_config resolv)
spilo_store(consul PUBLIC spilo_net PRIVATE spilo_config)
spilo_store(zookeeper PRIVATE spilo_config ZooKeeper::ZooKeeper)
spilo_store(kubernetes PUBLIC spilo_net PRIVATE spilo_config)

# The adapter for all plug-ins.
spilo_backend(plugin plugin PRIVATE spilo_config)
spilo_keep_linked(plugin spilo_store_plugins)

# This library is not an adapter. It opens the store that the configuration selects, if the program has linked that store.
spilo_backend(stores open_store PUBLIC spilo_config)
# The same with all stores.
get_property(stores GLOBAL PROPERTY SPILO_STORES)
list(TRANSFORM stores PREPEND spilo_ OUTPUT_VARIABLE adapters)
spilo_component_group(open_store spilo_stores ${adapters} spilo_plugin)
# Passes the list of all stores to the C++ code, as a macro.
list(TRANSFORM stores REPLACE "(.+)" "SPILO_STORE(\\1)" OUTPUT_VARIABLE list)
list(JOIN list "" list)
target_compile_definitions(spilo_config PRIVATE "SPILO_STORES=${list}")
target_compile_definitions(spilo_stores PRIVATE "SPILO_STORES=${list}")
# Passes the names of all stores' sections to the C++ code. If a setting is in the wrong place, the error message can then name the right section.
get_property(sections GLOBAL PROPERTY SPILO_SECTIONS)
list(TRANSFORM sections REPLACE "(.+)" "SPILO_SECTION(\\1)" OUTPUT_VARIABLE list)
list(JOIN list "" list)
target_compile_definitions(spilo_core PRIVATE "SPILO_SECTIONS=${list}")
foreach(store IN LISTS stores)
  target_sources(spilo_config PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/${store}/settings.cpp)
endforeach()

if(SPILO_ELECTION_ONLY)
  target_link_libraries(spilo_kubernetes PRIVATE spilo_for_kubernetes)
  return()
endif()

# The checks of `spiloctl check-store`. Only spiloctl links them.
file(GLOB sources CONFIGURE_DEPENDS check/*.cpp)
add_library(spilo_store_check STATIC EXCLUDE_FROM_ALL ${sources} $<TARGET_OBJECTS:spilo_conformance>)
spilo_link(spilo_store_check PUBLIC spilo_open_store)
spilo_precompiled(spilo_store_check product)

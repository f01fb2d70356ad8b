# Links binaries that need only what RHEL 9 has: glibc 2.34, GCC 11's libstdc++, OpenSSL 3, libpq and SQLite. This changes no compile option, and
# no exported target. portable/check.sh checks the result. Only Debian 12 has libraries that are old enough.
cmake_host_system_information(RESULT spilo_system QUERY DISTRIB_ID DISTRIB_VERSION_ID)
include(CMakeDependentOption)
# Debian's archives don't fit the headers of another version, such as a Boost of the user's own.
string(COMPARE EQUAL "${spilo_system};${Boost_VERSION};${fmt_VERSION};${yaml-cpp_VERSION}" "debian;12;1.81.0;9.1.0;0.7.0" spilo_on_debian_12)
cmake_dependent_option(SPILO_PORTABLE "Link Boost, fmt, yaml-cpp and ZooKeeper's client statically" ON
  "spilo_on_debian_12;PROJECT_IS_TOP_LEVEL;spilo_complete;NOT BUILD_SHARED_LIBS;NOT SPILO_SANITIZE" OFF)
if(NOT SPILO_PORTABLE)
  return()
endif()

# Makes an imported target stand for another file, in each configuration.
function(spilo_replace_library target file)
  get_target_property(configurations ${target} IMPORTED_CONFIGURATIONS)
  set_target_properties(${target} PROPERTIES IMPORTED_LOCATION ${file})
  foreach(configuration IN LISTS configurations)
    set_target_properties(${target} PROPERTIES IMPORTED_LOCATION_${configuration} ${file})
  endforeach()
endfunction()

function(spilo_use_archive target name)
  find_library(SPILO_ARCHIVE_${name} lib${name}.a REQUIRED)
  mark_as_advanced(SPILO_ARCHIVE_${name})
  spilo_replace_library(${target} ${SPILO_ARCHIVE_${name}})
endfunction()
spilo_use_archive(Boost::container boost_container)
spilo_use_archive(Boost::json boost_json)
spilo_use_archive(Boost::url boost_url)
spilo_use_archive(yaml-cpp yaml-cpp)
spilo_use_archive(ZooKeeper::ZooKeeper zookeeper_st)

# Debian has no libfmt.a. Each of our binaries links fmt, so this library also has the replacements for functions of libstdc++.
set(spilo_wait_symbol _ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE)
add_library(spilo_portable STATIC ${CMAKE_CURRENT_LIST_DIR}/portable/support.cpp)
set_target_properties(spilo_portable PROPERTIES OUTPUT_NAME portable ARCHIVE_OUTPUT_DIRECTORY $<1:${PROJECT_BINARY_DIR}> UNITY_BUILD OFF)
target_compile_definitions(spilo_portable PRIVATE SPILO_WAIT_SYMBOL="${spilo_wait_symbol}")
target_compile_options(spilo_portable PRIVATE -O2)
target_include_directories(spilo_portable PRIVATE $<TARGET_PROPERTY:fmt::fmt,INTERFACE_INCLUDE_DIRECTORIES>)
# std::stop_token waits on an atomic, with functions that only GCC 16's libstdc++ has. Each binary gets a private copy of them.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  execute_process(COMMAND ${CMAKE_CXX_COMPILER} -print-file-name=libstdc++.a
    OUTPUT_VARIABLE spilo_libstdcxx OUTPUT_STRIP_TRAILING_WHITESPACE)
  add_custom_command(OUTPUT atomic.o COMMAND ${CMAKE_AR} x ${spilo_libstdcxx} atomic.o DEPENDS ${spilo_libstdcxx})
  target_sources(spilo_portable PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/atomic.o)
endif()
spilo_replace_library(fmt::fmt ${PROJECT_BINARY_DIR}/libportable.a)
add_dependencies(fmt::fmt spilo_portable)
target_link_options(fmt::fmt INTERFACE LINKER:--wrap=${spilo_wait_symbol})

# Debian's archives of these libraries are not position-independent, so a shared library can't contain them. The shared library gets private
# copies of the shared ones. They stand first in the linker's arguments, so the linker takes nothing from the archives.
function(spilo_bring_libraries target)
  foreach(soname IN ITEMS libboost_json.so.${Boost_VERSION} libboost_url.so.${Boost_VERSION} libyaml-cpp.so.0.7)
    cmake_path(REPLACE_FILENAME SPILO_ARCHIVE_yaml-cpp ${soname} OUTPUT_VARIABLE link)
    file(REAL_PATH ${link} file)
    target_link_options(${target} PRIVATE "SHELL:-Wl,--push-state,--no-as-needed ${file} -Wl,--pop-state")
    install(FILES ${file} RENAME ${soname} DESTINATION ${CMAKE_INSTALL_LIBDIR}/spilo COMPONENT shared)
  endforeach()
  set_target_properties(${target} PROPERTIES INSTALL_RPATH "$ORIGIN/spilo")
endfunction()

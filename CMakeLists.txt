cmake_minimum_required(VERSION 4.4)
include(${CMAKE_CURRENT_LIST_DIR}/cmake/Version.cmake)
if(CMAKE_SOURCE_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
  include(${CMAKE_CURRENT_LIST_DIR}/cmake/Defaults.cmake)  # before project(), which fills the cache with CMake's defaults
endif()
project(spilo VERSION ${spilo_version} LANGUAGES CXX
        DESCRIPTION "PostgreSQL high availability as a C++ library")

include(GNUInstallDirs)
# Files that no `install` command assigns to another component belong to the component `library` (see cmake/Debian.cmake).
set(CMAKE_INSTALL_DEFAULT_COMPONENT_NAME library)
list(APPEND CMAKE_MODULE_PATH ${CMAKE_CURRENT_SOURCE_DIR}/cmake)

option(SPILO_BUILD_TESTS "Build the tests and benchmarks" ${PROJECT_IS_TOP_LEVEL})
option(SPILO_BUILD_PROGRAMS "Build spiloctl, spilod and the other examples" ${PROJECT_IS_TOP_LEVEL})
option(SPILO_WERROR "Treat warnings as errors" OFF)
set(SPILO_SANITIZE "" CACHE STRING "Sanitizers, for example address,undefined or thread")

option(SPILO_ELECTION_ONLY "Provide only spilo::election and the stores, from few files" OFF)
if(SPILO_ELECTION_ONLY)
  if(PROJECT_IS_TOP_LEVEL)
    message(FATAL_ERROR "SPILO_ELECTION_ONLY is for a project that includes this one: see libspilo/embedding.md")
  endif()
  # These libraries are incomplete, so they are linked into the program, and never installed.
  foreach(setting IN ITEMS SPILO_BUILD_TESTS SPILO_BUILD_PROGRAMS SPILO_INSTALL BUILD_SHARED_LIBS)
    set(${setting} OFF)
  endforeach()
endif()
if(NOT PROJECT_IS_TOP_LEVEL)
  include(Included)
endif()

set(spilo_oldest_gcc 16)
if(CMAKE_CROSSCOMPILING)
  set(spilo_oldest_gcc 15)  # cross compilers appear later
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS spilo_oldest_gcc)
  message(FATAL_ERROR "libspilo needs GCC ${spilo_oldest_gcc}, but ${CMAKE_CXX_COMPILER} is version ${CMAKE_CXX_COMPILER_VERSION}. "
    "Put a newer one first in the PATH, or name it in CXX, and use a new build directory.")
endif()
# The installed headers need only C++20.
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # the project has none, and a scanned file can't be part of a unity build
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
if(PROJECT_IS_TOP_LEVEL)
  set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
  find_program(CCACHE ccache)
  if(CCACHE AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
    set(ccache_options "")
    if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
      set(ccache_options CCACHE_COMPILERTYPE=gcc)
    endif()
    # Let ccache share compiled objects between checkouts in different directories. It shares a precompiled header only if it knows that the
    # compiler is GCC, which the name `c++` does not tell.
    set(CMAKE_CXX_COMPILER_LAUNCHER
      ${CMAKE_COMMAND} -E env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1 ${ccache_options}
      CCACHE_SLOPPINESS=pch_defines,time_macros ${CCACHE})
  endif()
endif()

include(Warnings)
include(Sanitizers)

include(Dependencies)
include(Portable)
include(QuickCompile)
include(Precompiled)

if(SPILO_BUILD_PROGRAMS OR SPILO_BUILD_TESTS)
  include(CPrograms)
endif()

# The roots of all headers that are not installed, as in #include "os/spawn.hpp" and "etcd/src/etcd_store.hpp". Only this project's own targets
# get them.
include_directories(libspilo/src backends)

add_subdirectory(libspilo)
add_subdirectory(backends)
if(SPILO_BUILD_PROGRAMS)
  find_package(CLI11 REQUIRED)
  add_subdirectory(cli)
  add_subdirectory(examples)
endif()
if(SPILO_BUILD_TESTS)
  enable_testing()
  find_package(doctest REQUIRED)
  add_subdirectory(tests)
endif()
include(Package)
if(PROJECT_IS_TOP_LEVEL)
  add_custom_target(reference COMMENT "Writing reference/index.html"
    COMMAND ${CMAKE_COMMAND} -DSOURCE=${PROJECT_SOURCE_DIR} -DOUTPUT=${PROJECT_BINARY_DIR}/reference -P ${PROJECT_SOURCE_DIR}/cmake/Reference.cmake)
endif()
if(PROJECT_IS_TOP_LEVEL AND SPILO_BUILD_PROGRAMS AND SPILO_INSTALL)
  include(Debian)
endif()

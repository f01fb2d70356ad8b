# Finds the libraries of others. A project that includes this one needs only the packages of the parts that it links.
find_package(Threads REQUIRED)
find_package(fmt 9 REQUIRED)
if(SPILO_INSTALL OR (PROJECT_IS_TOP_LEVEL AND NOT DEFINED SPILO_INSTALL) OR SPILO_BUILD_PROGRAMS OR SPILO_BUILD_TESTS)
  find_package(Boost 1.81 REQUIRED CONFIG COMPONENTS headers json url)
  set(spilo_need REQUIRED)
else()
  find_package(Boost 1.81 REQUIRED CONFIG COMPONENTS headers json OPTIONAL_COMPONENTS url)
  set(spilo_need QUIET)
endif()
find_package(OpenSSL ${spilo_need})
find_package(PostgreSQL ${spilo_need})
find_package(SQLite3 ${spilo_need})
find_package(yaml-cpp ${spilo_need})
find_package(ZooKeeper 3.8 ${spilo_need})

# A project that includes this one may export a target that links ours, so ours are installed whenever they can be built.
set(spilo_complete OFF)
if(TARGET Boost::url AND OpenSSL_FOUND AND PostgreSQL_FOUND AND SQLite3_FOUND AND yaml-cpp_FOUND AND ZooKeeper_FOUND)
  set(spilo_complete ON)
endif()
option(SPILO_INSTALL "Build and install all libraries, not only those that a program links" ${spilo_complete})

# Links one of our libraries. If a package was not found, the build of this library fails and names the package.
function(spilo_link target)
  cmake_parse_arguments(ARG "" "" "PUBLIC;PRIVATE" ${ARGN})
  foreach(link IN LISTS ARG_PRIVATE)
    if(link MATCHES "::|^yaml-cpp$" AND NOT TARGET ${link})
      list(REMOVE_ITEM ARG_PRIVATE ${link})
      string(MAKE_C_IDENTIFIER ${target}_lacks_${link} lack)
      add_custom_target(${lack} VERBATIM
        COMMAND ${CMAKE_COMMAND} -E echo "${target} needs ${link}, which was not found. Install its development files, and run cmake again."
        COMMAND ${CMAKE_COMMAND} -E false)
      add_dependencies(${target} ${lack})
    endif()
  endforeach()
  target_link_libraries(${target}
    PUBLIC ${ARG_PUBLIC}
    PRIVATE $<BUILD_INTERFACE:spilo_warnings> $<BUILD_INTERFACE:spilo_sanitizers> ${ARG_PRIVATE})
endfunction()

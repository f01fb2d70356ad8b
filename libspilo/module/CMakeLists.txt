# Builds spilo-module-MAJOR.so for each major version of PostgreSQL whose server headers are found.
# The files lie beside spilo-guard, in the build tree and in an installation.
option(SPILO_MODULE "Build the server module" ON)
set(SPILO_POSTGRES_HEADERS "" CACHE STRING
    "Further directories with server headers, as `pg_config --includedir-server` prints them")
add_custom_target(spilo_module)
if(NOT SPILO_MODULE)
  return()
endif()

# Sets `majors`, and headers_MAJOR to the first directory of each version.
function(spilo_find_server_headers)
  # Debian, PostgreSQL's RPMs, Red Hat, and a build from source.
  set(patterns /usr/include/postgresql/*/server /usr/pgsql-*/include/server
               /usr/include/pgsql/server /usr/local/pgsql/include/server)
  list(TRANSFORM patterns PREPEND "${CMAKE_SYSROOT}")
  # headers.sh unpacks headers to this place.
  list(APPEND patterns /var/cache/spilo/headers/${CMAKE_SYSTEM_PROCESSOR}/*)

  set(directories ${SPILO_POSTGRES_HEADERS})
  foreach(directory IN LISTS directories)
    if(NOT EXISTS "${directory}/postgres.h")
      message(FATAL_ERROR "SPILO_POSTGRES_HEADERS: ${directory} has no postgres.h. Name the "
                          "directory that `pg_config --includedir-server` prints.")
    endif()
  endforeach()
  foreach(pattern IN LISTS patterns)
    file(GLOB found CONFIGURE_DEPENDS "${pattern}/postgres.h")
    list(TRANSFORM found REPLACE "/postgres.h$" "")
    list(APPEND directories ${found})
  endforeach()
  if(NOT CMAKE_CROSSCOMPILING)
    execute_process(COMMAND pg_config --includedir-server OUTPUT_VARIABLE found
                    OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
    list(APPEND directories ${found})
  endif()

  set(majors "")
  foreach(directory IN LISTS directories)
    if(NOT EXISTS "${directory}/postgres.h" OR NOT EXISTS "${directory}/pg_config.h")
      continue()
    endif()
    file(STRINGS "${directory}/pg_config.h" line REGEX "^#define PG_MAJORVERSION \"")
    string(REGEX MATCH "[0-9]+" major "${line}")
    # A version that is newer than the module's code must not break the build.
    if(major GREATER_EQUAL 13 AND major LESS_EQUAL 19 AND NOT major IN_LIST majors)
      list(APPEND majors ${major})
      set(headers_${major} "${directory}" PARENT_SCOPE)
    endif()
  endforeach()
  list(SORT majors)
  set(majors ${majors} PARENT_SCOPE)
endfunction()

spilo_find_server_headers()
if(NOT majors)
  string(CONCAT advice "The server module needs PostgreSQL's server headers. Install the package "
    "postgresql-server-dev-MAJOR (RPM: postgresqlMAJOR-devel), or run "
    "${CMAKE_CURRENT_SOURCE_DIR}/headers.sh MAJOR, which fetches only the headers. "
    "-DSPILO_POSTGRES_HEADERS=DIRECTORY names other headers. -DSPILO_MODULE=OFF builds without "
    "the module: libspilo/manual/install.md says what a server then lacks.")
  if(PROJECT_IS_TOP_LEVEL)
    message(FATAL_ERROR "${advice}")
  endif()
  # The including project may run no agent, or use the module of a package.
  message(STATUS "${advice}")
  return()
endif()
list(JOIN majors ", " names)
message(STATUS "The server module is built for PostgreSQL ${names}")

enable_language(C)
file(GLOB sources CONFIGURE_DEPENDS *.c)

# The headers may come from a system with other libraries. No struct changes its layout without
# ENABLE_GSS. An old C library has xlocale.h, and a new one declares strlcpy(). A server that runs on
# an older C library has that function itself.
set(generated ${CMAKE_CURRENT_BINARY_DIR}/include)
file(CONFIGURE OUTPUT ${generated}/xlocale.h CONTENT "#include <locale.h>\n")
file(CONFIGURE OUTPUT ${generated}/prelude.h CONTENT [[
#include <postgres.h>
#undef ENABLE_GSS
extern size_t strlcpy(char*, const char*, size_t);
]])

foreach(major IN LISTS majors)
  set(target spilo_module_${major})
  add_library(${target} MODULE ${sources})
  set_target_properties(${target} PROPERTIES
    PREFIX "" OUTPUT_NAME spilo-module-${major}
    LIBRARY_OUTPUT_DIRECTORY $<TARGET_FILE_DIR:spilo_guard_program>
    C_STANDARD 23 C_EXTENSIONS ON UNITY_BUILD OFF
    C_VISIBILITY_PRESET hidden)  # all modules of a server share one namespace
  target_include_directories(${target} SYSTEM PRIVATE ${headers_${major}} ${generated})
  # Before version 16, PGDLLEXPORT is empty on Linux.
  target_compile_definitions(${target} PRIVATE
    _GNU_SOURCE "PGDLLEXPORT=__attribute__((visibility(\"default\")))")
  # PostgreSQL's inline functions need the first two options. The server has no sanitizer's runtime.
  target_compile_options(${target} PRIVATE
    -fno-strict-aliasing -fwrapv -O2 -fno-sanitize=all -fstack-protector-strong
    "SHELL:-include prelude.h" "-fmacro-prefix-map=${PROJECT_SOURCE_DIR}/="
    -Wall -Wextra -Wshadow -Wmissing-prototypes -Wvla -Wno-unused-parameter
    $<$<BOOL:${SPILO_WERROR}>:-Werror>)
  # The server provides the undefined symbols.
  target_link_options(${target} PRIVATE -fno-sanitize=all LINKER:-z,undefs LINKER:-z,relro,-z,now)
  add_dependencies(spilo_module ${target})
  spilo_install_for_agent(${target})
endforeach()

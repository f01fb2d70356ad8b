# Tests the parsers with arbitrary bytes; see targets.hpp.
set(targets codec config control_file etcd_dns etcd_wire rest_request url)
list(TRANSFORM targets APPEND .cpp OUTPUT_VARIABLE target_sources)
set(corpus ${CMAKE_CURRENT_SOURCE_DIR}/corpus)

add_library(fuzz_targets OBJECT ${target_sources})
# Some parsers have only private headers, so the tests need the source directories.
target_include_directories(fuzz_targets PRIVATE
  ${CMAKE_SOURCE_DIR}/tests ${CMAKE_SOURCE_DIR}/backends/etcd/src)
target_link_libraries(fuzz_targets PUBLIC spilo_etcd spilo_config spilo_rest spilo_pg PRIVATE spilo_warnings spilo_sanitizers)
target_compile_options(fuzz_targets PRIVATE ${spilo_test_options})

spilo_test(fuzz_replay SOURCES replay_test.cpp LIBS fuzz_targets LABELS unit sanitized)
target_compile_definitions(fuzz_replay PRIVATE SPILO_FUZZ_CORPUS="${corpus}")

# Only clang has libFuzzer, and without AddressSanitizer it would find little.
if(NOT CMAKE_CXX_COMPILER_ID MATCHES "Clang" OR NOT SPILO_SANITIZE MATCHES "address")
  return()
endif()
# libFuzzer chooses its next inputs by the coverage that the parsers report. Other programs of the same build ignore these reports.
set(telling -fsanitize-coverage=inline-8bit-counters,indirect-calls,trace-cmp,pc-table)
target_compile_options(spilo_core PRIVATE ${telling})
target_compile_options(spilo_config PRIVATE ${telling})
# In the other libraries, only the files with parsers report their coverage. Because these files have their own compiler options, CMake does not
# include them in a unity build.
set(src ${CMAKE_SOURCE_DIR}/libspilo/src)
set_source_files_properties(
  ${src}/net/http_values.cpp ${src}/pg/datadir/control_file.cpp ${src}/rest/body.cpp ${src}/rest/target.cpp
  ${CMAKE_SOURCE_DIR}/backends/etcd/src/etcd_wire.cpp ${CMAKE_SOURCE_DIR}/backends/etcd/src/srv_records.cpp
  TARGET_DIRECTORY spilo_core spilo_etcd PROPERTIES COMPILE_OPTIONS "${telling}")

add_executable(fuzz driver.cpp)
target_link_libraries(fuzz PRIVATE fuzz_targets spilo_warnings spilo_sanitizers)
target_include_directories(fuzz PRIVATE ${CMAKE_SOURCE_DIR}/tests)
target_link_options(fuzz PRIVATE -fsanitize=fuzzer)
add_dependencies(sanitized_tests fuzz)
foreach(name IN LISTS targets)
  add_test(NAME fuzz_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/search.sh $<TARGET_FILE:fuzz> ${name} ${CMAKE_CURRENT_BINARY_DIR}/found)
  set_tests_properties(fuzz_${name} PROPERTIES LABELS "fuzz;sanitized" TIMEOUT 120)
endforeach()

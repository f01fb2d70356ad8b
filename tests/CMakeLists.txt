# spilo_test(name SOURCES … LIBS … LABELS …): one doctest program, registered with ctest under its name.
# COST: roughly how many seconds a long test takes; ctest starts the longest first.
# OPTIMISED: compiles the test with optimisation, because the test is about the machine code. For the other tests, optimisation would take more time
# than it saves, because they run their code only once.
# BY_FILE: registers a separate test NAME_FILE for each source file, so that the files run in parallel.
# FIRST_APART: registers the first test case as NAME_first, and all other test cases as NAME.
set(spilo_test_options -O0)
add_link_options(${spilo_quick_linker})
spilo_precompile(test ${spilo_test_options})
add_library(spilo_doctest_main OBJECT support/doctest_main.cpp)
target_link_libraries(spilo_doctest_main PUBLIC doctest::doctest spilo_sanitizers)
function(spilo_test name)
  cmake_parse_arguments(ARG "OPTIMISED;BY_FILE;FIRST_APART" "TIMEOUT;COST" "SOURCES;LIBS;LABELS;ARGS" ${ARGN})
  if(ARG_LABELS MATCHES "unit|sim|conformance|rest")
    list(APPEND ARG_LABELS basic)
  endif()
  add_executable(${name} ${ARG_SOURCES})
  target_link_libraries(${name} PRIVATE spilo_doctest_main doctest::doctest spilo_warnings spilo_sanitizers ${ARG_LIBS})
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR}/tests)
  if(NOT ARG_OPTIMISED)
    target_compile_options(${name} PRIVATE ${spilo_test_options})
    spilo_precompiled(${name} test)
  endif()
  if(ARG_BY_FILE)
    set(tests "")
    foreach(source IN LISTS ARG_SOURCES)
      get_filename_component(file ${source} NAME)
      string(REGEX REPLACE "_test\\.cpp$" "" part ${file})
      add_test(NAME ${name}_${part} COMMAND ${name} --source-file=*/${file} ${ARG_ARGS})
      # A doctest program is successful even if its filter matches no test case, so let the test fail then. The tests of stores count as skipped
      # instead, see below.
      if(NOT ARG_LABELS MATCHES "conformance|adapter")
        set_tests_properties(${name}_${part} PROPERTIES FAIL_REGULAR_EXPRESSION "test cases: +0 ")
      endif()
      list(APPEND tests ${name}_${part})
    endforeach()
  elseif(ARG_FIRST_APART)
    set(tests ${name} ${name}_first)
    add_test(NAME ${name} COMMAND ${name} --first=2 ${ARG_ARGS})
    add_test(NAME ${name}_first COMMAND ${name} --first=1 --last=1 ${ARG_ARGS})
  else()
    set(tests ${name})
    add_test(NAME ${name} COMMAND ${name} ${ARG_ARGS})
  endif()
  # The tests of a store leave out all cases if its server is not installed.
  if(ARG_LABELS MATCHES "conformance|adapter")
    set_tests_properties(${tests} PROPERTIES SKIP_REGULAR_EXPRESSION "test cases: +0 ")
  endif()
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 300)
  endif()
  set_tests_properties(${tests} PROPERTIES LABELS "${ARG_LABELS}" TIMEOUT ${ARG_TIMEOUT})
  if(ARG_COST)
    set_tests_properties(${tests} PROPERTIES COST ${ARG_COST})
  endif()
  foreach(label IN ITEMS basic sanitized threaded)
    if(label IN_LIST ARG_LABELS)
      add_dependencies(${label}_tests ${name})
    endif()
  endforeach()
endfunction()

# spilo_basic(TEST… [NEEDS TARGET…]): `run.sh` runs these tests even without --full, and builds these targets for them. Such a test needs only
# the basic_packages of support/install.sh and Consul, and no root. spilo_test does the same for the labels unit, sim, conformance and rest.
add_custom_target(basic_tests)
function(spilo_basic)
  cmake_parse_arguments(ARG "" "" "NEEDS" ${ARGN})
  set_property(TEST ${ARG_UNPARSED_ARGUMENTS} APPEND PROPERTY LABELS basic)
  if(ARG_NEEDS)
    add_dependencies(basic_tests ${ARG_NEEDS})
  endif()
endfunction()

# spilo_long(TEST…): only `run.sh --long` runs these tests. Use it for a test that repeats another one on a further store or version, or with more
# seeds. At least one test of each kind stays without this label.
function(spilo_long)
  set_property(TEST ${ARGN} APPEND PROPERTY LABELS long)
endfunction()

# spilo_soak(TEST…): only `run.sh --soak` runs these tests, with a fresh seed in the variable SEED. --long has a budget: see support/budget.py.
# Use it for further rounds of a test, and for benchmarks.
# Each kind of fault, each store, and the module of each PostgreSQL version keep a test without this label.
set(spilo_with_seed ${CMAKE_CURRENT_SOURCE_DIR}/support/with_seed.sh)  # passes SEED as the option --seed
function(spilo_soak)
  set_property(TEST ${ARGN} APPEND PROPERTY LABELS long soak)
endfunction()

# Tests that need no server have the label `sanitized`, and also run under AddressSanitizer and UBSan. Tests that run a supervisor have the label
# `threaded`, and also run under ThreadSanitizer. The targets sanitized_tests and threaded_tests build only the programs of these tests.
add_custom_target(sanitized_tests)
add_custom_target(threaded_tests)

# Most tests mainly wait for servers, so run.sh runs more tests at the same time than there are processors. Tests that need much processor time have
# RESOURCE_LOCK `computing`. Only one of them runs at a time, so that the servers of the other tests are not slowed down.

# Each directory below has one group of tests, and a row in README.md beside this file.
file(GLOB groups CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*/CMakeLists.txt)
foreach(group IN LISTS groups)
  get_filename_component(folder ${group} DIRECTORY)
  add_subdirectory(${folder})
endforeach()

# These tests read pages: they run a page's commands, compare it with the code, or install it. They get the label `markdown`, so that an interrupted run
# repeats them after an edit of a page.
set(page_readers alerts_file "appliance_(tests|files|readme|demo|update)" cli_runs front_reference "go_.*" "manual_.*" "packaging_.*" plugin_guide
  "pods_(clients|restore)" "python_.*" rest_tests "router_(newest|recipes|sessions).*" "setup_(packages_.*|demo)" tidy unit_tests)
list(JOIN page_readers | page_readers)
foreach(group IN LISTS groups)
  get_filename_component(folder ${group} DIRECTORY)
  get_directory_property(tests DIRECTORY ${folder} TESTS)
  list(FILTER tests INCLUDE REGEX "^(${page_readers})$")
  if(tests)
    set_property(TEST ${tests} DIRECTORY ${folder} APPEND PROPERTY LABELS markdown)
  endif()
endforeach()

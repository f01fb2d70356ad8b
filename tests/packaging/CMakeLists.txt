# Tests of the installed package. The build is installed to another prefix than the configured one. Separate projects are then
# built against it, in every supported way, and run. Builds with sanitizers are left out: a project without sanitizers cannot link
# such a library.
if(NOT SPILO_SANITIZE)
  foreach(step IN ITEMS install components find_package pkg_config front documented third_party_store add_subdirectory fetch_content fetch_from_git
                        election_only election_only_files election_only_stores shared plain)
    add_test(NAME packaging_${step} COMMAND
      ${CMAKE_CURRENT_SOURCE_DIR}/packaging_test.sh ${step} ${CMAKE_SOURCE_DIR} ${CMAKE_BINARY_DIR} ${CMAKE_CXX_COMPILER})
    set_tests_properties(packaging_${step} PROPERTIES LABELS Packaging TIMEOUT 900 RESOURCE_LOCK computing COST 40)
  endforeach()
  set_tests_properties(packaging_fetch_from_git PROPERTIES TIMEOUT 1800 COST 300)
  # Each of these compiles the library again.
  set(rebuilds election_only election_only_files election_only_stores fetch_content shared)
  list(TRANSFORM rebuilds PREPEND packaging_)
  set_tests_properties(${rebuilds} PROPERTIES COST 250)
  spilo_long(${rebuilds})
  spilo_soak(packaging_fetch_from_git packaging_plain)
  spilo_soak(packaging_election_only_stores)  # repeats packaging_election_only with the other stores
  if(SPILO_BUILD_PROGRAMS)
    foreach(test IN ITEMS packaging_debian packaging_debian_library)
      add_test(NAME ${test} COMMAND
        ${CMAKE_CURRENT_SOURCE_DIR}/debian_test.sh ${CMAKE_BINARY_DIR} ${CMAKE_CXX_COMPILER} ${CMAKE_C_COMPILER})
      set_tests_properties(${test} PROPERTIES LABELS Packaging TIMEOUT 900 COST 40 SKIP_RETURN_CODE 77)
    endforeach()
    add_test(NAME packaging_library_alone COMMAND
      ${CMAKE_CURRENT_SOURCE_DIR}/library_test.sh ${CMAKE_BINARY_DIR} ${CMAKE_CXX_COMPILER} ${CMAKE_C_COMPILER})
    set_tests_properties(packaging_library_alone PROPERTIES LABELS Packaging TIMEOUT 900 COST 40 SKIP_RETURN_CODE 77)
    set_tests_properties(packaging_debian_library PROPERTIES ENVIRONMENT LINT_LIBRARY=1)
    add_test(NAME packaging_release COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/release_test.sh ${CMAKE_SOURCE_DIR} ${CMAKE_BINARY_DIR})
    set_tests_properties(packaging_release PROPERTIES LABELS Packaging TIMEOUT 1800 SKIP_RETURN_CODE 77 FIXTURES_REQUIRED appliance RESOURCE_LOCK computing
                         COST 200)
    spilo_long(packaging_release)
    spilo_soak(packaging_debian_library)
  endif()
  if(SPILO_BUILD_PROGRAMS AND SPILO_PORTABLE)
    function(spilo_portable_test name script)
      add_test(NAME packaging_${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${CMAKE_BINARY_DIR} ${ARGN})
      set_tests_properties(packaging_${name} PROPERTIES LABELS Packaging TIMEOUT 1800 SKIP_RETURN_CODE 77)
    endfunction()
    spilo_portable_test(symbols symbols_test.sh ${CMAKE_CXX_COMPILER})
    spilo_portable_test(el9 el9_test.sh)
    spilo_portable_test(rpm rpm_test.sh ${CMAKE_C_COMPILER})
    spilo_portable_test(debian_12 clean_root_test.sh bookworm)
    spilo_portable_test(debian_13 clean_root_test.sh trixie)
    set_tests_properties(packaging_el9 packaging_rpm packaging_debian_12 packaging_debian_13 PROPERTIES COST 100)
    spilo_long(packaging_el9 packaging_rpm packaging_debian_13)
    spilo_soak(packaging_debian_12)
  endif()
  set_tests_properties(packaging_install PROPERTIES FIXTURES_SETUP packaging_prefix)
  set_tests_properties(packaging_components packaging_find_package packaging_pkg_config packaging_front packaging_third_party_store
                       packaging_documented PROPERTIES FIXTURES_REQUIRED packaging_prefix)
  set_tests_properties(packaging_documented PROPERTIES ENVIRONMENT RELEASE=05f38def)
  # The programs of the later releases. All of these tests build in one directory.
  foreach(commit 307807c3)
    add_test(NAME packaging_documented_${commit} COMMAND
      ${CMAKE_CURRENT_SOURCE_DIR}/packaging_test.sh documented ${CMAKE_SOURCE_DIR} ${CMAKE_BINARY_DIR} ${CMAKE_CXX_COMPILER})
    set_tests_properties(packaging_documented_${commit} PROPERTIES
      LABELS Packaging TIMEOUT 900 RESOURCE_LOCK computing FIXTURES_REQUIRED packaging_prefix ENVIRONMENT RELEASE=${commit})
    spilo_long(packaging_documented_${commit})
  endforeach()
endif()

file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cpp)
spilo_test(unit_tests SOURCES ${sources} LIBS spilo_core spilo_runtime spilo_config spilo_rest spilo_pg
           LABELS unit sanitized)
target_include_directories(unit_tests PRIVATE ${PROJECT_SOURCE_DIR}/libspilo/src/pg)
target_compile_definitions(unit_tests PRIVATE SPILO_SETTINGS_PAGE="${PROJECT_SOURCE_DIR}/libspilo/manual/reference/settings.md")

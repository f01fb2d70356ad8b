file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cpp)
spilo_test(rest_tests SOURCES ${sources} LIBS spilo_rest spilo_testing LABELS rest TIMEOUT 300)
target_compile_definitions(rest_tests PRIVATE SPILO_REST_PAGE="${PROJECT_SOURCE_DIR}/libspilo/manual/reference/rest.md")

# Runs the example programs and checks their output.
if(SPILO_BUILD_PROGRAMS)
  file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cpp)
  spilo_test(examples_tests SOURCES ${sources} LIBS spilo_sqlite spilo_writer_core SQLite3::SQLite3 LABELS sanitized TIMEOUT 600 COST 40)
  target_include_directories(examples_tests PRIVATE ${CMAKE_SOURCE_DIR}/backends/sqlite/src)  # lock_holder.hpp
  foreach(program IN ITEMS one_process_cluster watch_leader lock_demo supervise_anything)
    string(TOUPPER ${program} name)
    target_compile_definitions(examples_tests PRIVATE ${name}_PROGRAM="$<TARGET_FILE:${program}>")
    add_dependencies(examples_tests ${program})
  endforeach()

  add_test(NAME examples_embedding COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/embedding_test.sh $<TARGET_FILE_DIR:spilod> $<TARGET_FILE_DIR:spilo_c>)
  set_tests_properties(examples_embedding PROPERTIES LABELS slow TIMEOUT 900 COST 40)
  spilo_basic(examples_embedding NEEDS spilod embed_agent embed_client embed_members c_tests client_stores)
endif()

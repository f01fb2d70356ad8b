# spilo_embed(TARGET HEADER FUNCTION FILE…): compiles the text files into the target. HEADER declares FUNCTION, which takes the name of a file
# without its folder and returns its content, or an empty text.
function(spilo_embed target header function)
  set(source "// Written by cmake/Embed.cmake.\n#include \"${header}\"\n\nstd::string_view ${function}(std::string_view name) noexcept {\n")
  foreach(file IN LISTS ARGN)
    get_filename_component(name ${file} NAME)
    file(READ ${file} content)
    string(APPEND source "  if (name == \"${name}\") return R\"embedded(${content})embedded\";\n")
  endforeach()
  string(APPEND source "  return {};\n}\n")
  set(output ${CMAKE_CURRENT_BINARY_DIR}/${target}_embedded.cpp)
  # The copy keeps its date while the content is the same, so that it is not compiled again.
  file(WRITE ${output}.new "${source}")
  file(COPY_FILE ${output}.new ${output} ONLY_IF_DIFFERENT)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${ARGN})
  set_source_files_properties(${output} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
  target_sources(${target} PRIVATE ${output})
endfunction()

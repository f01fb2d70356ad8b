# The library has no C code, but an example and a test are written in C.
enable_language(C)

# spilo_c_program(NAME SOURCE LIBRARY): a program in strict C99, the oldest standard that spilo.h supports.
function(spilo_c_program name source library)
  add_executable(${name} ${source})
  set_target_properties(${name} PROPERTIES C_STANDARD 99 C_EXTENSIONS OFF UNITY_BUILD OFF)
  target_compile_options(${name} PRIVATE -Wall -Wextra -Wpedantic -Wconversion -Wstrict-prototypes $<$<BOOL:${SPILO_WERROR}>:-Werror>)
  target_link_libraries(${name} PRIVATE ${library} spilo_sanitizers)
  if(SPILO_SANITIZE)  # the library needs the C++ part of the sanitizer's runtime
    set_target_properties(${name} PROPERTIES LINKER_LANGUAGE CXX)
  endif()
endfunction()

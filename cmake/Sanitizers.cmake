# To build with sanitizers, set -DSPILO_SANITIZE=address,undefined or -DSPILO_SANITIZE=thread. They apply to every target of a top-level build, so
# that no library is left out.
add_library(spilo_sanitizers INTERFACE)
# lld links the programs that are not installed, such as tests. GNU ld takes four times as long: six seconds for each program with sanitizers.
find_program(SPILO_LLD ld.lld)
set(spilo_quick_linker $<$<BOOL:${SPILO_LLD}>:-fuse-ld=lld>)
if(SPILO_SANITIZE)
  set(flags -fsanitize=${SPILO_SANITIZE} -fno-sanitize-recover=all -fno-omit-frame-pointer)
  if(CMAKE_CXX_COMPILER_ID MATCHES "Clang")
    # These checks take a quarter of the compile time. ASan finds null accesses anyway, and the g++ build (gcc-asan) has both checks.
    list(APPEND flags -fno-sanitize=null,alignment)
  endif()
  target_compile_options(spilo_sanitizers INTERFACE ${flags})
  target_link_options(spilo_sanitizers INTERFACE ${flags} ${spilo_quick_linker})
endif()

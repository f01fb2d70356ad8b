# Warnings for our own code only. Programs that use the library do not get them.
add_library(spilo_warnings INTERFACE)
set(shadow -Wshadow)
if(CMAKE_UNITY_BUILD)
  # A unity build compiles several files as one. So g++ warns about a local name that hides a global name of another file. It also takes the included
  # source files for headers, and warns about their types in unnamed namespaces. Both warnings are false here.
  set(shadow)
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    set(shadow -Wshadow=local -Wno-subobject-linkage)
  endif()
endif()
target_compile_options(spilo_warnings INTERFACE
  -Wall -Wextra -Wpedantic ${shadow} -Wconversion -Wnon-virtual-dtor -Woverloaded-virtual
  # Our tables use designated initialisers that leave out members with defaults. Do not warn about these members.
  -Wno-missing-field-initializers)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # At -O2, g++ reports false positives inside libstdc++ and in Asio's coroutine frames.
  target_compile_options(spilo_warnings INTERFACE
    -Wno-maybe-uninitialized -Wno-restrict -Wno-mismatched-new-delete)
else()
  # doctest uses __COUNTER__ and <ciso646>.
  target_compile_options(spilo_warnings INTERFACE -Wno-c2y-extensions -Wno-cpp)
endif()
if(SPILO_WERROR)
  target_compile_options(spilo_warnings INTERFACE -Werror)
endif()

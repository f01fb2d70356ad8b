# The defaults below a project that includes this one. They apply only to our targets, and only where that project has made no choice.
# Defaults.cmake has the reasons.
if(NOT DEFINED CMAKE_UNITY_BUILD)
  set(CMAKE_UNITY_BUILD ON)
endif()
if(NOT DEFINED CMAKE_UNITY_BUILD_BATCH_SIZE)
  set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)
endif()
# clang-tidy can't read a precompiled header of g++, and a compiler cache needs options of its own for one.
if(NOT DEFINED SPILO_PRECOMPILE AND NOT CMAKE_CXX_CLANG_TIDY AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
  set(SPILO_PRECOMPILE ${CMAKE_UNITY_BUILD})
endif()
if(CMAKE_CXX_FLAGS_RELEASE STREQUAL "-O3 -DNDEBUG")  # CMake's default
  set(CMAKE_CXX_FLAGS_RELEASE "-Os -DNDEBUG")
endif()

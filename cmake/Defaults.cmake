# The settings of a plain `cmake -B build`. The preset `default` adds only the generator, so the tests run what users build. Included.cmake
# has the settings below another project.
if(NOT CMAKE_BUILD_TYPE AND NOT DEFINED ENV{CMAKE_BUILD_TYPE})
  set(CMAKE_BUILD_TYPE Release CACHE STRING "Debug, Release, RelWithDebInfo or MinSizeRel" FORCE)
  # An agent waits nearly all the time, so its memory matters more than the speed of its code.
  set(CMAKE_CXX_FLAGS_RELEASE "-Os -DNDEBUG" CACHE STRING "Options of the C++ compiler for the build type Release")
endif()

# Nearly every file includes Asio, and instantiates the same templates. Compiling each file by itself takes several times as long.
option(CMAKE_UNITY_BUILD "Compile the files of a target as one; each compiler then needs up to 2 GiB of memory" ON)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0 CACHE STRING "How many files are compiled as one; 0 means all files of a target")
option(SPILO_PRECOMPILE "Parse the headers of the standard library, Asio and fmt once for all files" ${CMAKE_UNITY_BUILD})

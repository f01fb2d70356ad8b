# The code that several products share. This library is not installed.
#   postgres/  certificates, memory settings and the data directory of a server
#   system/    failures, files, processes, schedules and the machine's resources
add_library(spilo_examples_common STATIC postgres/data_directory.cpp postgres/sizing.cpp postgres/tls.cpp
  system/files.cpp system/log.cpp system/lookup.cpp system/memory.cpp system/process.cpp system/resources.cpp system/schedule.cpp)
# spilod and spilo-router link only these files, so each stays an object of its own.
set_source_files_properties(system/files.cpp system/memory.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_include_directories(spilo_examples_common PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(spilo_examples_common PUBLIC spilo_config PRIVATE OpenSSL::Crypto spilo_warnings spilo_sanitizers)

# The documented programs of the source tree RELEASED, against the installed library. Only supervise_anything also gets PRIVATE_HEADERS.
cmake_minimum_required(VERSION 3.25)
project(documented LANGUAGES C CXX)
find_package(spilo 0.1 REQUIRED)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
set(examples ${RELEASED}/examples/embedding)

foreach(part IN ITEMS election agent client)
  add_executable(${part} ${examples}/${part}.cpp)
  target_link_libraries(${part} PRIVATE spilo::${part} spilo::sqlite)
endforeach()
add_executable(members ${examples}/members.c)
target_link_libraries(members PRIVATE spilo::c)

# The folders link these two targets of the library's own build.
add_library(spilo_warnings INTERFACE)
add_library(spilo_sanitizers INTERFACE)
foreach(folder IN ITEMS lock_demo watch_leader pgstore advanced/one_process_cluster)
  add_subdirectory(${examples}/${folder} ${folder})
endforeach()
add_subdirectory(${RELEASED}/tests/packaging/third_party_store third_party_store)

file(GLOB sources ${examples}/advanced/supervise_anything/*.cpp)
add_executable(supervise_anything ${sources})
file(CREATE_LINK ${PRIVATE_HEADERS} ${CMAKE_BINARY_DIR}/spilo SYMBOLIC)
target_include_directories(supervise_anything PRIVATE ${CMAKE_BINARY_DIR} ${PRIVATE_HEADERS})
target_link_libraries(supervise_anything PRIVATE spilo::open_store)

# An example that keeps any program running on exactly one of several nodes.
add_executable(supervise_anything main.cpp program.cpp)
# It replaces parts of a node, so it needs headers that are not installed. It finds them below spilo/, like the installed ones.
file(CREATE_LINK ${spilo_SOURCE_DIR}/libspilo/src ${CMAKE_CURRENT_BINARY_DIR}/spilo SYMBOLIC)
target_include_directories(supervise_anything PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
target_link_libraries(supervise_anything PRIVATE spilo::open_store spilo_warnings spilo_sanitizers)

# spilod, the agent that manages the PostgreSQL server of one node.
add_executable(spilod main.cpp generated_config.cpp init.cpp running_server.cpp sample_config.cpp)
target_link_libraries(spilod PRIVATE spilo_examples_common spilo_node CLI11::CLI11 PostgreSQL::PostgreSQL spilo_warnings spilo_sanitizers)
add_dependencies(spilod spilo_guard_program)
spilo_install_unit(spilod@.service)

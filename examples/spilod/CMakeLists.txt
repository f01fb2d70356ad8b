# spilod, the agent that manages the PostgreSQL server of one node.
add_executable(spilod main.cpp init.cpp memory.cpp sample_config.cpp)
target_link_libraries(spilod PRIVATE spilo_node CLI11::CLI11 spilo_warnings spilo_sanitizers)
add_dependencies(spilod spilo_guard_program)
spilo_install_unit(spilod@.service)

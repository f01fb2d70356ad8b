# A project of its own: it needs only libspilo's installed header, and libpq.
cmake_minimum_required(VERSION 4.4)
project(pgstore LANGUAGES C)

find_package(PkgConfig REQUIRED)
pkg_check_modules(SPILO REQUIRED spilo-c)
pkg_get_variable(stores_dir spilo-c stores_dir)
find_package(PostgreSQL REQUIRED)

add_library(pgstore MODULE pgstore.c)
set_target_properties(pgstore PROPERTIES PREFIX "" C_STANDARD 23)
target_include_directories(pgstore PRIVATE ${SPILO_INCLUDE_DIRS})
target_link_libraries(pgstore PRIVATE PostgreSQL::PostgreSQL)
install(TARGETS pgstore LIBRARY DESTINATION ${stores_dir})

# Sets spilo_version to the version in spilo/version.hpp, such as 1.2.3.
set(spilo_version_header ${CMAKE_CURRENT_LIST_DIR}/../libspilo/include/spilo/version.hpp)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${spilo_version_header})
file(STRINGS ${spilo_version_header} spilo_version REGEX "^#define SPILO_VERSION_(MAJOR|MINOR|PATCH) ")
list(TRANSFORM spilo_version REPLACE "^.* " "")
list(JOIN spilo_version . spilo_version)

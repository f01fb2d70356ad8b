# `cpack -G DEB` in the build directory makes four packages: `spilo` (agent, guard, spiloctl, router, systemd units), `libspilo1` (the C interface, with a guard),
# `libspilo-dev` and `python3-spilo`. Build the target `installed` first. Installing or upgrading them starts and stops no service.
set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_CONTACT "libspilo maintainers <maintainers@libspilo.invalid>" CACHE STRING "Maintainer of the Debian packages")
set(CPACK_PACKAGE_VERSION ${PROJECT_VERSION})
set(CPACK_PACKAGE_DIRECTORY ${CMAKE_BINARY_DIR}/packages)
set(CPACK_COMPONENTS_ALL programs shared library python)
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_STRIP_FILES ON)
# cpack first copies the files to a staging directory. With DESTDIR, the systemd unit nevertheless contains the final path of the program.
set(CPACK_SET_DESTDIR ON)
set(CPACK_INSTALL_PREFIX /usr)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_HOMEPAGE "")
set(CPACK_PRE_BUILD_SCRIPTS ${CMAKE_CURRENT_LIST_DIR}/debian/documents.cmake)
# Without a common summary, the first line of each description below is the synopsis of its package.
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "")

set(CPACK_PROJECT_CONFIG_FILE ${CMAKE_CURRENT_LIST_DIR}/debian/fields.cmake)
foreach(component IN ITEMS PROGRAMS SHARED)
  if(SPILO_PORTABLE)  # portable/check.sh checks that the binaries need no more
    set(CPACK_DEBIAN_${component}_PACKAGE_DEPENDS
        "libc6 (>= 2.34), libgcc-s1, libpq5 (>= 13), libsqlite3-0 (>= 3.34), libssl3 (>= 3.0.0), libstdc++6 (>= 11)")
  else()
    set(CPACK_DEBIAN_${component}_PACKAGE_SHLIBDEPS ON)
    # The libstdc++ of a compiler that the user has installed belongs to no package.
    set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS_PRIVATE_DIRS /usr/lib/${CMAKE_SYSTEM_PROCESSOR}-linux-gnu)
  endif()
endforeach()

# For packages.sh and the scripts that cpack runs. The RPMs and the tarball need the default directories.
set(CPACK_SPILO_PROCESSOR ${CMAKE_SYSTEM_PROCESSOR})
set(CPACK_SPILO_SYSROOT ${CMAKE_SYSROOT})
if(SPILO_PORTABLE AND CMAKE_INSTALL_LIBDIR STREQUAL "lib")
  set(CPACK_SPILO_PORTABLE ON)
endif()

set(CPACK_DEBIAN_PROGRAMS_PACKAGE_NAME spilo)
set(CPACK_DEBIAN_PROGRAMS_PACKAGE_SECTION database)
set(CPACK_DEBIAN_PROGRAMS_PACKAGE_RECOMMENDS postgresql)
set(CPACK_DEBIAN_PROGRAMS_PACKAGE_SUGGESTS "etcd-client, etcd-server, pgbackrest, pgbouncer (>= 1.18)")
set(CPACK_DEBIAN_PROGRAMS_PACKAGE_CONTROL_EXTRA ${CMAKE_CURRENT_LIST_DIR}/debian/conffiles
  ${CMAKE_CURRENT_LIST_DIR}/debian/postinst ${CMAKE_CURRENT_LIST_DIR}/debian/postrm)
set(CPACK_DEBIAN_PROGRAMS_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_DEBIAN_PROGRAMS_PACKAGE_PREDEPENDS adduser)
set(CPACK_COMPONENT_PROGRAMS_DESCRIPTION "high availability for PostgreSQL - agent and command line
The agent spilod keeps the PostgreSQL server of this machine in its cluster,
spilo-setup sets a cluster up, spiloctl operates it, spilo-backup makes its
backups, and spilo-router gives it one address.")

set(CPACK_DEBIAN_SHARED_PACKAGE_NAME libspilo1)
set(CPACK_DEBIAN_SHARED_PACKAGE_SECTION libs)
set(CPACK_DEBIAN_SHARED_PACKAGE_SUGGESTS spilo)  # `apt autoremove` then keeps a spilo that an earlier release has brought along
# cpack's own file `shlibs` would also offer the private libraries.
file(CONFIGURE OUTPUT debian/shlibs CONTENT "libspilo 1 libspilo1 (>= ${PROJECT_VERSION})\n")
configure_file(${CMAKE_CURRENT_LIST_DIR}/debian/triggers debian/triggers COPYONLY)
set(CPACK_DEBIAN_SHARED_PACKAGE_CONTROL_EXTRA ${PROJECT_BINARY_DIR}/debian/triggers ${PROJECT_BINARY_DIR}/debian/shlibs)
# CONTROL_STRICT_PERMISSION would make `triggers` executable.
file(CHMOD ${CPACK_DEBIAN_SHARED_PACKAGE_CONTROL_EXTRA} PERMISSIONS OWNER_READ OWNER_WRITE GROUP_READ WORLD_READ)
set(CPACK_COMPONENT_SHARED_DESCRIPTION "high availability for PostgreSQL - shared library
The C interface, with which programs in any language operate a cluster,
run a node or elect a leader. The package has the guard and the server
module that a node needs.")

set(CPACK_DEBIAN_LIBRARY_PACKAGE_NAME libspilo-dev)
set(CPACK_DEBIAN_LIBRARY_PACKAGE_SECTION libdevel)
set(CPACK_DEBIAN_LIBRARY_PACKAGE_DEPENDS "libspilo1 (= ${PROJECT_VERSION})")
# Only C++ programs need these.
set(CPACK_DEBIAN_LIBRARY_PACKAGE_RECOMMENDS "libboost1.81-dev | libboost-dev (>= 1.81), \
libboost-json1.81-dev | libboost-json-dev (>= 1.81), libboost-url1.81-dev | libboost-url-dev (>= 1.81), libfmt-dev, libpq-dev, libssl-dev, \
libsqlite3-dev, libyaml-cpp-dev, libzookeeper-st-dev")
set(CPACK_COMPONENT_LIBRARY_DESCRIPTION "high availability for PostgreSQL - development files
Headers and static libraries for programs that keep PostgreSQL available,
with files for CMake and pkg-config. A C++ program also needs the
recommended packages; a C program needs none of them.")

# Only the Debian package installs these files, because the directory is right only for Debian's Python. Other users install the wheel.
set(spilo_python_dir lib/python3/dist-packages)
install(DIRECTORY libspilo/python/spilo DESTINATION ${spilo_python_dir} COMPONENT python EXCLUDE_FROM_ALL PATTERN __pycache__ EXCLUDE)
# With this file, pip knows that a requirement `spilo` is met.
file(CONFIGURE OUTPUT python/METADATA CONTENT "Metadata-Version: 2.1\nName: spilo\nVersion: ${PROJECT_VERSION}\n")
install(FILES ${PROJECT_BINARY_DIR}/python/METADATA DESTINATION ${spilo_python_dir}/spilo-${PROJECT_VERSION}.dist-info COMPONENT python EXCLUDE_FROM_ALL)

set(CPACK_DEBIAN_PYTHON_PACKAGE_NAME python3-spilo)
set(CPACK_DEBIAN_PYTHON_PACKAGE_SECTION python)
set(CPACK_DEBIAN_PYTHON_PACKAGE_ARCHITECTURE all)
set(CPACK_DEBIAN_PYTHON_FILE_NAME python3-spilo_${PROJECT_VERSION}_all.deb)
set(CPACK_DEBIAN_PYTHON_PACKAGE_DEPENDS "python3:any (>= 3.9~), libspilo1 (>= ${PROJECT_VERSION})")
set(CPACK_DEBIAN_PYTHON_PACKAGE_CONTROL_EXTRA ${CMAKE_CURRENT_LIST_DIR}/debian/python/postinst ${CMAKE_CURRENT_LIST_DIR}/debian/python/prerm)
set(CPACK_DEBIAN_PYTHON_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_COMPONENT_PYTHON_DESCRIPTION "high availability for PostgreSQL - Python 3 module
The package spilo, with which Python programs operate a cluster, run a node
or elect a leader.")
include(CPack)

# The Go package is source code, which cgo compiles with the flags of `pkg-config spilo-c`.
install(DIRECTORY libspilo/go/ DESTINATION ${CMAKE_INSTALL_DATAROOTDIR}/spilo/go PATTERN README.md EXCLUDE)

# With the build directory in PKG_CONFIG_PATH, pkg-config prefers this file. So a checkout needs no installation.
file(GENERATE OUTPUT ${PROJECT_BINARY_DIR}/spilo-c-uninstalled.pc CONTENT "libdir=$<TARGET_FILE_DIR:spilo_c>

Name: spilo-c
Description: the C interface of libspilo, in its build directory
Version: ${PROJECT_VERSION}
Cflags: -I${PROJECT_SOURCE_DIR}/libspilo/include
Libs: -L\${libdir} -lspilo -Wl,-rpath,\${libdir}
")

# cpack runs this script after it has staged the files. It adds the documents in the form of Debian's policy, and the files for Debian's tools.
foreach(component IN ITEMS programs shared library python)
  string(TOUPPER ${component} upper)
  set(share "${CPACK_TEMPORARY_DIRECTORY}/${component}/usr/share")
  set(documents "${share}/doc/${CPACK_DEBIAN_${upper}_PACKAGE_NAME}")
  file(COPY "${CMAKE_CURRENT_LIST_DIR}/changelog" "${CMAKE_CURRENT_LIST_DIR}/copyright" DESTINATION "${documents}" NO_SOURCE_PERMISSIONS)
  file(GLOB pages "${share}/man/man1/*.1")
  execute_process(COMMAND gzip -9nf "${documents}/changelog" ${pages} COMMAND_ERROR_IS_FATAL ANY)
endforeach()
# Systems for containers leave out most files below /usr/share/doc, so the notices have another place.
execute_process(COMMAND ${CMAKE_CURRENT_LIST_DIR}/../portable/contents.sh notices OUTPUT_FILE "${CPACK_TOPLEVEL_DIRECTORY}/NOTICES"
                COMMAND_ERROR_IS_FATAL ANY)
foreach(component IN ITEMS programs shared library)
  string(TOUPPER ${component} upper)
  file(COPY "${CPACK_TOPLEVEL_DIRECTORY}/NOTICES" NO_SOURCE_PERMISSIONS
       DESTINATION "${CPACK_TEMPORARY_DIRECTORY}/${component}/usr/share/licenses/${CPACK_DEBIAN_${upper}_PACKAGE_NAME}")
endforeach()
configure_file("${CMAKE_CURRENT_LIST_DIR}/lintian-overrides" "${CPACK_TEMPORARY_DIRECTORY}/programs/usr/share/lintian/overrides/spilo"
               COPYONLY NO_SOURCE_PERMISSIONS)
configure_file("${CMAKE_CURRENT_LIST_DIR}/lintian-overrides" "${CPACK_TEMPORARY_DIRECTORY}/shared/usr/share/lintian/overrides/libspilo1"
               COPYONLY NO_SOURCE_PERMISSIONS)
# Only the package has this file: `cmake --install` writes nothing outside its prefix.
configure_file("${CMAKE_CURRENT_LIST_DIR}/needrestart.conf" "${CPACK_TEMPORARY_DIRECTORY}/programs/etc/needrestart/conf.d/spilo.conf"
               COPYONLY NO_SOURCE_PERMISSIONS)

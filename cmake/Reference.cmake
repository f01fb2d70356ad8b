# cmake -DSOURCE=… -DOUTPUT=… -P Reference.cmake: writes the reference of the front door to OUTPUT/index.html. Each warning of Doxygen is an error.
find_program(doxygen doxygen)
if(NOT doxygen)
  message(FATAL_ERROR "The reference needs Doxygen. Install the package doxygen.")
endif()
file(REMOVE_RECURSE ${OUTPUT})
file(WRITE ${OUTPUT}/Doxyfile "
PROJECT_NAME = libspilo
INPUT = \"${SOURCE}/libspilo/include/spilo\"
FILE_PATTERNS = agent.hpp client.hpp election.hpp expected.hpp spilo.h
STRIP_FROM_PATH = \"${SOURCE}/libspilo/include\"
STRIP_FROM_INC_PATH = \"${SOURCE}/libspilo/include\"
HTML_OUTPUT = .
GENERATE_LATEX = NO
GENERATE_TREEVIEW = YES
HAVE_DOT = NO
DISTRIBUTE_GROUP_DOC = YES
SORT_MEMBER_DOCS = NO
QUIET = YES
WARN_AS_ERROR = FAIL_ON_WARNINGS
")
execute_process(COMMAND ${doxygen} WORKING_DIRECTORY ${OUTPUT} COMMAND_ERROR_IS_FATAL ANY)

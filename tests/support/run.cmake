# Runs the COMMANDS of a test in the empty directory WORK. See add_run() in tests/CMakeLists.txt.
cmake_minimum_required(VERSION 4.4)

file(REMOVE_RECURSE "${WORK}")
file(MAKE_DIRECTORY "${WORK}")
foreach(command IN LISTS COMMANDS)
  string(REPLACE " " ";" arguments "${command}")
  list(POP_FRONT arguments program)
  execute_process(COMMAND ${EMULATOR} "${BIN}/${program}${SUFFIX}" ${arguments} WORKING_DIRECTORY "${WORK}"
                  RESULT_VARIABLE status OUTPUT_VARIABLE output ECHO_OUTPUT_VARIABLE)
  if(NOT status EQUAL 0)
    message(FATAL_ERROR "`${command}` has failed in ${WORK}: ${status}")
  endif()
endforeach()
if(PATTERN AND NOT output MATCHES "${PATTERN}")
  message(FATAL_ERROR "The output does not match \"${PATTERN}\".")
endif()
file(REMOVE_RECURSE "${WORK}")

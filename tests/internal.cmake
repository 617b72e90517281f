# The tests for ctest that use the library's internal headers: the unit tests, the model test, and those of real stores.
# They run with support/plain instead of Criterion. `make test` has more, for Linux.

set(KV_TEST_WARNINGS "" CACHE STRING "Further compiler options for the C sources of the tests")
separate_arguments(warnings NATIVE_COMMAND "${KV_TEST_WARNINGS}")
add_compile_options(${warnings})

if(WIN32)
  set(list windows/left-out.txt)
elseif(NOT CMAKE_SYSTEM_NAME STREQUAL "Linux")
  set(list linux-only.txt)
  add_compile_definitions(KVI_SUBSTITUTES)
endif()
if(list)
  file(STRINGS ${list} left_out REGEX "^    tests/")
  list(TRANSFORM left_out REPLACE "^ +tests/" "")
  set_directory_properties(PROPERTIES CMAKE_CONFIGURE_DEPENDS ${list})
  set_source_files_properties(support/plain/left_out.c PROPERTIES COMPILE_DEFINITIONS "KVT_LEFT_OUT=\"tests/${list}\"")
endif()

# Sets the variable to the files that match the patterns and are not left out.
function(find_sources variable)
  file(GLOB_RECURSE found CONFIGURE_DEPENDS RELATIVE "${CMAKE_CURRENT_SOURCE_DIR}" ${ARGN})
  list(REMOVE_ITEM found support/criterion/choose.c ${left_out})
  if(NOT WIN32)
    list(FILTER found EXCLUDE REGEX /windows/)
  endif()
  set(${variable} ${found} PARENT_SCOPE)
endfunction()

find_sources(helpers support/*.c unit/*.c sim/engine/*.c integration/engine/writer.c
             integration/compatibility/corpus_read.c)
list(FILTER helpers EXCLUDE REGEX "_test[.]c$")
add_library(helpers STATIC ${helpers})
target_include_directories(helpers PUBLIC . support/plain $<TARGET_PROPERTY:kv,INCLUDE_DIRECTORIES>)
target_compile_definitions(helpers PUBLIC _GNU_SOURCE _FILE_OFFSET_BITS=64)
target_link_libraries(helpers PUBLIC kv::sim kv_needs)

# What each program of tests has. names.c replaces the resolver, so no test asks that of the machine.
add_library(test_program INTERFACE)
target_sources(test_program INTERFACE support/names.c)
target_link_libraries(test_program INTERFACE helpers)
if(WIN32)
  include(windows/support/posix.cmake)
elseif(APPLE)
  target_compile_options(helpers PUBLIC -include support/macos.h)
endif()

function(add_test_program name)
  find_sources(sources ${ARGN})
  add_executable(${name} ${sources})
  target_link_libraries(${name} test_program)
endfunction()

add_test_program(unit_tests unit/*_test.c)
add_test_program(model_tests sim/engine/model/model_test.c)
add_test_program(store_tests integration/engine/kill_test.c integration/engine/frozen_test.c
                 integration/compatibility/*corpus_test.c)
add_program(kill_worker helpers tests/integration/engine/kill_worker.c)
add_dependencies(store_tests kill_worker)

# Runs a share of a program's quick tests, with as many seeds as `make test`. See support/tags.h.
function(add_share name program tags share)
  add_test(NAME ${name} COMMAND ${program} WORKING_DIRECTORY "${top}")
  set_tests_properties(${name} PROPERTIES TIMEOUT 1200 FAIL_REGULAR_EXPRESSION "Synthesis: Tested: 0 " ENVIRONMENT
    "KVT_TAGS=-slow ${tags};KVT_SHARE=${share};SEEDS=8;SECONDS=12;KVT_BIN_DIR=$<TARGET_FILE_DIR:kill_worker>")
endfunction()

foreach(share RANGE 1 4)
  add_share(unit_${share} unit_tests -clock ${share}/4)
endforeach()
add_share(unit_clock unit_tests clock 1/1)
add_share(model model_tests "" 1/1)
add_share(stores store_tests "" 1/1)
# These fail if they wait too long for a CPU.
set_tests_properties(unit_clock stores PROPERTIES RUN_SERIAL ON)

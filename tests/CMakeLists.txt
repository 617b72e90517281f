# The tests that ctest runs. Those of this file use only the public headers.

set(top "${PROJECT_SOURCE_DIR}")
set(has_all_tests OFF)
if(KV_CLUSTER AND KV_TCP AND KV_TLS)
  set(has_all_tests ON)
else()
  message(STATUS "ctest runs only whole programs: the unit tests need KV_CLUSTER, KV_TCP and KV_TLS")
endif()

function(add_program name library)
  list(TRANSFORM ARGN PREPEND "${top}/")
  add_executable(${name} ${ARGN})
  target_link_libraries(${name} ${library})
endfunction()

# add_run(NAME PATTERN "TARGET ARGUMENT..."...) adds a test that runs the commands in an empty directory. Each must
# succeed, and the output of the last one must match the pattern.
function(add_run name pattern)
  add_test(NAME ${name} COMMAND "${CMAKE_COMMAND}" "-DCOMMANDS=${ARGN}" "-DPATTERN=${pattern}"
    "-DBIN=$<TARGET_FILE_DIR:hello>" "-DSUFFIX=${CMAKE_EXECUTABLE_SUFFIX}" "-DEMULATOR=${CMAKE_CROSSCOMPILING_EMULATOR}"
    "-DWORK=${CMAKE_CURRENT_BINARY_DIR}/work/${name}" -P "${top}/tests/support/run.cmake")
  set_tests_properties(${name} PROPERTIES TIMEOUT 600)
endfunction()

# ---- C ----

add_program(hello kv::static examples/hello.c)
add_run(hello "^world" hello)
add_program(hello_shared kv::shared examples/hello.c)
add_run(hello_shared "^world" hello_shared)
add_program(mixed_worker kv::shared tests/integration/compatibility/mixed_worker.c)
add_run(recovery "" "mixed_worker store 0" "mixed_worker store 1" "mixed_worker store 2")
if(KV_CLUSTER)
  add_program(cluster kv::shared examples/cluster.c)
  add_run(cluster "acknowledged by" cluster)
endif()
if(TARGET kvctl)
  add_run(kvctl "^world" "kvctl put -d data hello world" "kvctl get -d data hello")
endif()

set_directory_properties(PROPERTIES COMPILE_OPTIONS "")
if(MINGW)
  add_link_options(-static) # so that the tests need no DLL of the compiler
endif()
add_compile_options(-O0) # optimizing the tests would take longer than running them

# ---- C++, if there is a compiler ----

include(CheckLanguage)
check_language(CXX)
if(CMAKE_CXX_COMPILER)
  enable_language(CXX)
  set(CMAKE_CXX_STANDARD 23)
  set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
  if(MINGW AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16)
    # In C++23, the headers of Debian's cross-compiler define type_info::operator==, which its archive has, too.
    add_link_options($<$<LINK_LANGUAGE:CXX>:LINKER:--allow-multiple-definition>)
  endif()
  find_package(Threads REQUIRED)
  add_program(cpp_example "kv::shared;Threads::Threads" bindings/cpp/example.cpp)
  add_run(cpp_example "^7/gold = 120" cpp_example)
endif()
if(CMAKE_CXX_COMPILER AND has_all_tests)
  add_library(cpp_plugin SHARED "${top}/bindings/cpp/tests/plugin.cpp")
  set_target_properties(cpp_plugin PROPERTIES CXX_VISIBILITY_PRESET hidden)
  target_link_libraries(cpp_plugin kv::shared Threads::Threads)
  file(GLOB sources CONFIGURE_DEPENDS RELATIVE "${top}" "${top}/bindings/cpp/tests/*_test.cpp")
  add_program(cpp_tests "kv::shared;kv_needs;cpp_plugin" bindings/cpp/tests/main.cpp ${sources})
  set_target_properties(cpp_tests PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0) # the headers take most of the time
  add_run(cpp " passed" cpp_tests)
  if(MINGW)
    target_compile_options(cpp_tests PRIVATE -Wa,-mbig-obj)
  endif()
endif()

if(has_all_tests)
  include(internal.cmake)
endif()

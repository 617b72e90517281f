# Builds libkv on any system, without a shell.
#
# As the top project, it builds the static and the shared library, the simulator, the tools and the tests, and installs.
# As a part of another project, by add_subdirectory() or FetchContent, it only defines the targets that find_package(kv)
# defines. kv::kv is then the static library.
cmake_minimum_required(VERSION 4.4)

file(STRINGS include/kv.h kv_version REGEX "^#define KV_VERSION_(MAJOR|MINOR|PATCH) ")
list(TRANSFORM kv_version REPLACE "^[^0-9]+([0-9]+).*" "\\1")
list(JOIN kv_version . kv_version)
project(kv VERSION "${kv_version}" LANGUAGES C)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS include/kv.h)

option(KV_CLUSTER "Build the cluster and the transports; without them, libkv is for one store" ON)
option(KV_TCP "Build the TCP transport, which needs libuv" ON)
option(KV_TLS "Build the encryption of the TCP transport, which needs OpenSSL" ON)
if(NOT DEFINED KV_ENCRYPTION)
  set(KV_ENCRYPTION AUTO CACHE STRING "Build encryption at rest, which needs OpenSSL: ON, OFF, or AUTO if TLS is built")
endif()

if(PROJECT_IS_TOP_LEVEL)
  if(PROJECT_SOURCE_DIR PATH_EQUAL PROJECT_BINARY_DIR)
    message(FATAL_ERROR "A build among the sources would overwrite the Makefile. "
                        "Remove CMakeCache.txt and CMakeFiles, and run: cmake -B build/cmake")
  endif()
  if(DEFINED CACHE{CMAKE_BUILD_TYPE} AND NOT CMAKE_BUILD_TYPE)
    set_property(CACHE CMAKE_BUILD_TYPE PROPERTY VALUE Release)
  endif()
  option(BUILD_TESTING "Build the tests for ctest" ON)
  set(KV_WARNINGS "" CACHE STRING "Further compiler options for all C sources except those of the tests")
  separate_arguments(kv_warnings NATIVE_COMMAND "${KV_WARNINGS}")
  add_compile_options(${kv_warnings})
  # Windows finds a DLL beside the program.
  set(CMAKE_RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/bin")
endif()
if(WIN32)
  set(kv_system windows)
else()
  set(kv_system posix)
endif()

# ---- the compiler ----

set(CMAKE_C_STANDARD 23)
try_compile(kv_compiler_fits SOURCE_FROM_CONTENT compiler.c
            "#include \"${PROJECT_SOURCE_DIR}/lib/system/base/compiler.h\"\nint main(void) {}\n" NO_CACHE)
if(NOT kv_compiler_fits OR MSVC)
  message(FATAL_ERROR "libkv needs GCC 16 or clang 19, or newer, but not clang-cl. ${CMAKE_C_COMPILER} is "
    "${CMAKE_C_COMPILER_ID} ${CMAKE_C_COMPILER_VERSION}. Choose another one by: cmake --fresh -DCMAKE_C_COMPILER=...")
endif()

# ---- dependencies ----

include(build-aux/cmake/kvDependencies.cmake)
add_library(kv_needs INTERFACE)

set(kv_dependencies zstd xxhash)
if(KV_CLUSTER AND KV_TCP)
  list(APPEND kv_dependencies uv)
else()
  target_compile_definitions(kv_needs INTERFACE KV_WITHOUT_TCP)
endif()
if(KV_CLUSTER AND KV_TCP AND KV_TLS)
  list(APPEND kv_dependencies ssl crypto)
else()
  target_compile_definitions(kv_needs INTERFACE KV_WITHOUT_TLS)
endif()
string(TOUPPER "${KV_ENCRYPTION}" kv_encryption)
if(kv_encryption AND ("crypto" IN_LIST kv_dependencies OR NOT kv_encryption STREQUAL "AUTO"))
  list(APPEND kv_dependencies crypto)
  list(REMOVE_DUPLICATES kv_dependencies)
  target_compile_definitions(kv_needs INTERFACE KV_WITH_ENCRYPTION)
endif()

kv_find_dependencies(kv_missing ${kv_dependencies})
if(kv_missing)
  message(FATAL_ERROR "libkv needs these libraries with their headers: ${kv_missing}\n"
    "  Debian, Ubuntu: make -C ${PROJECT_SOURCE_DIR} deps\n"
    "  Homebrew:       brew install zstd xxhash libuv openssl@3\n"
    "  MSYS2:          pacboy -S zstd:p xxhash:p libuv:p openssl:p\n"
    "OpenSSL must be version 3 or newer. CMAKE_PREFIX_PATH names other directories.")
endif()
list(TRANSFORM kv_dependencies PREPEND kv::lib OUTPUT_VARIABLE kv_dependency_targets)

if(WIN32)
  # The libraries after the first three are for a static libuv and a static OpenSSL.
  set(kv_system_libraries advapi32 bcrypt ws2_32 crypt32 dbghelp iphlpapi ole32 psapi userenv)
else()
  find_package(Threads REQUIRED)
  set(kv_system_libraries ${CMAKE_THREAD_LIBS_INIT} ${CMAKE_DL_LIBS})
endif()
target_link_libraries(kv_needs INTERFACE ${kv_dependency_targets} ${kv_system_libraries})

# ---- sources, by the rules of build-aux/sources ----

file(GLOB_RECURSE kv_sim_sources CONFIGURE_DEPENDS RELATIVE "${PROJECT_SOURCE_DIR}" lib/sim/*.c)
file(GLOB_RECURSE kv_sources CONFIGURE_DEPENDS RELATIVE "${PROJECT_SOURCE_DIR}" lib/*.c transport/*.c)
list(REMOVE_ITEM kv_sources ${kv_sim_sources})
if(WIN32)
  list(FILTER kv_sources EXCLUDE REGEX /posix/)
else()
  list(FILTER kv_sources EXCLUDE REGEX /windows/)
endif()
if(KV_CLUSTER)
  list(FILTER kv_sources EXCLUDE REGEX "^lib/api/no_cluster/")
else()
  list(FILTER kv_sources EXCLUDE REGEX "^(transport/|lib/cluster/|lib/api/placed/|lib/api/serial/|lib/api/client/)")
endif()

# ---- libraries ----

set(kv_public_path "$<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>"
                   "$<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/bindings/cpp>")

# The Makefile explains these options, as LIBC_CALLS.
if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND NOT WIN32)
  include(CheckCCompilerFlag)
  check_c_compiler_flag("-mstringop-strategy=libcall -fno-plt" KV_HAS_LIBC_CALLS)
endif()

function(kv_static_library target)
  set(sources ${ARGN})
  add_library(${target} STATIC ${sources})
  set_target_properties(${target} PROPERTIES C_EXTENSIONS OFF C_VISIBILITY_PRESET hidden
                        POSITION_INDEPENDENT_CODE ON UNITY_BUILD OFF)
  target_compile_definitions(${target} PRIVATE _FILE_OFFSET_BITS=64)
  if(KV_HAS_LIBC_CALLS)
    target_compile_options(${target} PRIVATE -mstringop-strategy=libcall -fno-plt)
  endif()
  target_include_directories(${target} PUBLIC ${kv_public_path}
    PRIVATE lib lib/system/base/${kv_system} lib/system/os/${kv_system} transport transport/${kv_system})
  target_link_libraries(${target} PRIVATE kv_needs)
  set_source_files_properties(${sources} PROPERTIES COMPILE_DEFINITIONS _POSIX_C_SOURCE=200809L)
  list(FILTER sources INCLUDE REGEX "^transport/")
  set_source_files_properties(${sources} PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
endfunction()

kv_static_library(kv ${kv_sources})
add_library(kv::kv ALIAS kv)
add_library(kv::static ALIAS kv)

kv_static_library(kvsim ${kv_sim_sources})
add_library(kv::sim ALIAS kvsim)
if(PROJECT_IS_TOP_LEVEL)
  # The installed libkvsim replaces libkv, so it has all objects.
  target_sources(kvsim PRIVATE $<TARGET_OBJECTS:kv>)
  add_dependencies(kvsim kv)
else()
  target_link_libraries(kvsim PUBLIC kv)
  set_target_properties(kvsim PROPERTIES EXCLUDE_FROM_ALL ON)
endif()

if(PROJECT_IS_TOP_LEVEL OR WIN32)
  include(build-aux/cmake/shared.cmake)
endif()
if(PROJECT_IS_TOP_LEVEL)
  if(NOT WIN32)
    include(build-aux/cmake/tools.cmake)
  endif()
  include(build-aux/cmake/install.cmake)
  if(BUILD_TESTING)
    enable_testing()
    add_subdirectory(tests)
  endif()
endif()

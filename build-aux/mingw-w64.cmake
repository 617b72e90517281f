# CMake's toolchain file for 64-bit Windows, by clang with the headers and libraries of mingw-w64. CMAKE_C_COMPILER may
# name a cross-compiler of GCC 16 instead. CMAKE_FIND_ROOT_PATH names the folder that has the include/ and lib/ of the
# dependencies.
set(CMAKE_SYSTEM_NAME Windows)
set(CMAKE_SYSTEM_PROCESSOR AMD64)
if(NOT DEFINED CMAKE_C_COMPILER)
  set(CMAKE_C_COMPILER clang-22)
endif()
set(CMAKE_C_COMPILER_TARGET x86_64-w64-mingw32)
set(CMAKE_FIND_ROOT_PATH_MODE_INCLUDE ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_LIBRARY ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_PACKAGE ONLY)

# Only the tests use C++. kv.hpp needs std::mutex, which Debian 12 has only in the variant with POSIX threads.
find_program(CMAKE_CXX_COMPILER NAMES x86_64-w64-mingw32-g++-posix x86_64-w64-mingw32-g++)
set(CMAKE_CROSSCOMPILING_EMULATOR wine)

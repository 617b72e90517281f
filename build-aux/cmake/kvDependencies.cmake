# Finds the libraries that libkv and its tools need. The installed package uses this file too, for the static libraries.
#
# A library's own imported target is preferred, because it knows the files for Debug and Release, and the libraries that
# they need in turn. KV_<name>_INCLUDE_DIR and KV_<name>_LIBRARY override the search.
cmake_policy(VERSION 4.4)

# Sets the variable to the first of the targets that exists, or to nothing.
function(kv_first_target variable)
  set(${variable} "" PARENT_SCOPE)
  foreach(target IN LISTS ARGN)
    if(TARGET ${target})
      set(${variable} ${target} PARENT_SCOPE)
      return()
    endif()
  endforeach()
endfunction()

# Sets the variable to the first of the targets that the application or the package defines, or to nothing.
function(kv_package_target variable include_dir package)
  kv_first_target(target ${ARGN})
  if(NOT target)
    if(package STREQUAL "OpenSSL")
      find_package(OpenSSL 3 QUIET)
    elseif(include_dir)
      # A package of the system must not displace a library in CMAKE_PREFIX_PATH that has no package.
      cmake_path(GET include_dir PARENT_PATH prefix)
      find_package(${package} CONFIG QUIET PATHS "${prefix}" NO_DEFAULT_PATH NO_CMAKE_FIND_ROOT_PATH)
    else()
      find_package(${package} CONFIG QUIET)
    endif()
    kv_first_target(target ${ARGN})
  endif()
  set(${variable} "${target}" PARENT_SCOPE)
endfunction()

# kv_find_library(NAME HEADER [PACKAGE TARGET...]) defines kv::libNAME if the library exists.
function(kv_find_library name header)
  set(target "")
  find_path(KV_${name}_INCLUDE_DIR ${header})
  # A package would offer its shared library even to a project that searches for archives.
  if(ARGN AND NOT KV_${name}_LIBRARY AND NOT CMAKE_FIND_LIBRARY_SUFFIXES MATCHES "^[.]a")
    kv_package_target(target "${KV_${name}_INCLUDE_DIR}" ${ARGN})
  endif()
  if(target)
    add_library(kv::lib${name} INTERFACE IMPORTED)
    target_link_libraries(kv::lib${name} INTERFACE ${target})
  else()
    find_library(KV_${name}_LIBRARY NAMES ${name} lib${name})
    if(NOT KV_${name}_INCLUDE_DIR OR NOT KV_${name}_LIBRARY)
      return()
    endif()
    add_library(kv::lib${name} UNKNOWN IMPORTED)
    set_target_properties(kv::lib${name} PROPERTIES IMPORTED_LOCATION "${KV_${name}_LIBRARY}"
                          INTERFACE_INCLUDE_DIRECTORIES "${KV_${name}_INCLUDE_DIR}")
  endif()
endfunction()

# Defines kv::libNAME for each of the names. Sets the variable to a text that lists the missing libraries.
function(kv_find_dependencies variable)
  set(zstd zstd.h zstd zstd::libzstd_shared zstd::libzstd zstd::libzstd_static)
  set(xxhash xxhash.h xxHash xxHash::xxhash)
  set(uv uv.h libuv libuv::uv libuv::libuv libuv::uv_a)
  # OpenSSL has this header since version 3.
  set(ssl openssl/provider.h OpenSSL OpenSSL::SSL)
  set(crypto openssl/provider.h OpenSSL OpenSSL::Crypto)
  set(jansson jansson.h jansson jansson::jansson)
  set(csv csv.h)
  set(microhttpd microhttpd.h)

  set(missing "")
  foreach(name IN LISTS ARGN)
    if(NOT TARGET kv::lib${name})
      kv_find_library(${name} ${${name}})
    endif()
    if(NOT TARGET kv::lib${name})
      list(APPEND missing lib${name})
    endif()
  endforeach()
  list(JOIN missing ", " ${variable})
  return(PROPAGATE ${variable})
endfunction()

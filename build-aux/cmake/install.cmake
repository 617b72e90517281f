# Installs the headers, libraries, tools and manual, and the files for CMake and pkg-config. These files have relative
# paths, so `cmake --install --prefix` may name any directory.

include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

# ---- libraries and tools ----

file(RELATIVE_PATH kv_bin_to_lib "${CMAKE_INSTALL_FULL_BINDIR}" "${CMAKE_INSTALL_FULL_LIBDIR}")
if(APPLE)
  # With an absolute install name, a program that is linked by -lkv needs no run path.
  file(RELATIVE_PATH kv_libdir "${CMAKE_INSTALL_PREFIX}" "${CMAKE_INSTALL_FULL_LIBDIR}")
  if(NOT DEFINED CMAKE_INSTALL_NAME_DIR)
    set_target_properties(kvshared PROPERTIES INSTALL_NAME_DIR "$<INSTALL_PREFIX>/${kv_libdir}")
  endif()
  set_property(TARGET ${kv_tools} APPEND PROPERTY INSTALL_RPATH "@loader_path/${kv_bin_to_lib}")
else()
  set_property(TARGET ${kv_tools} APPEND PROPERTY INSTALL_RPATH "$ORIGIN/${kv_bin_to_lib}")
endif()
set_target_properties(kvshared ${kv_tools} PROPERTIES INSTALL_RPATH_USE_LINK_PATH ON)

set_target_properties(kvshared PROPERTIES EXPORT_NAME kv)
set_target_properties(kv PROPERTIES EXPORT_NAME static)
set_target_properties(kvsim PROPERTIES EXPORT_NAME sim)
set_target_properties(kv_needs PROPERTIES EXPORT_NAME needs)
install(TARGETS kvshared kv kvsim kv_needs EXPORT kvTargets INCLUDES DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}")
install(FILES include/kv.h include/kv_sim.h bindings/cpp/kv.hpp TYPE INCLUDE)
install(DIRECTORY bindings/cpp/libkv TYPE INCLUDE FILES_MATCHING PATTERN *.hpp)
install(TARGETS ${kv_tools})
if(TARGET kvctl)
  install(FILES tools/kvctl/kvctl.bash RENAME kvctl
          DESTINATION "${CMAKE_INSTALL_DATADIR}/bash-completion/completions")
endif()

# ---- the package for CMake ----

configure_file(build-aux/cmake/kvConfig.cmake.in package/kvConfig.cmake @ONLY)
write_basic_package_version_file(package/kvConfigVersion.cmake COMPATIBILITY AnyNewerVersion)
install(EXPORT kvTargets NAMESPACE kv:: DESTINATION "${CMAKE_INSTALL_LIBDIR}/cmake/kv")
install(DIRECTORY "${PROJECT_BINARY_DIR}/package/" DESTINATION "${CMAKE_INSTALL_LIBDIR}/cmake/kv")
install(FILES build-aux/cmake/kvDependencies.cmake DESTINATION "${CMAKE_INSTALL_LIBDIR}/cmake/kv")

# ---- pkg-config ----

# Sets the variable to the options that link the dependencies. The files require no other package, so a program that
# uses the shared library needs no development files of the dependencies.
function(kv_link_options variable)
  foreach(name IN LISTS kv_dependencies)
    get_filename_component(directory "${KV_${name}_INCLUDE_DIR}/../lib" ABSOLUTE)
    if(KV_${name}_INCLUDE_DIR AND NOT directory IN_LIST CMAKE_C_IMPLICIT_LINK_DIRECTORIES)
      string(REPLACE " " "\\ " directory "${directory}")
      list(APPEND options "-L${directory}")
    endif()
  endforeach()
  list(APPEND options ${kv_dependencies} ${kv_system_libraries})
  list(TRANSFORM options PREPEND -l REGEX "^[^-]")
  list(REMOVE_DUPLICATES options)
  list(JOIN options " " ${variable})
  return(PROPAGATE ${variable})
endfunction()

function(kv_install_pc name description libs private_libs)
  file(RELATIVE_PATH prefix "${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig" "${CMAKE_INSTALL_PREFIX}")
  string(REGEX REPLACE "/$" "" prefix "\${pcfiledir}/${prefix}")
  file(RELATIVE_PATH libdir "${CMAKE_INSTALL_PREFIX}" "${CMAKE_INSTALL_FULL_LIBDIR}")
  file(RELATIVE_PATH includedir "${CMAKE_INSTALL_PREFIX}" "${CMAKE_INSTALL_FULL_INCLUDEDIR}")
  configure_file(build-aux/cmake/kv.pc.in ${name}.pc @ONLY NEWLINE_STYLE LF)
  install(FILES "${PROJECT_BINARY_DIR}/${name}.pc" DESTINATION "${CMAKE_INSTALL_LIBDIR}/pkgconfig")
endfunction()

kv_link_options(kv_libs)
kv_install_pc(kvsim "libkv with its simulator, for tests; replaces kv" "-lkvsim ${kv_libs}" "")
# Debian calls the archive of libuv libuv_a.
find_library(KV_uv_ARCHIVE uv_a)
if(KV_uv_ARCHIVE)
  string(REPLACE " -luv" " -luv_a" kv_libs "${kv_libs}")
endif()
kv_install_pc(kv "Embeddable key-value store, for one machine or for a cluster" -lkv "${kv_libs}")

# ---- the manual ----

# Installs a page in mdoc, and a reference to it for each other name in its section NAME.
function(kv_install_page page)
  cmake_path(GET page STEM title)
  string(REGEX MATCH ".$" section "${page}")
  file(READ "${page}" text)
  string(REGEX MATCH "[.]Sh NAME(\r?\n[.]Nm [^\n]+)+" text "${text}")
  string(REGEX MATCHALL "kv[-a-z0-9_]*" names "${text}")
  list(REMOVE_ITEM names ${title})
  foreach(name IN LISTS names)
    file(WRITE "${PROJECT_BINARY_DIR}/man/${name}.${section}" ".so man${section}/${title}.${section}\n")
    list(APPEND page "${PROJECT_BINARY_DIR}/man/${name}.${section}")
  endforeach()
  install(FILES ${page} DESTINATION "${CMAKE_INSTALL_MANDIR}/man${section}")
endfunction()

# The guides stay in Markdown, because their conversion needs a shell.
install(DIRECTORY man/ TYPE DOC FILES_MATCHING PATTERN *.md)
install(FILES LICENSE TYPE DOC)
if(NOT WIN32)
  file(GLOB kv_pages CONFIGURE_DEPENDS man/*.[13])
  foreach(page IN LISTS kv_pages)
    kv_install_page("${page}")
  endforeach()
endif()

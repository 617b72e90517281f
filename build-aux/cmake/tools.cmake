# kv-dump, kv-salvage and kvctl, for POSIX systems. kv_tools lists those that are built.

add_library(kv_tool_parts OBJECT tools/tools.c)
target_compile_definitions(kv_tool_parts PUBLIC _GNU_SOURCE _FILE_OFFSET_BITS=64)
target_link_libraries(kv_tool_parts PUBLIC kv::shared Threads::Threads)

macro(kv_tool name)
  add_executable(${name} ${ARGN})
  target_link_libraries(${name} PRIVATE kv_tool_parts)
  list(APPEND kv_tools ${name})
endmacro()

kv_tool(kv-dump tools/dump.c)
kv_tool(kv-salvage tools/salvage.c)

find_package(Iconv QUIET)
kv_find_dependencies(kv_missing jansson csv)
if(kv_missing OR NOT Iconv_FOUND)
  message(NOTICE "kvctl is not built: it needs jansson, libcsv and iconv")
  return()
endif()

# kvctl executes kvctl-dashboard, so that its other commands do not load the HTTP server.
file(GLOB_RECURSE kvctl_sources CONFIGURE_DEPENDS tools/kvctl/*.c)
list(FILTER kvctl_sources EXCLUDE REGEX "/dashboard(_http|_exec)?[.]c$")
add_library(kvctl_parts OBJECT ${kvctl_sources})
target_link_libraries(kvctl_parts PUBLIC kv_tool_parts kv::libjansson kv::libcsv Iconv::Iconv)
if(Iconv_IS_BUILT_IN)
  # On FreeBSD, the header of GNU libiconv may lie beside that of jansson. It must not rename the calls.
  target_compile_definitions(kvctl_parts PRIVATE LIBICONV_PLUG)
endif()
kv_tool(kvctl tools/kvctl/dashboard/dashboard_exec.c)
target_link_libraries(kvctl PRIVATE kvctl_parts)

kv_find_dependencies(kv_missing microhttpd)
if(kv_missing)
  message(NOTICE "kvctl has no dashboard: that needs libmicrohttpd")
else()
  kv_tool(kvctl-dashboard tools/kvctl/dashboard/dashboard.c tools/kvctl/dashboard/dashboard_http.c)
  target_link_libraries(kvctl-dashboard PRIVATE kvctl_parts kv::libmicrohttpd)
  add_dependencies(kvctl kvctl-dashboard)
endif()

# Defines millrace::millrace, the shared library, and millrace::static.
if(TARGET millrace::millrace)
  return()
endif()
# Resolves links first, because /lib may lead to /usr/lib.
get_filename_component(_millrace_prefix "${CMAKE_CURRENT_LIST_DIR}" REALPATH)
get_filename_component(_millrace_prefix "${_millrace_prefix}/../../.." ABSOLUTE)

add_library(millrace::millrace SHARED IMPORTED)
set_target_properties(millrace::millrace PROPERTIES
  IMPORTED_LOCATION "${_millrace_prefix}/lib/libmillrace.so.0"
  IMPORTED_SONAME libmillrace.so.0
  INTERFACE_INCLUDE_DIRECTORIES "${_millrace_prefix}/include")

add_library(millrace::static STATIC IMPORTED)
set_target_properties(millrace::static PROPERTIES
  IMPORTED_LOCATION "${_millrace_prefix}/lib/libmillrace.a"
  INTERFACE_INCLUDE_DIRECTORIES "${_millrace_prefix}/include"
  INTERFACE_LINK_LIBRARIES "pthread;dl;m")
unset(_millrace_prefix)

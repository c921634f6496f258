# Builds and installs cache_server, cachectl and the C++ clients. It only calls Go and the C++ compiler: the Go library does not
# need it, and "make dist" builds the packages.
#
#   mkdir build && cd build && cmake .. && make && sudo make install
cmake_minimum_required(VERSION 3.16)

if(CMAKE_CURRENT_SOURCE_DIR STREQUAL CMAKE_CURRENT_BINARY_DIR)
  message(FATAL_ERROR "This would overwrite the Makefile. Remove CMakeCache.txt and CMakeFiles, and run:\n  mkdir build && cd build && cmake ..")
endif()

file(STRINGS internal/base/version.go version_line REGEX "ModuleVersion = ")
string(REGEX MATCH "[0-9]+\\.[0-9]+\\.[0-9]+" version "${version_line}")
project(DistributedCache VERSION ${version} LANGUAGES NONE)

option(CACHE_CPP_CLIENTS "Build the C++ clients" ON)
include(examples/cpp/cmake/Requirements.cmake) # sets GO, or stops with the commands that install what is missing

# The programs depend on files, so that "sudo make install" finds them up to date and does not run Go as root.
file(GLOB go_sources CONFIGURE_DEPENDS *.go go.mod go.sum)
foreach(directory cluster examples internal metrics replication security shard storage)
  file(GLOB_RECURSE files CONFIGURE_DEPENDS ${directory}/*.go ${directory}/*.html ${directory}/*.css ${directory}/*.js ${directory}/*.yaml)
  list(APPEND go_sources ${files})
endforeach()
list(FILTER go_sources EXCLUDE REGEX "_test\\.go$")

function(cache_add_program name package)
  set(program ${PROJECT_BINARY_DIR}/${name})
  add_custom_command(OUTPUT ${program}
    COMMAND ${CMAKE_COMMAND} -E env CGO_ENABLED=0 ${GO} build -trimpath -o ${program} ${package}
    COMMAND ${CMAKE_COMMAND} -E touch ${program}
    DEPENDS ${go_sources}
    WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}
    COMMENT "Building ${name} with Go"
    VERBATIM)
  add_custom_target(build_${name} ALL DEPENDS ${program})
  install(PROGRAMS ${program} DESTINATION bin)
endfunction()

cache_add_program(cache_server ./examples/server)
cache_add_program(cachectl ./examples/cachectl)

if(NOT EXISTS ${PROJECT_BINARY_DIR}/config.yaml) # which the user may have edited
  configure_file(examples/deploy/standalone.yaml config.yaml COPYONLY)
endif()

if(CACHE_CPP_CLIENTS)
  set(CACHE_INSTALL_CLIENTS ON)
  add_subdirectory(examples/cpp)
endif()

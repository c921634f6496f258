cmake_minimum_required(VERSION 3.16)
project(cache_client LANGUAGES CXX)

# Each client is built if its libraries are installed.
find_package(CURL QUIET)
find_package(nlohmann_json 3.7 QUIET)
find_package(PkgConfig QUIET)
if(PKG_CONFIG_FOUND)
  pkg_check_modules(HIREDIS QUIET IMPORTED_TARGET hiredis)
endif()

function(cache_add_client name)
  add_library(${name} ${ARGN})
  target_compile_features(${name} PUBLIC cxx_std_17)
  target_compile_options(${name} PRIVATE -Wall -Wextra)
  target_include_directories(${name} PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
endfunction()

if(CURL_FOUND AND nlohmann_json_FOUND)
  find_package(Threads REQUIRED)
  cache_add_client(cache_service cache/network/cache_service.cpp cache/network/connection.cpp cache/network/encoding.cpp)
  target_link_libraries(cache_service PRIVATE CURL::libcurl nlohmann_json::nlohmann_json Threads::Threads)

  add_executable(service_example service_example.cpp)
  target_link_libraries(service_example PRIVATE cache_service)
else()
  message(STATUS "Skipping cache_service: it needs libcurl4-openssl-dev and nlohmann-json3-dev")
endif()

if(HIREDIS_FOUND)
  cache_add_client(cache_client cache_client.cpp)
  target_link_libraries(cache_client PRIVATE PkgConfig::HIREDIS)

  add_executable(example example.cpp)
  target_link_libraries(example PRIVATE cache_client)

  add_executable(failover failover.cpp)
  target_link_libraries(failover PRIVATE cache_client)
else()
  message(STATUS "Skipping cache_client: it needs pkg-config and libhiredis-dev")
endif()

if(NOT TARGET cache_service AND NOT TARGET cache_client)
  message(FATAL_ERROR "Install the libraries of at least one client")
endif()

cmake_minimum_required(VERSION 3.16)
project(checks LANGUAGES CXX)

add_subdirectory(../../../../../examples/cpp client)
add_executable(checks checks.cpp)
target_link_libraries(checks PRIVATE cache_service)

cmake_minimum_required(VERSION 3.16)
project(first_program LANGUAGES CXX)

find_package(DistributedCache REQUIRED)
add_executable(first_program first_program.cpp)
target_link_libraries(first_program PRIVATE DistributedCache::cache_service)

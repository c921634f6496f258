# A standalone server for this machine only. The CMake build copies this file to config.yaml.
# Relative paths are resolved from the directory of this file. See docs/reference/configuration.md for all keys.
server:
  listen_address: 127.0.0.1
  listen_port: 8080
  data_directory: ./data
monitoring:
  metrics_port: 9090

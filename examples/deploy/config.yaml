# Server configuration for systemd. See README.md for installation, and docs/reference/configuration.md for all keys.
# Relative paths are resolved from the directory of this file.
server:
  listen_address: 0.0.0.0
  tls_cert: "certs/@NODE@.pem"
  tls_key: "certs/@NODE@.key"
  tls_aead_only: true
cluster:
  node_id: "@NODE@"
  advertise: "@NODE@"
  seed_nodes: ["node1:8080", "node2:8080", "node3:8080"]
  expect: 3
  tls_cert: "certs/@NODE@.pem"
  tls_key: "certs/@NODE@.key"
  tls_ca: certs/ca.pem
# Uncomment to serve Redis clients, see docs/redis.md.
# redis:
#   port: 6379
#   sentinel_port: 26379
security:
  enable_authentication: true
  key_file: master.key # keep it off the data disk
  audit_directory: /var/lib/cache/audit
# A write that is retried with the same request ID within this time is applied once.
requests:
  retention_hours: 24
# Continuous backup is configured in archive.env, together with its credentials.
backup:
  every_hours: 24
  roles: true

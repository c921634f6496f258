# A standalone cache_server that only this machine can reach. For a cluster with TLS, start from
# /usr/share/cache_server/cluster.yaml instead.
# To validate a change, run: cache_server --config /etc/cache/config.yaml --check
server:
  listen_address: 127.0.0.1
  listen_port: 8080
  data_directory: /var/lib/cache/data # the service can write only below /var/lib/cache
security:
  enable_authentication: true # the administrator token is in /var/lib/cache/data/admin.token
  audit_directory: /var/lib/cache/audit
  # To encrypt the data, put 32 random bytes in this file, make the user cache its only reader, and keep a copy elsewhere.
  # key_file: /etc/cache/master.key
# A write that is retried with the same request ID within this time is applied once.
requests:
  retention_hours: 24
backup:
  root: /var/lib/cache/backups

# Objects are named after the release. The comments assume a release named cache.

image:
  repository: cache_server
  # The default is the version of a packaged chart.
  tag: ""
  # Such as sha256:0123... It takes precedence over the tag.
  digest: ""
  # Such as [{name: registry-login}].
  pullSecrets: []

# The number of pods if zones is empty. Drain the last pod before you lower it.
replicas: 3
# Pods that you have drained, such as [cache-3, cache-4]. Helm refuses to remove several other pods at once.
drained: []

# Each pod needs its own machine, so that no machine holds a quorum. Allow sharing only for a trial.
allowSharedMachines: false

# One StatefulSet for each zone, such as [{name: eu-west-1a, replicas: 1}, ...]. A name is a value of the node label zoneLabel.
# Choose between replicas and zones at installation, because the names of the pods and volumes differ.
zones: []
zoneLabel: topology.kubernetes.io/zone
# The zones that should hold the leaders, best first. This applies only while the cluster has no leader zones.
# Change them later with cachectl settings --leader-zones.
leaderZones: []

# The volumes of each pod. Kubernetes does not let an upgrade change these.
storage:
  size: 20Gi
  # The audit log has its own volume, so that it cannot fill the data volume. If this is empty, they share one.
  auditSize: 20Gi
  className: ""

resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}
# Such as 1600MiB. The default is 80% of the memory limit.
goMemoryLimit: ""

tls:
  # Has ca.pem, and POD.pem and POD.key for each pod. The default is cache-certs. Unused with cert-manager.
  secret: ""
  # Also serves the metrics port over TLS.
  metrics: false
  # The lowest version on the API, metrics and Redis ports: "1.2" or "1.3".
  minVersion: "1.2"
  # Refuses the CBC cipher suites of TLS 1.2, which only very old clients need.
  aeadOnly: true

certManager:
  enabled: false
  # Such as {name: cache-nodes, kind: Issuer}. It must provide ca.crt, and sign nothing but this cluster's nodes.
  # By default, the chart creates a private CA.
  issuerRef: {}
  clusterDomain: cluster.local
  # Further names by which clients reach the servers.
  extraNames: []

masterKey:
  # The default is cache-key.
  secret: ""
  # The entries of that secret: the current key, and then older ones. With command, list only older ones.
  files: [master.key]
  # A program that prints the key, as for --key-command. Add it to the image, or mount it with extraVolumes.
  command: ""

# The contents of the --identities file, which maps client certificates and OIDC tokens to roles.
identities: {}

audit:
  enabled: true
  # Closed files are deleted after this time. "0" keeps them until the volume is full.
  retain: 365d
  reads: false
  # Rejects requests while the log cannot be written.
  strict: false

# A write that is retried with the same request ID within the retention is applied once.
requestIDs:
  retention: 24h
  perShard: 0 # no limit

# Continuous backup. It is off unless url or the secret specifies an archive.
archive:
  # Such as s3://bank/prod.
  url: ""
  endpoint: ""
  # Lineages in the archive that a new, empty cluster may start beside. With any other, its pods refuse to start.
  startBeside: []
  # Environment variables with the credentials. The default is cache-archive, if that exists.
  secret: ""
  # Private CAs to trust in addition to the public ones. The default is cache-s3-ca, if that exists.
  caSecret: ""

# Scheduled full backups. They are off without a claim.
backups:
  # An existing ReadWriteMany claim.
  claim: ""
  every: 24h
  keep: 7

# These apply while the cluster is a standby. Set them on both sites.
standby:
  # The archive of the other site. The default is this cluster's own archive.
  source: ""
  endpoint: ""
  reads: false
  # Such as 1h.
  delay: ""

redis:
  # Serves Redis clients on port 6379, and Sentinel clients on port 26379.
  enabled: false

# Runs no pods, and keeps their volumes.
stopped: false

# One of restore, recover and standby replaces the regular pods with the pod cache-first, which fills a new volume.
bootstrap:
  # An archive URL, or a backup such as /backups/monday.
  restore: ""
  # The pod whose volume survived a quorum loss.
  recover: ""
  # Creates a standby from standby.source.
  standby: false
  # The pod that gets the new volume. The default is the first one.
  pod: ""
  # Such as [--restore-to=2027-01-01T12:00:00Z].
  args: []
  # Renders the new claim instead of having the StatefulSet create it. A prune would delete it later, so use this only with
  # kubectl create, or with Helm on Kubernetes before 1.27.
  renderClaim: false

serviceAccount:
  # An existing account, for example one with an IAM role.
  name: ""
  # The server needs the token only to verify OIDC tokens of Kubernetes.
  mountToken: false

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Without this, every pod start makes all files on its volumes group-accessible.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations:
  prometheus.io/scrape: "true"
  prometheus.io/port: "9090"
podLabels: {}
nodeSelector: {}
tolerations: []
# Added to the rule of one pod per machine.
affinity: {}
priorityClassName: ""

# Further flags of cache_server, such as [--block-cache-mb=512].
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# Such as a log collector that mounts the volume named audit.
extraContainers: []

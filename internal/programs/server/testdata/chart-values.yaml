# Turns on the optional parts of the chart.
image: {repository: registry.example.com/cache_server, tag: "1.0", pullSecrets: [{name: login}]}
zones: [{name: a, replicas: 2}, {name: b, replicas: 2}, {name: c, replicas: 1}]
leaderZones: [a, b]
storage: {size: 1Ti, className: fast}
tls: {metrics: true}
certManager: {enabled: true, extraNames: ["*.example.com"]}
masterKey: {files: [old.key], command: /tools/unwrap cache}
identities:
  certificates: [{name: corp, ca_file: /tools/ca.pem, bindings: [{match: {cn: payments}, roles: [teller]}]}]
audit: {reads: true, strict: true}
archive: {url: "s3://bank/east", endpoint: "https://127.0.0.1:1", secret: s3, caSecret: s3-ca}
backups: {claim: backups}
standby: {source: "s3://bank/west", endpoint: "https://127.0.0.1:2", reads: true, delay: 1h}
redis: {enabled: true}
serviceAccount: {name: default, mountToken: true}
podLabels: {team: payments, app: ignored}
nodeSelector: {disk: ssd}
tolerations: [{key: database, operator: Exists}]
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack, labelSelector: {matchLabels: {app: other}}}]}}
extraArgs: [--block-cache-mb=512]
extraContainers:
  - name: collector
    image: collector
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    volumeMounts: [{name: audit, mountPath: /audit, readOnly: true}]
extraEnv: [{name: TZ, value: UTC}]
extraVolumes: [{name: tools, emptyDir: {}}]
extraVolumeMounts: [{name: tools, mountPath: /tools}]

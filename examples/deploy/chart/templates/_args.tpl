{{/* A list item for each flag in a dict that is not empty or false. */}}
{{- define "cache.optionalFlags" -}}
{{- range $flag, $value := . }}
{{- if $value }}
- {{ printf "--%s=%v" $flag $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* The flags of every server. Takes {root, pod, zone, auditVolume}. */}}
{{- define "cache.args" -}}
{{- $values := .root.Values -}}
{{- $pod := .pod -}}
{{- $host := printf "%s.%s-peers" $pod .root.Release.Name -}}
- --node-id={{ $pod }}
# Listen on all addresses so that kubectl port-forward works. The advertised name must be in the certificate.
- --listen-address=0.0.0.0
- --advertise={{ $host }}
- --cluster-port=9080
- --data-dir=/data/cache
- --backup-root={{ if $values.backups.claim }}/backups{{ else }}/data/backups{{ end }}
- --log-dir=
- --log-format=json
- --auth
- --tls-ca=/certs/ca.pem
- --tls-cert=/certs/{{ $pod }}.pem
- --tls-key=/certs/{{ $pod }}.key
- --api-tls-cert=/certs/{{ $pod }}.pem
- --api-tls-key=/certs/{{ $pod }}.key
{{- with $values.masterKey.files }}
- --key-file=/key/{{ join ",/key/" . }}
{{- end }}
- --request-id-retention={{ $values.requestIDs.retention }}
{{- with $values.requestIDs.perShard }}
- --request-ids-per-shard={{ int . }}
{{- end }}
{{- with $values.audit }}
{{- if .enabled }}
- --audit-dir={{ if $.auditVolume }}/audit/log{{ else }}/data/audit{{ end }}
- --audit-retain={{ .retain }}
{{- include "cache.optionalFlags" (dict "audit-reads" .reads "audit-strict" .strict) }}
{{- end }}
{{- end }}
{{- if $values.identities }}
- --identities=/identities/identities.yaml
{{- end }}
{{- if $values.redis.enabled }}
- --redis-port=6379
- --redis-sentinel-port=26379
- --redis-advertise={{ $host }}.$(POD_NAMESPACE).svc
{{- end }}
{{- include "cache.optionalFlags" (dict
  "zone" .zone
  "metrics-tls" $values.tls.metrics
  "key-command" $values.masterKey.command
  "archive" $values.archive.url
  "archive-start-beside" (join "," $values.archive.startBeside)
  "s3-endpoint" $values.archive.endpoint
  "standby-source" $values.standby.source
  "standby-s3-endpoint" $values.standby.endpoint
  "standby-reads" $values.standby.reads
  "standby-delay" $values.standby.delay) }}
{{- with $values.extraArgs }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* What the regular pods and the bootstrap pod share. */}}

{{/* Pod settings other than the containers. It ends inside the list of volumes. Takes {root, zone, priorityClass}. */}}
{{- define "cache.podSpec" -}}
{{- $values := .root.Values -}}
{{- $name := .root.Release.Name -}}
terminationGracePeriodSeconds: 60
# A Service named cache would set CACHE_* variables, which the server reads as settings.
enableServiceLinks: false
automountServiceAccountToken: {{ $values.serviceAccount.mountToken }}
{{- $nodes := deepCopy (default dict $values.nodeSelector) }}
{{- with .zone }}{{ $_ := set $nodes $values.zoneLabel . }}{{ end }}
{{- $affinity := deepCopy (default dict $values.affinity) }}
{{- if not $values.allowSharedMachines }}
  {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
  {{- $apart := default dict $affinity.podAntiAffinity }}
  {{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (dict "app" $name)) }}
  {{- $_ := set $affinity "podAntiAffinity" (set $apart $required (append (default list (get $apart $required)) $rule)) }}
{{- end }}
{{- range $field, $value := dict
  "affinity" $affinity
  "imagePullSecrets" $values.image.pullSecrets
  "nodeSelector" $nodes
  "priorityClassName" (.priorityClass | default $values.priorityClassName)
  "securityContext" $values.podSecurityContext
  "serviceAccountName" $values.serviceAccount.name
  "tolerations" $values.tolerations }}
{{- if $value }}
{{ dict $field $value | toYaml }}
{{- end }}
{{- end }}
volumes:
  {{- if $values.certManager.enabled }}
  - name: certs
    projected:
      defaultMode: 0440
      sources:
        {{- range $i, $pod := include "cache.pods" .root | fromJson | keys | sortAlpha }}
        - secret:
            name: {{ $pod }}-tls
            items:
              - {key: tls.crt, path: {{ $pod }}.pem}
              - {key: tls.key, path: {{ $pod }}.key}
              {{- if eq $i 0 }}
              - {key: ca.crt, path: ca.pem}
              {{- end }}
        {{- end }}
  {{- else }}
  - {name: certs, secret: {secretName: {{ $values.tls.secret | default (print $name "-certs") }}, defaultMode: 0440}}
  {{- end }}
  {{- if $values.masterKey.files }}
  - {name: key, secret: {secretName: {{ $values.masterKey.secret | default (print $name "-key") }}, defaultMode: 0440}}
  {{- end }}
  - {name: s3-ca, secret: {secretName: {{ $values.archive.caSecret | default (print $name "-s3-ca") }}, optional: {{ not $values.archive.caSecret }}}}
  {{- with $values.backups.claim }}
  - {name: backups, persistentVolumeClaim: {claimName: {{ . }}}}
  {{- end }}
  {{- if $values.identities }}
  - {name: identities, configMap: {name: {{ $name }}-identities}}
  {{- end }}
  {{- with $values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* Container settings other than arguments and probes. It ends inside the list of mounts. */}}
{{- define "cache.container" -}}
{{- with .Values.image -}}
image: {{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}{{ with .tag | default $.Chart.AppVersion }}:{{ . }}{{ end }}{{ end }}
{{- end }}
command: [/cache_server]
# The credentials of the archive, and optionally its URL.
envFrom: [{secretRef: {name: {{ .Values.archive.secret | default (print .Release.Name "-archive") }}, optional: {{ not .Values.archive.secret }}}}]
env:
  - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
  {{- if not .Values.zones }}
  # Empty unless Kubernetes copies this label from the node to the pod.
  - {name: CACHE_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ .Values.zoneLabel }}']"}}}
  {{- end }}
  {{- with include "cache.goMemoryLimit" . }}
  - {name: GOMEMLIMIT, value: {{ quote . }}}
  {{- end }}
  # Variables and not flags, so that the image can be rolled back to a release without them.
  - {name: CACHE_API_TLS_MIN_VERSION, value: {{ .Values.tls.minVersion | default "1.2" | quote }}}
  - {name: CACHE_API_TLS_AEAD_ONLY, value: {{ dig "aeadOnly" true .Values.tls | quote }}}
  - {name: SSL_CERT_DIR, value: /s3-ca} # in addition to the public CAs of the image
  - {name: CACHECTL_SERVER, value: "https://localhost:8080"}
  - {name: CACHECTL_CA, value: /certs/ca.pem}
  - {name: CACHECTL_TOKEN_FILE, value: /data/cache/admin.token}
  {{- with .Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: certs, mountPath: /certs, readOnly: true}
  {{- if .Values.masterKey.files }}
  - {name: key, mountPath: /key, readOnly: true}
  {{- end }}
  - {name: s3-ca, mountPath: /s3-ca, readOnly: true}
  {{- if .Values.backups.claim }}
  - {name: backups, mountPath: /backups}
  {{- end }}
  {{- if .Values.identities }}
  - {name: identities, mountPath: /identities, readOnly: true}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* The value of GOMEMLIMIT, whose units end with B unlike those of Kubernetes. Empty if there is no limit. */}}
{{- define "cache.goMemoryLimit" -}}
{{- $limit := dig "limits" "memory" "" (default dict .Values.resources) | default "" | toString -}}
{{- if .Values.goMemoryLimit -}}
  {{- regexReplaceAll "i$" .Values.goMemoryLimit "iB" -}}
{{- else if $limit -}}
  {{- $unit := regexFind "[A-Za-z]*$" $limit -}}
  {{- $bytes := get (dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776) $unit -}}
  {{- if not $bytes -}}
    {{- fail (printf "resources.limits.memory is %s; expected a quantity such as 2Gi" $limit) -}}
  {{- end -}}
  {{- divf (mulf (trimSuffix $unit $limit) $bytes 0.8) 1048576 | int64 }}MiB
{{- end -}}
{{- end }}

{{- define "cache.probes" -}}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.metrics -}}
# Probe the metrics port, which clients cannot saturate. A pod that is waiting for its peers counts as alive.
livenessProbe: {httpGet: {path: /healthz, port: 9090, scheme: {{ $scheme }}}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
# Any cluster may be demoted to a standby. Its pods must stay ready, or rollouts and node drains would stall.
readinessProbe: {httpGet: {path: "/readyz?standby=ok", port: 9090, scheme: {{ $scheme }}}, periodSeconds: 5, timeoutSeconds: 2}
{{- end }}

{{/* Takes {size, className}. */}}
{{- define "cache.claimSpec" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size }}}}
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

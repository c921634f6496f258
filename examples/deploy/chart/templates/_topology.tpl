{{/* The StatefulSets, as a JSON list of {name, zone, replicas}. */}}
{{- define "cache.sets" -}}
{{- $sets := list -}}
{{- range .Values.zones -}}
  {{- $sets = append $sets (dict "name" (printf "%s-%s" $.Release.Name .name) "zone" .name "replicas" .replicas) -}}
{{- else -}}
  {{- $sets = list (dict "name" .Release.Name "zone" "" "replicas" .Values.replicas) -}}
{{- end -}}
{{- toJson $sets -}}
{{- end }}

{{/* The zone of each pod by its name, as a JSON object. */}}
{{- define "cache.pods" -}}
{{- $pods := dict -}}
{{- range $set := include "cache.sets" . | fromJsonArray -}}
  {{- range until (int $set.replicas) -}}
    {{- $_ := set $pods (printf "%s-%d" $set.name .) $set.zone -}}
  {{- end -}}
{{- end -}}
{{- toJson $pods -}}
{{- end }}

{{/*
The pods that are seeds, as a JSON list: all of them, up to the server's limit. Empty pods bootstrap a cluster only if no
seed has data, so the loss of some volumes never creates a second cluster.
*/}}
{{- define "cache.seeds" -}}
{{- include "cache.pods" . | fromJson | keys | sortAlpha | chunk 32 | first | toJson -}}
{{- end }}

{{/* Not empty if the bootstrap pod runs instead of the regular ones. */}}
{{- define "cache.bootstrapping" -}}
{{- with .Values.bootstrap }}{{ if or .restore .recover .standby }}true{{ end }}{{ end -}}
{{- end }}

{{/* Refuses what values.schema.json cannot express. */}}
{{- define "cache.validate" -}}
{{- if lt (include "cache.pods" . | fromJson | len) 3 -}}
  {{- fail "zones must have at least 3 replicas in total" -}}
{{- end -}}
{{- $names := list -}}
{{- $zones := list -}}
{{- range include "cache.sets" . | fromJsonArray -}}
  {{- if has .name $names -}}
    {{- fail (printf "zone %s is listed twice" .zone) -}}
  {{- end -}}
  {{- if gt (len .name) 52 -}}
    {{- fail (printf "the StatefulSet name %s exceeds 52 characters; choose a shorter release name" .name) -}}
  {{- end -}}
  {{- $names = append $names .name -}}
  {{- if .replicas }}{{ $zones = append $zones .zone }}{{ end -}}
{{- end -}}
{{- range .Values.leaderZones -}}
  {{- if not (has . $zones) -}}
    {{- fail (printf "leaderZones lists %s, which has no replicas in zones" .) -}}
  {{- end -}}
{{- end -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
  {{- if and (eq (default "" .spec.serviceName) (printf "%s-peers" $.Release.Name)) .spec.replicas (not (has .metadata.name $names)) -}}
    {{- fail (printf "these zones would delete the StatefulSet %s, which has pods; drain them and scale it to 0 first" .metadata.name) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- with .Values.identities -}}
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $.Release.Name }}-identities, labels: {app: {{ $.Release.Name }}}}
data:
  identities.yaml: |
    {{- toYaml . | nindent 4 }}
{{- end }}

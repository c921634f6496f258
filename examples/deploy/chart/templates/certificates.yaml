{{- if .Values.certManager.enabled -}}
{{- $name := .Release.Name -}}
{{- $issuer := .Values.certManager.issuerRef -}}
{{- if not $issuer -}}
{{- $issuer = dict "name" (print $name "-ca") "kind" "Issuer" -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: {{ $name }}-self-signed, labels: {app: {{ $name }}}}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: {{ $name }}-ca, labels: {app: {{ $name }}}}
spec:
  isCA: true
  commonName: {{ $name }} CA
  secretName: {{ $name }}-ca
  duration: 87600h
  # With a new key, a renewed CA would reject the certificates that are in use.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed, kind: Issuer}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: {{ $name }}-ca, labels: {app: {{ $name }}}}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- range $pod, $_ := include "cache.pods" . | fromJson }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: {{ $pod }}, labels: {app: {{ $name }}}}
spec:
  secretName: {{ $pod }}-tls
  commonName: {{ $pod }}
  uris: ["spiffe://default/node/{{ $pod }}"]
  dnsNames:
    - localhost
    {{- range list $name (printf "%s.%s-peers" $pod $name) }}
    - {{ . }}
    - {{ . }}.{{ $.Release.Namespace }}
    - {{ . }}.{{ $.Release.Namespace }}.svc
    - {{ . }}.{{ $.Release.Namespace }}.svc.{{ $.Values.certManager.clusterDomain }}
    {{- end }}
    {{- range $.Values.certManager.extraNames }}
    - {{ quote . }}
    {{- end }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef:
    {{- toYaml $issuer | nindent 4 }}
{{- end }}
{{- end }}

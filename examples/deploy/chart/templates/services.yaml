{{- $name := .Release.Name -}}
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}-peers, labels: {app: {{ $name }}}}
spec:
  clusterIP: None
  # The servers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: api, port: 8080}
    - {name: cluster, port: 9080}
    - {name: metrics, port: 9090}
    - {name: redis, port: 6379}
    - {name: sentinel, port: 26379}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}, labels: {app: {{ $name }}}}
spec:
  selector: {app: {{ $name }}}
  ports: [{name: api, port: 8080}, {name: redis, port: 6379}]

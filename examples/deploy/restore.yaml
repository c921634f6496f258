# Generated from the chart by make manifests. See README.md for the secrets and procedures.
# Restores @SOURCE@ into a new volume for cache-0.
---
# Source: cache-server/templates/bootstrap.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-cache-0
  labels: {app: cache}
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false"} # the StatefulSet takes it over
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 20Gi}}
---
# Source: cache-server/templates/bootstrap.yaml
apiVersion: v1
kind: Pod
metadata:
  name: cache-first
  annotations:
    prometheus.io/port: "9090"
    prometheus.io/scrape: "true"
spec:
  restartPolicy: Never
  containers:
    - name: server
      image: cache_server
      command: [/cache_server]
      # The credentials of the archive, and optionally its URL.
      envFrom: [{secretRef: {name: cache-archive, optional: true}}]
      env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        # Empty unless Kubernetes copies this label from the node to the pod.
        - {name: CACHE_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
        - {name: GOMEMLIMIT, value: "1638MiB"}
        # Variables and not flags, so that the image can be rolled back to a release without them.
        - {name: CACHE_API_TLS_MIN_VERSION, value: "1.2"}
        - {name: CACHE_API_TLS_AEAD_ONLY, value: "true"}
        - {name: SSL_CERT_DIR, value: /s3-ca} # in addition to the public CAs of the image
        - {name: CACHECTL_SERVER, value: "https://localhost:8080"}
        - {name: CACHECTL_CA, value: /certs/ca.pem}
        - {name: CACHECTL_TOKEN_FILE, value: /data/cache/admin.token}
      resources:
        limits:
          memory: 2Gi
        requests:
          cpu: "1"
          memory: 2Gi
      securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: certs, mountPath: /certs, readOnly: true}
        - {name: key, mountPath: /key, readOnly: true}
        - {name: s3-ca, mountPath: /s3-ca, readOnly: true}
      args:
        - "--restore=@SOURCE@"
        - --restore-roles
        - --node-id=cache-0
        # Listen on all addresses so that kubectl port-forward works. The advertised name must be in the certificate.
        - --listen-address=0.0.0.0
        - --advertise=cache-0.cache-peers
        - --cluster-port=9080
        - --data-dir=/data/cache
        - --backup-root=/data/backups
        - --log-dir=
        - --log-format=json
        - --auth
        - --tls-ca=/certs/ca.pem
        - --tls-cert=/certs/cache-0.pem
        - --tls-key=/certs/cache-0.key
        - --api-tls-cert=/certs/cache-0.pem
        - --api-tls-key=/certs/cache-0.key
        - --key-file=/key/master.key
        - --request-id-retention=24h
        - --audit-dir=/data/audit
        - --audit-retain=365d
      # Probe the metrics port, which clients cannot saturate. A pod that is waiting for its peers counts as alive.
      livenessProbe: {httpGet: {path: /healthz, port: 9090, scheme: HTTP}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
      # Any cluster may be demoted to a standby. Its pods must stay ready, or rollouts and node drains would stall.
      readinessProbe: {httpGet: {path: "/readyz?standby=ok", port: 9090, scheme: HTTP}, periodSeconds: 5, timeoutSeconds: 2}
  terminationGracePeriodSeconds: 60
  # A Service named cache would set CACHE_* variables, which the server reads as settings.
  enableServiceLinks: false
  automountServiceAccountToken: false
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
      - labelSelector:
          matchLabels:
            app: cache
        topologyKey: kubernetes.io/hostname
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  volumes:
    - {name: certs, secret: {secretName: cache-certs, defaultMode: 0440}}
    - {name: key, secret: {secretName: cache-key, defaultMode: 0440}}
    - {name: s3-ca, secret: {secretName: cache-s3-ca, optional: true}}
    - {name: data, persistentVolumeClaim: {claimName: data-cache-0}}

# Restores @SOURCE@, an archive URL or a backup directory, into a new volume for cache-0, and bootstraps a
# cluster on it. See README.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-cache-0, labels: {app: cache}}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 20Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: cache-first}
spec:
  restartPolicy: Never
  enableServiceLinks: false
  securityContext:
    {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: server
      image: cache-server
      command: ["/server"]
      args:
        - --restore=@SOURCE@
        # For an archive, uncomment to choose the moment, or one of several lineages.
        # - --restore-to=2027-01-01T12:00:00Z
        # - --restore-lineage=ID
        - --restore-roles
        - --node-id=cache-0
        - --listen-address=0.0.0.0
        - --advertise=cache-0.cache-peers
        - --cluster-port=9080
        - --data-dir=/data/cache
        - --key-file=/key/master.key
        - --backup-root=/backups
        - --log-dir=
        - --auth
        - --tls-ca=/certs/ca.pem
        - --tls-cert=/certs/cache-0.pem
        - --tls-key=/certs/cache-0.key
        - --api-tls-cert=/certs/cache-0.pem
        - --api-tls-key=/certs/cache-0.key
      envFrom: [{secretRef: {name: cache-archive, optional: true}}]
      env:
        - {name: GOMEMLIMIT, value: 1600MiB}
        - {name: SSL_CERT_DIR, value: /s3-ca}
        - {name: CACHECTL_SERVER, value: "https://localhost:8080"}
        - {name: CACHECTL_CA, value: /certs/ca.pem}
        - {name: CACHECTL_TOKEN_FILE, value: /data/cache/admin.token}
      readinessProbe: {httpGet: {path: /readyz, port: 9090}, periodSeconds: 2, timeoutSeconds: 2}
      resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 2Gi}}
      securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: backups, mountPath: /backups}
        - {name: certs, mountPath: /certs, readOnly: true}
        - {name: key, mountPath: /key, readOnly: true}
        - {name: s3-ca, mountPath: /s3-ca, readOnly: true}
  volumes:
    - {name: data, persistentVolumeClaim: {claimName: data-cache-0}}
    - {name: backups, persistentVolumeClaim: {claimName: cache-backups}}
    - {name: certs, secret: {secretName: cache-certs, defaultMode: 0440}}
    - {name: key, secret: {secretName: cache-key, defaultMode: 0440}}
    - {name: s3-ca, secret: {secretName: cache-s3-ca, optional: true}}

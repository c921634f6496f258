# A three-node cluster. See README.md for the required secrets, upgrades and disaster recovery.
apiVersion: v1
kind: Service
metadata: {name: cache-peers, labels: {app: cache}}
spec:
  clusterIP: None
  # The servers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: cache}
  ports:
    - {name: api, port: 8080}
    - {name: cluster, port: 9080}
    - {name: metrics, port: 9090}
    - {name: redis, port: 6379}
    - {name: sentinel, port: 26379}
---
apiVersion: v1
kind: Service
metadata: {name: cache, labels: {app: cache}}
spec:
  selector: {app: cache}
  ports: [{name: api, port: 8080}, {name: redis, port: 6379}]
---
# All pods share the backup volume. Set a storageClassName that supports ReadWriteMany, such as NFS.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: cache-backups}
spec:
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 200Gi}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: cache}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: cache}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: cache, labels: {app: cache}}
spec:
  serviceName: cache-peers
  replicas: 3
  # Three pods bootstrap the cluster together, so an ordered start would never finish.
  podManagementPolicy: Parallel
  # A pod can be ready before it has its replicas, or with a full disk. Readiness and the disruption budget therefore
  # do not show that another pod is safe to stop. Run cachectl can-stop before you delete a pod or drain its machine.
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {app: cache}}
  template:
    metadata:
      labels: {app: cache}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9090"}
    spec:
      terminationGracePeriodSeconds: 60
      # The Service named cache would set CACHE_* variables, which the server reads as settings.
      enableServiceLinks: false
      # Without OnRootMismatch, every pod start makes all files on its volumes group-accessible.
      securityContext:
        {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: cache}}}
      containers:
        - name: server
          image: cache-server
          command: ["/server"]
          args:
            - --node-id=$(POD_NAME)
            # Listen on all addresses so that kubectl port-forward works. The advertised name must be in the certificate.
            - --listen-address=0.0.0.0
            - --advertise=$(POD_NAME).cache-peers
            - --seeds=cache-0.cache-peers:8080,cache-1.cache-peers:8080,cache-2.cache-peers:8080
            - --expect=3
            - --cluster-port=9080
            # Uncomment to serve Redis clients, see docs/redis.md.
            # - --redis-port=6379
            # - --redis-sentinel-port=26379
            - --data-dir=/data/cache
            - --key-file=/key/master.key
            - --backup-root=/backups
            - --backup-every=24h
            - --backup-roles
            - --log-dir=
            - --log-format=json
            - --drain-delay=5s
            - --auth
            - --tls-ca=/certs/ca.pem
            - --tls-cert=/certs/$(POD_NAME).pem
            - --tls-key=/certs/$(POD_NAME).key
            - --api-tls-cert=/certs/$(POD_NAME).pem
            - --api-tls-key=/certs/$(POD_NAME).key
          # The URL and credentials of the archive. Without this secret, continuous backup is off.
          envFrom: [{secretRef: {name: cache-archive, optional: true}}]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: GOMEMLIMIT, value: 1600MiB}
            - {name: SSL_CERT_DIR, value: /s3-ca} # the image has no CA certificates
            - {name: CACHECTL_SERVER, value: "https://localhost:8080"}
            - {name: CACHECTL_CA, value: /certs/ca.pem}
            - {name: CACHECTL_TOKEN_FILE, value: /data/cache/admin.token}
          ports:
            - {name: api, containerPort: 8080}
            - {name: cluster, containerPort: 9080}
            - {name: metrics, containerPort: 9090}
            - {name: redis, containerPort: 6379}
            - {name: sentinel, containerPort: 26379}
          # Probe the metrics port, which clients cannot saturate. A pod that is waiting for its peers counts as alive.
          livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 5, timeoutSeconds: 2}
          resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 2Gi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: backups, mountPath: /backups}
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: key, mountPath: /key, readOnly: true}
            - {name: s3-ca, mountPath: /s3-ca, readOnly: true}
      volumes:
        - {name: backups, persistentVolumeClaim: {claimName: cache-backups}}
        - {name: certs, secret: {secretName: cache-certs, defaultMode: 0440}}
        - {name: key, secret: {secretName: cache-key, defaultMode: 0440}}
        - {name: s3-ca, secret: {secretName: cache-s3-ca, optional: true}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}

# A three-node cluster.
---
# Source: cache-server/templates/disruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: cache}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: cache}}

---
# Source: cache-server/templates/services.yaml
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
# Source: cache-server/templates/services.yaml
apiVersion: v1
kind: Service
metadata: {name: cache, labels: {app: cache}}
spec:
  selector: {app: cache}
  ports: [{name: api, port: 8080}, {name: redis, port: 6379}]

---
# Source: cache-server/templates/statefulsets.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: cache, labels: {app: cache}}
spec:
  serviceName: cache-peers
  replicas: 3
  # The pods bootstrap the cluster together, so an ordered start would never finish.
  podManagementPolicy: Parallel
  # A pod can be ready before it has its replicas, or with a full disk. Readiness and the disruption budget therefore
  # do not show that another pod is safe to stop. Run cachectl can-stop before you delete a pod or drain its machine.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels:
      app: cache
  template:
    metadata:
      labels:
        app: cache
      annotations:
        prometheus.io/port: "9090"
        prometheus.io/scrape: "true"
    spec:
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: cache}}}
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: cache}}}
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
            - {name: GOMEMLIMIT, value: "1600MiB"}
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
            - {name: audit, mountPath: /audit}
          args:
            - --seeds=cache-0.cache-peers:8080,cache-1.cache-peers:8080,cache-2.cache-peers:8080
            - --expect=3
            - --drain-delay=5s
            - --node-id=$(POD_NAME)
            # Listen on all addresses so that kubectl port-forward works. The advertised name must be in the certificate.
            - --listen-address=0.0.0.0
            - --advertise=$(POD_NAME).cache-peers
            - --cluster-port=9080
            - --data-dir=/data/cache
            - --backup-root=/data/backups
            - --log-dir=
            - --log-format=json
            - --auth
            - --tls-ca=/certs/ca.pem
            - --tls-cert=/certs/$(POD_NAME).pem
            - --tls-key=/certs/$(POD_NAME).key
            - --api-tls-cert=/certs/$(POD_NAME).pem
            - --api-tls-key=/certs/$(POD_NAME).key
            - --key-file=/key/master.key
            - --request-id-retention=24h
            - --request-ids-per-shard=1000000
            - --audit-dir=/audit/log
            - --audit-retain=365d
          ports:
            - {name: api, containerPort: 8080}
            - {name: cluster, containerPort: 9080}
            - {name: metrics, containerPort: 9090}
            - {name: redis, containerPort: 6379}
            - {name: sentinel, containerPort: 26379}
          # Probe the metrics port, which clients cannot saturate. A pod that is waiting for its peers counts as alive.
          livenessProbe: {httpGet: {path: /healthz, port: 9090, scheme: HTTP}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          # Any cluster may be demoted to a standby. Its pods must stay ready, or rollouts and node drains would stall.
          readinessProbe: {httpGet: {path: "/readyz?standby=ok", port: 9090, scheme: HTTP}, periodSeconds: 5, timeoutSeconds: 2}
      terminationGracePeriodSeconds: 60
      # A Service named cache would set CACHE_* variables, which the server reads as settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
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
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
    - metadata: {name: audit}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}

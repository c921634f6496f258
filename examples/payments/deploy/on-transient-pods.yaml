# The pods of one Deployment hold the data, on disks that are deleted with them.
# THE DATA IS LOST if you scale to zero, use the strategy Recreate, or lose two pods at once. Prefer on-volumes.yaml.
# README.md shows how to create the image and the secret.
---
apiVersion: v1
kind: Service
metadata: {name: payments}
spec:
  selector: {app: payments}
  ports: [{name: api, port: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: payments-peers}
spec:
  clusterIP: None
  # The nodes must find each other before they are ready, and while they terminate.
  publishNotReadyAddresses: true
  selector: {app: payments}
  ports: [{name: cluster, port: 7000}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: payments}
spec:
  # Never fewer than the replication factor. Each pod needs its own machine, and its successor needs a spare one.
  replicas: 3
  # A successor must be ready before an old pod stops.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  minReadySeconds: 5
  progressDeadlineSeconds: 900
  selector: {matchLabels: {app: payments}}
  template:
    metadata:
      labels: {app: payments}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9090"}
    spec:
      # It covers --drain-delay, the last requests, --leave-timeout and Close.
      terminationGracePeriodSeconds: 300
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: payments}}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: payments}}}
      containers:
        - name: payments
          image: payments
          args:
            - --api=:8080
            - --probes=:9090
            - --cluster=:7000
            - --peers=payments-peers:7000
            - --node-id=$(POD_NAME)
            - --zone=$(ZONE)
            - --tls-cert=/certs/tls.crt
            - --tls-key=/certs/tls.key
            - --tls-ca=/certs/ca.crt
            - --tls-server-name=payments-peers
            - --dir=/data/cache
            - --transient
            - --expect=3
            - --drain-delay=3s
            # Longer than a successor takes to start and to copy all data.
            - --leave-timeout=280s
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            # Empty unless Kubernetes copies this label from the machine to the pod.
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: GOMEMLIMIT, value: 1600MiB}
          ports:
            - {name: api, containerPort: 8080}
            - {name: probes, containerPort: 9090}
            - {name: cluster, containerPort: 7000}
          # The first probe waits until a predecessor has finished its requests and begun to leave. This pod then becomes ready
          # only when the replicas have moved. The startup allowance of ten minutes is longer than that takes.
          startupProbe: {httpGet: {path: /readyz, port: probes}, initialDelaySeconds: 10, periodSeconds: 2, timeoutSeconds: 3, failureThreshold: 300}
          readinessProbe: {httpGet: {path: /readyz, port: probes}, periodSeconds: 2, timeoutSeconds: 3}
          # A restarted container keeps its disk and gets no successor, so it need not wait for one.
          livenessProbe: {httpGet: {path: /healthz, port: probes}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, terminationGracePeriodSeconds: 15}
          # Request more ephemeral storage than the data takes. Under disk pressure, a kubelet first evicts pods that exceed their request.
          resources: {requests: {cpu: 500m, memory: 2Gi, ephemeral-storage: 20Gi}, limits: {memory: 2Gi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: data, mountPath: /data}
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      volumes:
        - {name: certs, secret: {secretName: payments-peers, defaultMode: 0440}}
        - {name: data, emptyDir: {}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: payments}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: payments}}

# Three pods with volumes hold the data. The pods that serve the API have no replicas, and may come and go freely.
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
  # The nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: payments-data}
  ports: [{name: cluster, port: 7000}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: payments-data}
spec:
  replicas: 3
  serviceName: payments-peers
  # The pods bootstrap the cluster together, so an ordered start would never finish.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update deletes a pod even while another is down, and ignores the disruption budget.
  # So replace the pods yourself, and ask /can-stop before each, as README.md shows.
  updateStrategy: {type: OnDelete}
  minReadySeconds: 10
  selector: {matchLabels: {app: payments-data}}
  template:
    metadata:
      labels: {app: payments-data}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9090"}
    spec:
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: payments-data}}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: payments-data}}}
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
            - --expect=3
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            # Empty unless Kubernetes copies this label from the machine to the pod.
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: GOMEMLIMIT, value: 1600MiB}
          ports:
            - {name: api, containerPort: 8080}
            - {name: probes, containerPort: 9090}
            - {name: cluster, containerPort: 7000}
          readinessProbe: {httpGet: {path: /readyz, port: probes}, periodSeconds: 2, timeoutSeconds: 3}
          livenessProbe: {httpGet: {path: /healthz, port: probes}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 2Gi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: data, mountPath: /data}
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      volumes:
        - {name: certs, secret: {secretName: payments-peers, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: payments-data}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: payments-data}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: payments}
spec:
  replicas: 3
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  minReadySeconds: 5
  selector: {matchLabels: {app: payments}}
  template:
    metadata:
      labels: {app: payments}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9090"}
    spec:
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: payments}}}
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
            - --no-replicas
            - --drain-delay=3s
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            # Empty unless Kubernetes copies this label from the machine to the pod.
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: GOMEMLIMIT, value: 400MiB}
          ports:
            - {name: api, containerPort: 8080}
            - {name: probes, containerPort: 9090}
            - {name: cluster, containerPort: 7000}
          # The startup allowance is five minutes, in which the pods with the data can start.
          startupProbe: {httpGet: {path: /readyz, port: probes}, periodSeconds: 1, timeoutSeconds: 3, failureThreshold: 300}
          readinessProbe: {httpGet: {path: /readyz, port: probes}, periodSeconds: 2, timeoutSeconds: 3}
          livenessProbe: {httpGet: {path: /healthz, port: probes}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          resources: {requests: {cpu: 500m, memory: 512Mi}, limits: {memory: 512Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: certs, mountPath: /certs, readOnly: true}
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      volumes:
        - {name: certs, secret: {secretName: payments-peers, defaultMode: 0440}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: payments}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: payments}}

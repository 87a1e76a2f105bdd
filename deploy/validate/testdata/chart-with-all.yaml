---
# Brokers read the cluster size from their StatefulSet, and their addresses from EndpointSlices.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: orders-skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: orders-skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [orders-skein]
    verbs: [get, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: orders-skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: orders-skein
subjects:
  - kind: ServiceAccount
    name: orders-skein
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: orders-skein.prod
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: orders-skein.prod
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: orders-skein.prod
subjects:
  - kind: ServiceAccount
    name: orders-skein
    namespace: "prod"

---

apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: orders-skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: skein
      app.kubernetes.io/instance: orders
  endpoints:
    - port: metrics
      interval: 15s
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: orders-skein-dashboard
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
    grafana_dashboard: "1"
data:
  skein.json: |-
    {
     "uid": "skein",
     "title": "Skein",
     "tags": [
      "skein"
     ],
     "schemaVersion": 39,
     "editable": true,
     "refresh": "30s",
     "time": {
      "from": "now-3h",
      "to": "now"
     },
     "templating": {
      "list": [
       {
        "name": "datasource",
        "type": "datasource",
        "query": "prometheus"
       },
       {
        "name": "namespace",
        "type": "query",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": {
         "query": "label_values(skein_disk_free_bytes, namespace)",
         "refId": "namespace"
        },
        "definition": "label_values(skein_disk_free_bytes, namespace)",
        "refresh": 2,
        "sort": 1
       },
       {
        "name": "service",
        "type": "query",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": {
         "query": "label_values(skein_disk_free_bytes{namespace=\"$namespace\"}, service)",
         "refId": "service"
        },
        "definition": "label_values(skein_disk_free_bytes{namespace=\"$namespace\"}, service)",
        "refresh": 2,
        "sort": 1
       }
      ]
     },
     "panels": [
      {
       "id": 1,
       "title": "Records stored",
       "description": "",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 0
       },
       "fieldConfig": {
        "defaults": {
         "unit": "cps",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (pod) (rate(skein_produce_records_total{namespace=\"$namespace\",service=\"$service\"}[$__rate_interval]))",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 2,
       "title": "Records delivered to groups",
       "description": "",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 0
       },
       "fieldConfig": {
        "defaults": {
         "unit": "cps",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (pod) (rate(skein_consume_records_total{namespace=\"$namespace\",service=\"$service\"}[$__rate_interval]))",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 3,
       "title": "Produce requests by outcome",
       "description": "busy: the memory budget is used up; unavailable: no majority; disk_full: below the reserve.",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 0
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (outcome) (rate(skein_produce_requests_total{namespace=\"$namespace\",service=\"$service\"}[$__rate_interval]))",
         "legendFormat": "{{outcome}}"
        }
       ]
      },
      {
       "id": 4,
       "title": "Durable write latency, p99",
       "description": "",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 8
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.99, sum by (pod, le) (rate(skein_log_commit_seconds_bucket{namespace=\"$namespace\",service=\"$service\"}[$__rate_interval])))",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 5,
       "title": "Replication latency, p99",
       "description": "",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 8
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.99, sum by (pod, le) (rate(skein_replication_round_seconds_bucket{namespace=\"$namespace\",service=\"$service\"}[$__rate_interval])))",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 6,
       "title": "HTTP request latency, p99",
       "description": "Includes long-poll wait time.",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 8
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.99, sum by (door, le) (rate(skein_http_request_seconds_bucket{namespace=\"$namespace\",service=\"$service\"}[$__rate_interval])))",
         "legendFormat": "{{door}}"
        }
       ]
      },
      {
       "id": 7,
       "title": "Ranges led",
       "description": "",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 16
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (pod) (skein_ownership_ranges{namespace=\"$namespace\",service=\"$service\",state=\"led\"})",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 8,
       "title": "Out-of-sync followers",
       "description": "",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 16
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (pod) (skein_replication_out_of_step_followers{namespace=\"$namespace\",service=\"$service\"})",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 9,
       "title": "Records to repair",
       "description": "Wait for 0 before restarting or replacing another broker.",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 16
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (pod) (skein_repair_missing_records{namespace=\"$namespace\",service=\"$service\"})",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 10,
       "title": "Free disk",
       "description": "",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 24
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (pod) (skein_disk_free_bytes{namespace=\"$namespace\",service=\"$service\"})",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 11,
       "title": "Process memory",
       "description": "",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 24
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (pod) (process_resident_memory_bytes{namespace=\"$namespace\",service=\"$service\"})",
         "legendFormat": "{{pod}}"
        }
       ]
      },
      {
       "id": 12,
       "title": "Disk errors and corruption",
       "description": "If above 0, check that broker's log.",
       "type": "timeseries",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 24
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "list",
         "placement": "bottom",
         "showLegend": true
        },
        "tooltip": {
         "mode": "multi",
         "sort": "desc"
        }
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (pod) (skein_log_damaged_records_total{namespace=\"$namespace\",service=\"$service\"})",
         "legendFormat": "damaged records, {{pod}}"
        },
        {
         "refId": "B",
         "expr": "sum by (pod) (skein_log_failures_total{namespace=\"$namespace\",service=\"$service\"})",
         "legendFormat": "failures, {{pod}}"
        }
       ]
      }
     ]
    }
    

---

# Restricts the inter-broker ports to broker pods. Client and metrics ports stay open.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: orders-skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: skein
      app.kubernetes.io/instance: orders
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: client
        - port: producer
        - port: consumer
        - port: metrics
        - port: binary
        - port: kafka
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: skein
              app.kubernetes.io/instance: orders
      ports:
        - port: gossip
        - port: gossip-data

---
# The entry point for clients. Any broker can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: orders-skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
  annotations:
    example.com/internal: "true"
spec:
  type: LoadBalancer
  selector:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
  ports:
    - name: client
      port: 9250
      targetPort: client
    - name: producer
      port: 9251
      targetPort: producer
    - name: consumer
      port: 9252
      targetPort: consumer
    - name: binary
      port: 9254
      targetPort: binary
    - name: kafka
      port: 9092
      targetPort: kafka
---
# Gives each broker a DNS name, such as skein-0.skein-brokers, even while unready or terminating.
apiVersion: v1
kind: Service
metadata:
  name: orders-skein-brokers
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  selector:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - name: client
      port: 9250
      targetPort: client
    - name: producer
      port: 9251
      targetPort: producer
    - name: consumer
      port: 9252
      targetPort: consumer
    - name: metrics
      port: 9253
      targetPort: metrics
    - name: binary
      port: 9254
      targetPort: binary
    - name: kafka
      port: 9092
      targetPort: kafka
    - name: gossip
      port: 9255
      targetPort: gossip
    - name: gossip-data
      port: 9256
      targetPort: gossip-data

---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orders-skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
  annotations:
    skein/chart-replicas: ""
spec:
  serviceName: orders-skein-brokers
  # Bootstrap needs every broker, so pods must start together.
  podManagementPolicy: Parallel
  # Gives a restarted broker time to take back leadership before the next one stops.
  minReadySeconds: 15
  # Volumes survive scaling down and uninstalling.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: skein
      app.kubernetes.io/instance: orders
  template:
    metadata:
      labels:
        app.kubernetes.io/name: skein
        app.kubernetes.io/instance: orders
        team: shop
      annotations:
        example.com/note: "1"
    spec:
      serviceAccountName: orders-skein
      automountServiceAccountToken: true
      enableServiceLinks: false
      imagePullSecrets:
        - name: registry
      priorityClassName: high
      nodeSelector:
        disk: ssd
      tolerations:
        - key: brokers
          operator: Exists
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: arch
                operator: Exists
      # Covers drain-timeout, plus a minute to shut down. A restart takes seconds in a healthy cluster,
      # and the broker itself ends it a minute after shutdown-quorum-timeout.
      terminationGracePeriodSeconds: 3660
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: skein
              app.kubernetes.io/instance: orders
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: skein
              app.kubernetes.io/instance: orders
      containers:
        - name: broker
          image: "registry.example/skein:1.2.3"
          imagePullPolicy: Always
          env:
            - name: SKEIN_STATEFUL_SET
              value: orders-skein
            - name: SKEIN_DATA_DIR
              value: /data
            # Empty unless Kubernetes copies the node's topology labels to the pod.
            - name: SKEIN_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: SKEIN_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: SKEIN_ZONE_NODE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: SKEIN_AUTH
              value: "off"
            - name: SKEIN_DRAIN_TIMEOUT
              value: "3600s"
            - name: SKEIN_KAFKA_PORT
              value: "9092"
            - name: SKEIN_RETENTION_AGE
              value: "3d"
            - name: SKEIN_SEGMENT_BYTES
              value: "134217728"
            - name: SKEIN_SHUTDOWN_DELAY
              value: "10s"
            - name: SKEIN_SHUTDOWN_QUORUM_TIMEOUT
              value: "3600s"
            - name: SKEIN_TOPIC_AUTO_CREATE
              value: "false"
            - name: GOMEMLIMIT
              value: "1640MiB"
            - name: TZ
              value: UTC
          ports:
            - name: client
              containerPort: 9250
            - name: producer
              containerPort: 9251
            - name: consumer
              containerPort: 9252
            - name: metrics
              containerPort: 9253
            - name: binary
              containerPort: 9254
            - name: gossip
              containerPort: 9255
            - name: gossip-data
              containerPort: 9256
            - name: kafka
              containerPort: 9092
          # Probes use the metrics port, which responds even when clients exhaust the connection
          # limit. The startup probe allows ten minutes for crash recovery.
          startupProbe:
            httpGet:
              path: /healthz/live
              port: metrics
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 600
          livenessProbe:
            httpGet:
              path: /healthz/live
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A restarted broker becomes ready once it has caught up, which paces rolling updates.
          readinessProbe:
            httpGet:
              path: /healthz/ready?caughtUp=true
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: fast
        resources:
          requests:
            storage: 1Ti
---
# Node drains evict one broker at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: orders-skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: orders
    app.kubernetes.io/version: "1.2.3"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: skein
      app.kubernetes.io/instance: orders
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow


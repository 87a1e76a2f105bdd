---
# Brokers read the cluster size from their StatefulSet, and their addresses from EndpointSlices.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [skein]
    verbs: [get, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: skein
subjects:
  - kind: ServiceAccount
    name: skein

---
# The entry point for clients. Any broker can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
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
  name: skein-brokers
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  selector:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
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
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
  annotations:
    skein/chart-replicas: "1"
spec:
  replicas: 1
  serviceName: skein-brokers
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
      app.kubernetes.io/instance: skein
  template:
    metadata:
      labels:
        app.kubernetes.io/name: skein
        app.kubernetes.io/instance: skein
    spec:
      serviceAccountName: skein
      automountServiceAccountToken: true
      enableServiceLinks: false
      # Covers drain-timeout, plus a minute to shut down. A restart takes seconds in a healthy cluster,
      # and the broker itself ends it a minute after shutdown-quorum-timeout.
      terminationGracePeriodSeconds: 604860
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
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: skein
              app.kubernetes.io/instance: skein
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: skein
              app.kubernetes.io/instance: skein
      containers:
        - name: broker
          image: "skein:dev"
          imagePullPolicy: IfNotPresent
          env:
            - name: SKEIN_STATEFUL_SET
              value: skein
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
            - name: SKEIN_AUTH
              value: "off"
            - name: SKEIN_DRAIN_TIMEOUT
              value: "604800s"
            - name: SKEIN_KAFKA_PORT
              value: "9092"
            - name: SKEIN_SHUTDOWN_DELAY
              value: "3s"
            - name: SKEIN_SHUTDOWN_QUORUM_TIMEOUT
              value: "600s"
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
            terminationGracePeriodSeconds: 660
          livenessProbe:
            httpGet:
              path: /healthz/live
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 660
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
              memory: 512Mi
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
        resources:
          requests:
            storage: 20Gi


apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  name: skein
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  name: skein
rules:
- apiGroups:
  - apps
  resourceNames:
  - skein
  resources:
  - statefulsets
  verbs:
  - get
  - watch
- apiGroups:
  - discovery.k8s.io
  resources:
  - endpointslices
  verbs:
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  name: skein
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: skein
subjects:
- kind: ServiceAccount
  name: skein
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  name: skein
spec:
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
  selector:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  name: skein-brokers
spec:
  clusterIP: None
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
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  name: skein
spec:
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
          app.kubernetes.io/instance: skein
          app.kubernetes.io/name: skein
    ports:
    - port: gossip
    - port: gossip-data
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: skein
      app.kubernetes.io/name: skein
  policyTypes:
  - Ingress
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  name: skein
spec:
  minReadySeconds: 15
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/instance: skein
      app.kubernetes.io/name: skein
  serviceName: skein-brokers
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: skein
        app.kubernetes.io/name: skein
    spec:
      automountServiceAccountToken: true
      containers:
      - env:
        - name: SKEIN_STATEFUL_SET
          value: skein
        - name: SKEIN_DATA_DIR
          value: /data
        - name: SKEIN_ZONE
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: SKEIN_POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: SKEIN_DRAIN_TIMEOUT
          value: 604800s
        - name: SKEIN_KAFKA_PORT
          value: "9092"
        - name: SKEIN_SHUTDOWN_DELAY
          value: 3s
        - name: SKEIN_SHUTDOWN_QUORUM_TIMEOUT
          value: 600s
        image: skein:dev
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz/live
            port: metrics
          periodSeconds: 10
          terminationGracePeriodSeconds: 660
          timeoutSeconds: 5
        name: broker
        ports:
        - containerPort: 9250
          name: client
        - containerPort: 9251
          name: producer
        - containerPort: 9252
          name: consumer
        - containerPort: 9253
          name: metrics
        - containerPort: 9254
          name: binary
        - containerPort: 9255
          name: gossip
        - containerPort: 9256
          name: gossip-data
        - containerPort: 9092
          name: kafka
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /healthz/ready?caughtUp=true
            port: metrics
          periodSeconds: 2
          timeoutSeconds: 3
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 250m
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 600
          httpGet:
            path: /healthz/live
            port: metrics
          periodSeconds: 1
          terminationGracePeriodSeconds: 660
          timeoutSeconds: 3
        volumeMounts:
        - mountPath: /data
          name: data
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: skein
      terminationGracePeriodSeconds: 604860
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: skein
            app.kubernetes.io/name: skein
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: skein
            app.kubernetes.io/name: skein
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 20Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: skein
    app.kubernetes.io/name: skein
  name: skein
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/instance: skein
      app.kubernetes.io/name: skein
  unhealthyPodEvictionPolicy: AlwaysAllow

apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
spec:
  # Scale here or in an overlay. Applying this file reverts `kubectl scale`, and removing the
  # field resets the count to 1.
  replicas: 3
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
          image: skein:dev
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
            - name: SKEIN_DRAIN_TIMEOUT
              value: 604800s
            - name: SKEIN_KAFKA_PORT
              value: "9092"
            # Keep serving until load balancers have removed the pod.
            - name: SKEIN_SHUTDOWN_DELAY
              value: 3s
            # Postpone a stop while another replica is down or catching up.
            - name: SKEIN_SHUTDOWN_QUORUM_TIMEOUT
              value: 600s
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
            requests:
              cpu: 250m
              memory: 512Mi
            limits:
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
---
# Node drains evict one broker at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: skein
      app.kubernetes.io/instance: skein
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow

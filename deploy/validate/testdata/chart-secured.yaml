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

---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: skein-peer-tls-root
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: skein-peer-tls-ca
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  secretName: skein-peer-tls-ca
  commonName: skein-peer-tls-ca
  isCA: true
  duration: 87600h
  # Renewal keeps the key, so distributed copies of the CA stay valid.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef:
    name: skein-peer-tls-root
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: skein-peer-tls-ca
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  ca:
    secretName: skein-peer-tls-ca
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: skein-peer-tls
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  secretName: skein-peer-tls
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  dnsNames:
  - peer.skein.internal
  ipAddresses: []
  issuerRef:
    name: skein-peer-tls-ca
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: skein-tls
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  secretName: skein-tls
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  dnsNames:
  - skein
  - localhost
  - skein.prod
  - '*.skein-brokers.prod'
  - skein.prod.svc
  - '*.skein-brokers.prod.svc'
  - skein.prod.svc.cluster.local
  - '*.skein-brokers.prod.svc.cluster.local'
  ipAddresses:
  - 127.0.0.1
  issuerRef:
    kind: ClusterIssuer
    name: company
  usages:
  - digital signature
  - server auth

---

# Restricts the inter-broker ports to broker pods.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: skein
      app.kubernetes.io/instance: skein
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: client
        - port: producer
        - port: consumer
        - port: binary
        - port: kafka
      from:
        - podSelector:
            matchLabels:
              team: shop
        - podSelector: # the CLI under kubectl exec
            matchLabels:
              app.kubernetes.io/name: skein
              app.kubernetes.io/instance: skein
    - ports:
        - port: metrics
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: skein
              app.kubernetes.io/instance: skein
      ports:
        - port: gossip
        - port: gossip-data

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
    skein/chart-replicas: "3"
    skein/security: required
spec:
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
            - name: SKEIN_ADMIN_PASSWORD_FILE
              value: "/etc/skein/admin/password"
            - name: SKEIN_AUTH
              value: "required"
            - name: SKEIN_CA_FILE
              value: "/etc/skein/tls/ca.crt"
            - name: SKEIN_DRAIN_TIMEOUT
              value: "604800s"
            - name: SKEIN_KAFKA_PORT
              value: "9092"
            - name: SKEIN_OIDC_AUDIENCE
              value: "skein.prod"
            - name: SKEIN_OIDC_CA_FILE
              value: "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"
            - name: SKEIN_OIDC_ISSUER
              value: "https://kubernetes.default.svc.cluster.local"
            - name: SKEIN_OIDC_TOKEN_FILE
              value: "/var/run/secrets/kubernetes.io/serviceaccount/token"
            - name: SKEIN_PASSWORD_FILE
              value: "/etc/skein/admin/password"
            - name: SKEIN_PEER_TLS_CA_FILE
              value: "/etc/skein/peer-tls/ca.crt"
            - name: SKEIN_PEER_TLS_CERT_FILE
              value: "/etc/skein/peer-tls/tls.crt"
            - name: SKEIN_PEER_TLS_KEY_FILE
              value: "/etc/skein/peer-tls/tls.key"
            - name: SKEIN_PEER_TLS_MODE
              value: "required"
            - name: SKEIN_SHUTDOWN_DELAY
              value: "3s"
            - name: SKEIN_SHUTDOWN_QUORUM_TIMEOUT
              value: "600s"
            - name: SKEIN_TLS_CERT_FILE
              value: "/etc/skein/tls/tls.crt"
            - name: SKEIN_TLS_CLIENT_CA_FILE
              value: "/etc/skein/client-ca/ca.crt"
            - name: SKEIN_TLS_KEY_FILE
              value: "/etc/skein/tls/tls.key"
            - name: SKEIN_TLS_MODE
              value: "required"
            - name: SKEIN_USER
              value: "admin"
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
            - name: admin
              mountPath: /etc/skein/admin
              readOnly: true
            - name: client-ca
              mountPath: /etc/skein/client-ca
              readOnly: true
            - name: peer-tls
              mountPath: /etc/skein/peer-tls
              readOnly: true
            - name: tls
              mountPath: /etc/skein/tls
              readOnly: true
      volumes:
        - name: admin
          secret:
            secretName: "my-admin"
            defaultMode: 288 # 0440
        - name: client-ca
          secret:
            secretName: "my-clients"
            defaultMode: 288 # 0440
            items: [{key: ca.crt, path: ca.crt}]
        - name: peer-tls
          secret:
            secretName: "skein-peer-tls"
            defaultMode: 288 # 0440
        - name: tls
          secret:
            secretName: "skein-tls"
            defaultMode: 288 # 0440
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
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: skein-0.11.0
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: skein
      app.kubernetes.io/instance: skein
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow


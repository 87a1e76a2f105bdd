# For a parent chart's `condition: skein.enabled`. This chart ignores it, and also `global`.
enabled: true

# Number of brokers. Three or more tolerate the loss of one. See docs/deploy/kubernetes.md.
#   auto  3 on install; an upgrade keeps the current count, including after `kubectl scale`.
#         Argo CD and `helm template` cannot see that count, so they need a number or autoscaling
#   N     scale to N brokers
#   0     stop all brokers without changing the cluster's size, for example for a backup
#   null  like auto, but `helm template` omits the field instead of failing
replicas: auto

# Let a HorizontalPodAutoscaler set the number of brokers. It needs `replicas: auto`, and the custom
# metric skein_produce_bytes_per_second. See docs/deploy/autoscaling.md.
autoscaling:
  enabled: false
  # At least 3.
  minReplicas: 3
  maxReplicas: 6
  # The bytes per second that producers should write to the average broker, as a Kubernetes quantity.
  produceRate: 10Mi

# Base name of all objects. Defaults to the release name.
name: ""

image:
  repository: skein
  # Defaults to the chart's appVersion. Quote a tag that looks like a number.
  tag: ""
  # Pins the image, as in sha256:4f5c...
  digest: ""
  pullPolicy: IfNotPresent
  # Names of image pull secrets.
  pullSecrets: []

# Broker settings from docs/reference/configuration.md, except ports and membership. For example:
#   settings: {retention-age: 3d, flush: interval}
settings: {}

# Additional container environment variables.
env: []

# The object store for backups and tiered topics. See docs/operate/backups.md.
archive:
  # s3://bucket/prefix or azblob://account/container/prefix. It needs either secret or workloadIdentity.
  url: ""
  # The server of an S3-compatible store. Empty for Amazon S3 and Azure's public cloud.
  endpoint: ""
  region: ""
  # Address the bucket as a subdomain of the endpoint.
  hostStyle: false
  # An existing Secret whose ca.crt verifies the endpoint. Restart the brokers after a change.
  caSecret: ""
  # Server-side encryption: AES256, aws:kms or a KMS key. Empty for the bucket's default.
  encryption: ""
  # An existing Secret with the keys accessKey and secretKey, or for Azure with accountKey or sasToken.
  # Restart the brokers after a change.
  secret: ""
  # Use Entra Workload ID or IRSA (see serviceAccount.annotations), EKS Pod Identity or the EC2 node's role.
  workloadIdentity: false
  # Instead of url: an existing ReadWriteMany PersistentVolumeClaim that all brokers mount.
  claim: ""

serviceAccount:
  annotations: {}

# Mirror other clusters. See docs/migrate/from-kafka.md.
links:
  # An existing Secret with links.yaml and the files that it names. Restart the brokers after a change.
  secret: ""

# Let queues push to webhooks. See docs/jobs/webhooks.md.
webhooks:
  # An existing Secret with webhooks.yaml and the files that it names. Restart the brokers after a change,
  # except to a signing secret or a token.
  secret: ""

# TLS, mutual TLS between brokers, authentication and ACLs. See docs/deploy/security.md.
security:
  #   auto   like true, but stops where that could lock out the clients of an existing cluster
  #   true   secure the cluster
  #   false  admit anyone who can connect
  enabled: auto
  # "optional" also admits plaintext and anonymous clients, to migrate a running cluster.
  mode: required

  # Existing Secrets to use instead of generated ones. Argo CD and `helm template` cannot generate
  # any: set adminSecret, and either the two TLS Secrets or certManager.
  adminSecret: ""    # key: password
  tlsSecret: ""      # keys: tls.crt, tls.key, ca.crt
  peerTLSSecret: ""  # keys: tls.crt, tls.key, ca.crt
  # A Secret whose ca.crt verifies client certificates. Without it, they are not used.
  clientCASecret: ""

  # Further names for the certificate that clients see, such as a load balancer's.
  extraDNSNames: []
  extraIPAddresses: []
  clusterDomain: cluster.local

  # Have cert-manager issue and renew the certificates.
  certManager:
    enabled: false
    # Issuer of the certificate that clients see. Defaults to a private CA, as brokers always use.
    issuerRef: {}
    # Common name of that certificate, for issuers that require one, such as Vault.
    commonName: ""

  # A service account that an ACL names can log in without these values. They make Kubernetes the only
  # issuer, in place of settings.oidc-issuer, and an ACL for * then applies to every pod.
  serviceAccountTokens:
    enabled: false
    # From `kubectl get --raw /.well-known/openid-configuration`.
    # Defaults to https://kubernetes.default.svc.<clusterDomain>.
    issuer: ""
    # Defaults to <name>.<namespace>.
    audience: ""

# What a Job sets up with `broker apply`. An upgrade applies the entries that it changes. See docs/deploy/gitops.md.
# It deletes no topic, queue, schedule, user or token. An open cluster has no users, tokens, ACLs or quotas.
apply:
  topics: []     # - {name: emails, partitions: 12}
  queues: []     # - {name: mailer, topics: [emails]}
  schedules: []  # - {name: digest, topic: emails, cron: "0 7 * * *", value: {task: digest}}
  # passwordSecret is an existing Secret with the key password. Without it, the chart generates the
  # Secret <name>-user-<user>, which Argo CD and `helm template` cannot do.
  users: []      # - {name: shop, passwordSecret: shop-login}
  # secret is an existing Secret with the key token, or for sqs with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  tokens: []     # - {user: shop, secret: shop-sqs, sqs: true, expires: "2030-01-01"}
  acls: []       # - {principal: shop, producer: true, topics: [emails]}
  quotas: []     # - {principal: shop, produceRate: 10MiB}

storage:
  # Volume size per broker and storage class (empty for the default). Both are immutable,
  # so choose a class that encrypts before you install.
  size: 20Gi
  class: ""

resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 512Mi
# Sets GOMEMLIMIT, as in 410MiB. If empty, the broker uses 80% of the container's memory limit.
memoryTarget: ""

# How long a terminating pod may wait: for its data to be copied when scaling down, or for other
# replicas to catch up when restarting.
#   auto  up to a week for the copy, and ten minutes in a restart
#   N     N seconds for either. `broker cluster plan scale` estimates the copy time.
# With Karpenter, auto is 600, and N must stay well below the node pool's terminationGracePeriod.
drainSeconds: auto

# Pause in a rolling update after each broker becomes ready.
minReadySeconds: 15

service:
  type: ClusterIP
  annotations: {}

# An Ingress for the web console and the HTTP API. See docs/deploy/chart.md.
ingress:
  enabled: false
  # Required, as in skein.example.com.
  host: ""
  # Empty selects the default IngressClass.
  className: ""
  # A Secret with the certificate for host.
  tlsSecret: ""
  annotations: {}

# Listeners for Kafka clients. See docs/deploy/chart.md.
kafka:
  # Port 9092, for clients inside Kubernetes: true, false or auto. auto opens the port on install
  # and leaves it as it is on upgrade. Argo CD and `helm template` always render an install.
  enabled: auto
  # Port 9094, for clients outside Kubernetes.
  external:
    enabled: false
    # One Service for the whole cluster, whose brokers relay requests, instead of one per broker.
    relay: false
    # LoadBalancer or NodePort. With relay also ClusterIP, for kubectl port-forward or for an
    # address inside the cluster that outlasts the pods.
    type: LoadBalancer
    # Where clients reach a broker, as in skein-{ordinal}.example.com. With NodePort, all brokers
    # may share one name or IPv4 address. With relay, one name without {ordinal}.
    host: ""
    # With NodePort, broker N uses this port plus N. With relay it is the only port.
    firstNodePort: 31090
    # Local preserves client addresses, but only the broker's own node accepts connections.
    trafficPolicy: Cluster
    # Service annotations. {ordinal} is replaced in their values.
    annotations: {}

# Restrict the inter-broker ports to broker pods.
networkPolicy: true
# Also restrict the other ports, with lists of NetworkPolicy peers. An empty list allows everyone.
networkPolicyFrom:
  clients: []
  metrics: []

# Let node drains evict only one broker at a time.
disruptionBudget: true

# Spread pods over zones and nodes: best effort (ScheduleAnyway) or required (DoNotSchedule).
spread:
  zones: ScheduleAnyway
  nodes: ScheduleAnyway

# Brokers take their zone from the pod's topology.kubernetes.io/zone label. If your Kubernetes does
# not copy it from the node, let them read the node instead. This creates a ClusterRole.
zoneFromNode: false

# The id of the brokers' user and group, and of the group that owns the volumes.
#   auto      65532, or platform for a new installation on OpenShift
#   platform  omit the ids, for a platform that assigns them, including fsGroup
#   N         this id
userID: auto

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# A Grafana dashboard, in a ConfigMap labeled for the Grafana sidecar.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"

# The rules in files/alerts.yaml, as a PrometheusRule for the Prometheus Operator.
alerts:
  enabled: false
  labels: {}
  # Alerts to omit, such as SkeinConsumerGroupFailing, which also omits SkeinConsumerGroupBehind.
  disabled: []
  # PromQL matchers for this cluster, as in job="skein". Defaults to the ServiceMonitor's targets.
  selector: ""
  # Where your team reads docs/troubleshooting.md. Defaults to the source repository.
  runbookURL: ""

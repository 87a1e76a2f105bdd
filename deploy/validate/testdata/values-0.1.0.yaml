replicas: 3
name: ""
image:
  repository: skein
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
settings: {}
env: []
storage:
  size: 20Gi
  class: ""
resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 512Mi
memoryTarget: 410MiB
drainSeconds: 600
minReadySeconds: 15
service:
  type: ClusterIP
  annotations: {}
networkPolicy: true
disruptionBudget: true
spread:
  zones: ScheduleAnyway
  nodes: ScheduleAnyway
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"

{{- with $values := include "skein.autoscaling" . | fromYaml }}
{{- /* Kubernetes enforces maxReplicas at once, without the steps below. */}}
{{- $name := include "skein.name" $ }}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name | dig "spec" "replicas" 0 | int }}
{{- $isNew := not (lookup "autoscaling/v2" "HorizontalPodAutoscaler" $.Release.Namespace $name) }}
{{- if and $isNew (gt $running (int $values.maxReplicas)) }}
  {{- fail (printf "autoscaling.maxReplicas=%d would shrink the cluster from %d brokers at once. Raise it, or scale down first" (int $values.maxReplicas) $running) }}
{{- end }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "skein.name" $ }}
  labels:
    {{- include "skein.labels" $ | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: {{ include "skein.name" $ }}
  minReplicas: {{ $values.minReplicas }}
  maxReplicas: {{ $values.maxReplicas }}
  # Each change of size copies records, which raises CPU, disk and network use. Scaling on those would
  # feed on itself. This metric counts only what producers write.
  metrics:
    - type: Pods
      pods:
        metric:
          name: skein_produce_bytes_per_second
        target:
          type: AverageValue
          averageValue: {{ quote $values.produceRate }}
  # One broker at a time. An hour is the longest window that Kubernetes allows.
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 300
      policies:
        - {type: Pods, value: 1, periodSeconds: 600}
    scaleDown:
      stabilizationWindowSeconds: 3600
      policies:
        - {type: Pods, value: 1, periodSeconds: 1800}
{{- end }}

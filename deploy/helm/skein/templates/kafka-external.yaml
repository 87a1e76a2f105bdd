{{- /* Kafka clients connect to each partition's leader, so without relay every broker needs its own address. */}}
{{- $name := include "skein.name" . }}
{{- $hosts := include "skein.kafkaExternalHosts" . | fromYamlArray }}
{{- range $ordinal, $_ := $hosts }}
{{- $external := $.Values.kafka.external }}
{{- $type := $external.type | default "LoadBalancer" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-kafka{{ if not $external.relay }}-{{ $ordinal }}{{ end }}
  labels:
    {{- include "skein.labels" $ | nindent 4 }}
  annotations:
    skein/brokers: {{ ternary "all" (len $hosts) ($external.relay | default false) | quote }}
    {{- range $key, $value := $external.annotations }}
    {{ $key }}: {{ replace "{ordinal}" (toString $ordinal) $value | quote }}
    {{- end }}
spec:
  type: {{ $type }}
  {{- if ne $type "ClusterIP" }}
  externalTrafficPolicy: {{ $external.trafficPolicy | default "Cluster" }}
  {{- end }}
  selector:
    {{- include "skein.selector" $ | nindent 4 }}
    {{- if not $external.relay }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $ordinal }}
  # A broker can lead partitions before it is ready and while it terminates.
  publishNotReadyAddresses: true
    {{- end }}
  ports:
    - name: kafka-external
      port: 9094
      targetPort: kafka-external
      {{- if eq $type "NodePort" }}
      nodePort: {{ include "skein.kafkaFirstNodePort" $ | add $ordinal }}
      {{- end }}
{{- end }}

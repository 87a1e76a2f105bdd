{{- if .Values.networkPolicy }}
{{- $from := .Values.networkPolicyFrom | default dict }}
{{- $restricted := or $from.clients $from.metrics }}
# Restricts the inter-broker ports to broker pods.{{ if not $restricted }} Client and metrics ports stay open.{{ end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "skein.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: client
        - port: producer
        - port: consumer
        {{- if not $restricted }}
        - port: metrics
        {{- end }}
        - port: binary
        {{- range $name, $_ := include "skein.kafkaPorts" . | fromYaml }}
        - port: {{ $name }}
        {{- end }}
      {{- with $from.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        - podSelector: # the CLI under kubectl exec
            matchLabels:
              {{- include "skein.selector" $ | nindent 14 }}
        {{- if include "skein.applies" $ }}
        - podSelector:
            matchLabels:
              {{- include "skein.applySelector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
    {{- if $restricted }}
    - ports:
        - port: metrics
      {{- with $from.metrics }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "skein.selector" . | nindent 14 }}
      ports:
        - port: gossip
        - port: gossip-data
{{- end }}

{{- if .Values.networkPolicy }}
# Restricts the inter-broker ports to broker pods. Client and metrics ports stay open.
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
        - port: metrics
        - port: binary
    - from:
        - podSelector:
            matchLabels:
              {{- include "skein.selector" . | nindent 14 }}
      ports:
        - port: gossip
        - port: gossip-data
{{- end }}

{{- if (.Values.ingress).enabled }}
{{- $ingress := .Values.ingress }}
{{- $host := required "ingress.enabled=true needs ingress.host, such as skein.example.com" $ingress.host }}
# The web console and the HTTP API. Kafka clients cannot use an Ingress.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  {{- with $ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - hosts: [{{ quote $host }}]
      secretName: {{ quote . }}
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "skein.name" . }}
                port:
                  name: client
{{- end }}

{{- $kafka := include "skein.kafkaPorts" . | fromYaml -}}
# The entry point for clients. Any broker can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "skein.selector" . | nindent 4 }}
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
    {{- if $kafka }}
    - name: kafka
      port: 9092
      targetPort: kafka
    {{- end }}
---
# Gives each broker a DNS name, such as skein-0.skein-brokers, even while unready or terminating.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "skein.name" . }}-brokers
  labels:
    {{- include "skein.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "skein.selector" . | nindent 4 }}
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
    {{- if $kafka }}
    - name: kafka
      port: 9092
      targetPort: kafka
    {{- end }}
    - name: gossip
      port: 9255
      targetPort: gossip
    - name: gossip-data
      port: 9256
      targetPort: gossip-data

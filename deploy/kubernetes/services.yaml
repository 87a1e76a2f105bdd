# The entry point for clients. Any broker can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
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

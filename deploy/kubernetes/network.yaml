# Restricts the inter-broker ports to broker pods. Client and metrics ports stay open.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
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
        - port: metrics
        - port: binary
        - port: kafka
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: skein
              app.kubernetes.io/instance: skein
      ports:
        - port: gossip
        - port: gossip-data

# Brokers read the cluster size from their StatefulSet, and their addresses from EndpointSlices.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [skein]
    verbs: [get, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: skein
  labels:
    app.kubernetes.io/name: skein
    app.kubernetes.io/instance: skein
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: skein
subjects:
  - kind: ServiceAccount
    name: skein

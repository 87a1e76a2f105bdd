# Brokers read the cluster size from their StatefulSet, and their addresses from EndpointSlices.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ include "skein.name" . }}]
    verbs: [get, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "skein.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "skein.name" . }}
{{- if .Values.zoneFromNode }}
{{- $role := printf "%s.%s" (include "skein.name" .) .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ include "skein.name" . }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}

{{- if ((.Values.security).certManager).enabled }}
{{- range $name, $spec := include "skein.certificates" . | fromYaml }}
{{- if not $spec.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-root
  labels:
    {{- include "skein.labels" $ | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  labels:
    {{- include "skein.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}-ca
  commonName: {{ $name }}-ca
  isCA: true
  duration: 87600h
  # Renewal keeps the key, so distributed copies of the CA stay valid.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef:
    name: {{ $name }}-root
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  labels:
    {{- include "skein.labels" $ | nindent 4 }}
spec:
  ca:
    secretName: {{ $name }}-ca
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels:
    {{- include "skein.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  {{- $spec.issuerRef | default (dict "name" (print $name "-ca")) | set $spec "issuerRef" | toYaml | nindent 2 }}
{{- end }}
{{- end }}

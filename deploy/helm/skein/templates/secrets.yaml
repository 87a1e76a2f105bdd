{{- /*
Generated secrets are copied from the live cluster, so upgrades do not change them. Each certificate
has its own CA, whose key no pod mounts. That CA signs a new certificate when the names change.
*/}}
{{- define "skein.generatedSecret" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}
  labels:
    {{- include "skein.labels" .root | nindent 4 }}
  annotations:
    # Like the volumes, secrets survive uninstalling.
    helm.sh/resource-policy: keep
    {{- with .checksum }}
    skein/certificate-checksum: {{ quote . }}
    {{- end }}
type: {{ .type | default "kubernetes.io/tls" }}
data:
  {{- toYaml .data | nindent 2 }}
{{- end }}

{{- if include "skein.security" . }}
  {{- $passwords := list }}
  {{- if not .Values.security.adminSecret }}
    {{- $passwords = append $passwords (print (include "skein.name" .) "-admin") }}
  {{- end }}
  {{- range $user := (.Values.apply).users }}
    {{- if not $user.passwordSecret }}
      {{- $passwords = append $passwords (include "skein.userSecret" (list $ $user)) }}
    {{- end }}
  {{- end }}
  {{- range $name := $passwords }}
    {{- $data := (lookup "v1" "Secret" $.Release.Namespace $name).data | default (dict "password" (randAlphaNum 32 | b64enc)) }}
    {{- include "skein.generatedSecret" (dict "root" $ "name" $name "type" "Opaque" "data" $data) }}
  {{- end }}

  {{- if not (.Values.security.certManager).enabled }}
    {{- range $name, $spec := include "skein.certificates" . | fromYaml }}
      {{- $caName := print $name "-ca" }}
      {{- $ca := (lookup "v1" "Secret" $.Release.Namespace $caName).data }}
      {{- if not $ca }}
        {{- $new := genCA $caName 3650 }}
        {{- $ca = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
      {{- end }}
      {{- include "skein.generatedSecret" (dict "root" $ "name" $caName "data" $ca) }}

      {{- $caCert := get $ca "tls.crt" }}
      {{- $checksum := list $caCert $spec.dnsNames $spec.ipAddresses | toJson | sha256sum }}
      {{- $live := lookup "v1" "Secret" $.Release.Namespace $name }}
      {{- $data := $live.data }}
      {{- if ne $checksum (dig "metadata" "annotations" "skein/certificate-checksum" "" $live) }}
        {{- $new := genSignedCert $name $spec.ipAddresses $spec.dnsNames 3650 (buildCustomCert $caCert (get $ca "tls.key")) }}
        {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" $caCert }}
      {{- end }}
      {{- include "skein.generatedSecret" (dict "root" $ "name" $name "data" $data "checksum" $checksum) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /*
Generated certificates are copied from the live cluster, so upgrades do not change them. Each has its
own CA, whose key no pod mounts. That CA signs a new certificate when the names change.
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
    {{- with .annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
type: {{ .type | default "kubernetes.io/tls" }}
data:
  {{- toYaml .data | nindent 2 }}
{{- end }}

{{- /*
The Secret with a generated password, given the root and its name. A hook creates it, and no revision
contains it, because a rollback would restore that copy.

A stored revision may have a copy all the same. Before 4.2, Helm refuses to roll back to such a
revision from one without the Secret. With those versions, the copy therefore stays until someone edits
the password. From then on, that refusal protects the new password.

A release without apply values must install with --no-hooks, and its brokers need the admin password.
The revision that generates that password therefore has a copy too.
*/}}
{{- define "skein.generatedPassword" }}
  {{- $root := index . 0 }}{{ $name := index . 1 }}
  {{- $live := lookup "v1" "Secret" $root.Release.Namespace $name }}
  {{- $annotations := dig "metadata" "annotations" dict $live }}
  {{- $data := $live.data | default (dict "password" (randAlphaNum 32 | b64enc)) }}
  {{- $secret := dict "root" $root "name" $name "type" "Opaque" "data" $data }}
  {{- /* A Secret that was replaced by hand lacks this annotation, and Helm would delete it as it leaves the
  release. The hook then creates it again, with the same password. */}}
  {{- $isKept := hasKey $annotations "helm.sh/resource-policy" }}

  {{- if not (include "skein.seesCluster" $root) }}
    {{- include "skein.generatedSecret" $secret }}
  {{- else if not (or $live (include "skein.applies" $root)) }}
    {{- include "skein.generatedSecret" (set $secret "annotations" (dict "skein/edited-at" "0")) }}
  {{- else if not (and $live.data $isKept) }}
    {{- /* The release's name lets an older chart adopt the Secret. */}}
    {{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "meta.helm.sh/release-name" $root.Release.Name "meta.helm.sh/release-namespace" $root.Release.Namespace }}
    {{- include "skein.generatedSecret" (set $secret "annotations" $hook) }}
  {{- else if regexMatch `^v?(3|4\.[01])\b` $root.Capabilities.HelmVersion.Version }}
    {{- $editedAt := include "skein.writtenAt" (list $live "password" false) }}
    {{- $isUnchanged := eq $editedAt (get $annotations "skein/edited-at" | default $editedAt) }}
    {{- if and $isUnchanged (not (hasKey $annotations "helm.sh/hook")) }}
      {{- include "skein.generatedSecret" (set $secret "annotations" (dict "skein/edited-at" $editedAt)) }}
    {{- end }}
  {{- end }}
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
    {{- include "skein.generatedPassword" (list $ $name) }}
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
      {{- include "skein.generatedSecret" (dict "root" $ "name" $name "data" $data "annotations" (dict "skein/certificate-checksum" $checksum)) }}
    {{- end }}
  {{- end }}
{{- end }}

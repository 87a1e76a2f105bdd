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
The Secret with a generated password, given the root and its name. A rollback restores every object of a
revision, so no revision may be able to write a password that was replaced:

  - A hook creates the Secret, and hooks are no part of a revision.
  - A stored revision may have a copy all the same, always of the type Opaque. The hook uses another type,
    and Kubernetes rejects a change of type. A password that was replaced is therefore moved to the hook.
  - Until then, the copy is current and must stay restorable. Before 4.2, Helm refuses to roll back to a
    revision with the Secret from one without. With those versions, new revisions repeat the copy.
*/}}
{{- define "skein.generatedPassword" }}
  {{- $root := index . 0 }}{{ $name := index . 1 }}
  {{- $live := lookup "v1" "Secret" $root.Release.Namespace $name }}
  {{- if and $live.data (not (hasKey $live.data "password")) }}
    {{- /* Helm would delete the Secret before it runs the hook, and Kubernetes would then reject the hook's copy. */}}
    {{- fail (printf "the Secret %s exists and has no key \"password\". Add that key, or name another Secret in security.adminSecret or the user's passwordSecret" $name) }}
  {{- end }}
  {{- $data := $live.data | default (dict "password" (randAlphaNum 32 | b64enc)) }}
  {{- $secret := dict "root" $root "name" $name "data" $data }}
  {{- $isCopy := not (dig "metadata" "annotations" "helm.sh/hook" "" $live) }}
  {{- $helmNeedsCopy := regexMatch `^v?(3|4\.[01])\b` $root.Capabilities.HelmVersion.Version }}

  {{- if include "skein.needsPasswordHook" (list $root $live) }}
    {{- /* The release's name lets an older chart adopt the Secret. */}}
    {{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "meta.helm.sh/release-name" $root.Release.Name "meta.helm.sh/release-namespace" $root.Release.Namespace }}
    {{- include "skein.generatedSecret" (merge (dict "type" "kubernetes.io/basic-auth" "annotations" $hook) $secret) }}
  {{- else if and $isCopy $helmNeedsCopy }}
    {{- include "skein.generatedSecret" (set $secret "type" "Opaque") }}
  {{- end }}
{{- end }}

{{- /*
"true" if the hook must create a generated password's Secret, given the root and the live Secret. It keeps
any password that the Secret has. A Secret that was replaced by hand lacks the resource policy, and Helm would
delete it as it leaves the release.
*/}}
{{- define "skein.needsPasswordHook" -}}
{{- $root := index . 0 }}{{ $live := index . 1 -}}
{{- $annotations := dig "metadata" "annotations" dict $live -}}
{{- $isKept := hasKey $annotations "helm.sh/resource-policy" -}}
{{- $isCopy := not (hasKey $annotations "helm.sh/hook") -}}
{{- $isEdited := include "skein.writtenAt" (list $live "password" false) | int -}}
{{- $noRevisionHasIt := or $isEdited $root.Release.IsInstall -}}
{{- if or (not $live.data) (not $isKept) (and $isCopy $noRevisionHasIt) }}true{{ end -}}
{{- end }}

{{- /*
Without lookups, every rendering would replace the generated Secrets. This also keeps the default from
locking out the clients of an open cluster that the chart cannot see.
*/}}
{{- define "skein.checkOwnSecrets" -}}
{{- $s := .Values.security | default dict -}}
{{- $missing := list -}}
{{- if not $s.adminSecret }}{{ $missing = append $missing "security.adminSecret" }}{{ end -}}
{{- if not ($s.certManager).enabled -}}
  {{- if not $s.tlsSecret }}{{ $missing = append $missing "security.tlsSecret" }}{{ end -}}
  {{- if not $s.peerTLSSecret }}{{ $missing = append $missing "security.peerTLSSecret" }}{{ end -}}
{{- end -}}
{{- range (.Values.apply).users -}}
  {{- if not .passwordSecret }}{{ $missing = append $missing (print "the passwordSecret of " .name) }}{{ end -}}
{{- end -}}
{{- if $missing -}}
  {{- fail (printf "the chart cannot see the cluster, as in Argo CD and `helm template`, so it cannot generate Secrets. For a secured cluster, set %s. For an open one, set security.enabled=false. For a preview, use --dry-run=server; see docs/deploy/gitops.md" (join ", " $missing)) -}}
{{- end -}}
{{- end }}

{{- if include "skein.security" . }}
  {{- if not (include "skein.seesCluster" .) }}{{ include "skein.checkOwnSecrets" . }}{{ end }}
  {{- $passwords := list }}
  {{- if not (.Values.security).adminSecret }}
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

  {{- if not ((.Values.security).certManager).enabled }}
    {{- range $name, $spec := include "skein.certificates" . | fromYaml }}
      {{- $caName := print $name "-ca" }}
      {{- $ca := (lookup "v1" "Secret" $.Release.Namespace $caName).data }}
      {{- if not $ca }}
        {{- $new := genCA $caName 3650 }}
        {{- $ca = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
      {{- end }}
      {{- include "skein.generatedSecret" (dict "root" $ "name" $caName "data" $ca) }}

      {{- $caCert := get $ca "tls.crt" }}
      {{- $checksum := include "skein.certificateChecksum" (list $caCert $spec) }}
      {{- $live := lookup "v1" "Secret" $.Release.Namespace $name }}
      {{- $data := $live.data }}
      {{- if ne $checksum (dig "metadata" "annotations" "skein/certificate-checksum" "" $live) }}
        {{- /* An RSA signature costs so much that a broker with little CPU time misses its heartbeats. */}}
        {{- $key := genPrivateKey "ecdsa" }}
        {{- $issuer := buildCustomCert $caCert (get $ca "tls.key") }}
        {{- $new := genSignedCertWithKey $name $spec.ipAddresses $spec.dnsNames 3650 $issuer $key }}
        {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" $caCert }}
      {{- end }}
      {{- include "skein.generatedSecret" (dict "root" $ "name" $name "data" $data "annotations" (dict "skein/certificate-checksum" $checksum)) }}
    {{- end }}
  {{- end }}
{{- end }}

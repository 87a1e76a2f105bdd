{{- /*
An upgrade or a reinstall must neither open a secured cluster nor lock out any cluster's clients. The chart
compares the security state of the existing cluster with the one that it renders. A state has the effective
security settings, whichever value or variable gave them, and the Secrets that the pods mount for them.

  - No mode moves directly between off and required. Between them comes optional, or else clients and old
    pods could not connect to new pods.
  - A default decides nothing about an existing cluster. Unless security.enabled is true or false, nothing in
    the state may change to its default, as it does when a value is forgotten.

The StatefulSet shows how the cluster runs. It may be deleted while the volumes stay, so a ConfigMap that
survives uninstalling has the same state. Volumes without either are of an unknown cluster.
*/}}

{{- /*
A state as YAML, given settings by name, variables that override them, and the Secret for each directory in
/etc/skein. It always has the three modes.
*/}}
{{- define "skein.securityState" -}}
{{- $settings := index . 0 }}{{ $env := index . 1 }}{{ $secrets := index . 2 -}}
{{- range $env -}}
  {{- if hasPrefix "SKEIN_" .name -}}
    {{- $value := empty .valueFrom | ternary .value "(valueFrom)" -}}
    {{- $_ := set $settings (trimPrefix "SKEIN_" .name | lower | replace "_" "-") $value -}}
  {{- end -}}
{{- end -}}
{{- $state := dict -}}
{{- range $name, $value := $settings -}}
  {{- if and $value (regexMatch "^(auth$|admin-|oidc-|tls-|peer-tls-)" $name) -}}
    {{- $_ := set $state $name (toString $value) -}}
  {{- end -}}
{{- end -}}
{{- $_ := $state.auth | default "off" | trim | lower | set $state "auth" -}}
{{- range list "tls" "peer-tls" -}}
  {{- $mode := get $state (print . "-mode") | default "required" | trim | lower -}}
  {{- $_ := hasKey $state (print . "-cert-file") | ternary $mode "off" | set $state (print . "-mode") -}}
{{- end -}}
{{- range $dir, $value := dict "admin" "adminSecret" "tls" "tlsSecret" "peer-tls" "peerTLSSecret" "client-ca" "clientCASecret" -}}
  {{- with get $secrets $dir }}{{ $_ := set $state (print "security." $value) . }}{{ end -}}
{{- end -}}
{{- toYaml $state -}}
{{- end }}

{{- /* The existing cluster's state. It is empty for a new cluster, and auth is "unknown" for an unknown one. */}}
{{- define "skein.previousSecurity" -}}
{{- $name := include "skein.name" . -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if $live -}}
  {{- $env := list }}{{ $secrets := dict -}}
  {{- range dig "spec" "template" "spec" "containers" list $live -}}
    {{- if eq .name "broker" }}{{ $env = .env }}{{ end -}}
  {{- end -}}
  {{- range dig "spec" "template" "spec" "volumes" list $live -}}
    {{- if .secret }}{{ $_ := set $secrets .name .secret.secretName }}{{ end -}}
  {{- end -}}
  {{- include "skein.securityState" (list dict $env $secrets) -}}
{{- else if include "skein.volumes" . | int -}}
  {{- $record := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-security") -}}
  {{- $record.data | default (dict "auth" "unknown") | toYaml -}}
{{- end -}}
{{- end }}

{{- /* Rejects a step between off and required, given the previous and the next state. */}}
{{- define "skein.checkModeSteps" -}}
{{- $previous := index . 0 }}{{ $next := index . 1 -}}
{{- range $name := list "auth" "tls-mode" "peer-tls-mode" -}}
  {{- $step := print (get $previous $name) " to " (get $next $name) -}}
  {{- $change := printf "this would change %s from %s" $name $step -}}
  {{- $inSteps := printf "To change it, roll out security.mode=optional first, or %s=optional if settings or env has it; see docs/deploy/security.md" $name -}}
  {{- if eq $step "required to off" -}}
    {{- fail (printf "the existing cluster is secured, and %s. Set security.enabled=true, or repeat the settings or env that secured it. %s" $change $inSteps) -}}
  {{- else if eq $step "off to required" -}}
    {{- if and (eq $name "auth") (eq (get $previous "tls-mode") "off") -}}
      {{- fail (printf "the existing cluster is open, and %s, which locks out its clients. Set security.enabled=false to keep it open. %s" $change $inSteps) -}}
    {{- end -}}
    {{- fail (printf "%s, which locks out the existing cluster's clients or brokers. Repeat the release's values, with security.enabled=false if only settings or env secured it. %s" $change $inSteps) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* Rejects changes to a default, given the root, the previous and the next state. */}}
{{- define "skein.checkForgottenSecurity" -}}
{{- $root := index . 0 }}{{ $previous := index . 1 }}{{ $next := index . 2 -}}
{{- $bare := dict "Values" (pick $root.Values "name") "Release" $root.Release "Chart" $root.Chart -}}
{{- $settings := include "skein.securitySettings" $bare | fromYaml -}}
{{- $defaults := include "skein.securityState" (list $settings list (include "skein.secrets" $bare | fromYaml)) | fromYaml -}}
{{- $lost := list -}}
{{- range $name, $old := $previous -}}
  {{- $new := get $next $name -}}
  {{- if and (ne $new $old) (eq $new (get $defaults $name)) }}{{ $lost = append $lost (print $name "=" $old) }}{{ end -}}
{{- end -}}

{{- /* A certificate's issuer and names show only in its Secret. */ -}}
{{- if not (($root.Values.security).certManager).enabled -}}
  {{- $defaultSpecs := include "skein.certificates" $bare | fromYaml -}}
  {{- range $name, $spec := include "skein.certificates" $root | fromYaml -}}
    {{- $live := lookup "v1" "Secret" $root.Release.Namespace $name -}}
    {{- if and $live.data (has $name (values $previous)) -}}
      {{- $checksum := dig "metadata" "annotations" "skein/certificate-checksum" "" $live -}}
      {{- $isRenamed := ne $checksum (include "skein.certificateChecksum" (list (get $live.data "ca.crt") $spec)) -}}
      {{- $default := get $defaultSpecs $name -}}
      {{- $hasDefaultNames := and (deepEqual $spec.dnsNames $default.dnsNames) (deepEqual $spec.ipAddresses $default.ipAddresses) -}}
      {{- if not $checksum -}}
        {{- $lost = append $lost (printf "the certificate in %s, from security.certManager or your own" $name) -}}
      {{- else if and $isRenamed $hasDefaultNames -}}
        {{- $lost = append $lost (printf "names of the certificate in %s, such as security.extraDNSNames" $name) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- if has "auth=unknown" $lost -}}
  {{- fail "volume claims exist, and the chart cannot tell whether their cluster is secured. If it is, set security.enabled=true and its other security values. If it is open, set security.enabled=false" -}}
{{- else if $lost -}}
  {{- $remedy := "Repeat the release's values" -}}
  {{- if has "tls-mode=optional" $lost }}{{ $remedy = "Set security.mode=optional and the release's other values" }}{{ end -}}
  {{- fail (printf "the existing cluster would lose %s. %s to keep that, or set security.enabled=true to accept the change" (join "; " $lost) $remedy) -}}
{{- end -}}
{{- end }}

{{- if include "skein.seesCluster" . }}
{{- $settings := include "skein.settings" . | fromYaml }}
{{- $next := include "skein.securityState" (list $settings .Values.env (include "skein.secrets" . | fromYaml)) | fromYaml }}
{{- $previous := include "skein.previousSecurity" . | fromYaml }}
{{- include "skein.checkModeSteps" (list $previous $next) }}
{{- if not (kindIs "bool" (.Values.security).enabled) }}
  {{- include "skein.checkForgottenSecurity" (list . $previous $next) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "skein.name" . }}-security
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- toYaml $next | nindent 2 }}
{{- end }}

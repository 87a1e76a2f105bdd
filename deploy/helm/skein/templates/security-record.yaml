{{- /*
An upgrade or a reinstall must neither open a secured cluster nor lock out an open one's clients.

  - The modes off and required are never adjacent. Between them comes optional, or else old and new pods
    could not connect to each other.
  - A default decides nothing about an existing cluster. Unless security.enabled is true or false, the
    chart stops if it would start to require a login, or replace the operator's Secret with its own.

The StatefulSet shows how the cluster runs. It may be deleted while the volumes stay, so a ConfigMap that
survives uninstalling has the same facts. Volumes without either are of an unknown cluster.
*/}}

{{- /*
The existing cluster's mode, and the Secret for each directory in /etc/skein, as YAML. The mode may also be
"off" or "unknown". It is missing for a new cluster.
*/}}
{{- define "skein.previousSecurity" -}}
{{- $name := include "skein.name" . -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $previous := dict -}}
{{- if $live -}}
  {{- $_ := dig "metadata" "annotations" "skein/security" "off" $live | set $previous "mode" -}}
  {{- range dig "spec" "template" "spec" "volumes" list $live -}}
    {{- if .secret }}{{ $_ := set $previous .name .secret.secretName }}{{ end -}}
  {{- end -}}
{{- else if include "skein.volumes" . | int -}}
  {{- $record := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-security") -}}
  {{- $previous = $record.data | default (dict "mode" "unknown") -}}
{{- end -}}
{{- toYaml $previous -}}
{{- end }}

{{- if include "skein.seesCluster" . }}
{{- $mode := include "skein.security" . | default "off" }}
{{- $previous := include "skein.previousSecurity" . | fromYaml }}
{{- $was := $previous.mode | default "" }}

{{- if and (eq $was "required") (eq $mode "off") }}
  {{- fail "the existing cluster is secured, and this would open it to anyone. Set security.enabled=true. To open it, roll out security.mode=optional first" }}
{{- end }}
{{- if and (eq $was "off") (eq $mode "required") }}
  {{- fail "the existing cluster is open, and this would lock out its clients. Set security.enabled=false to keep it open. To secure it, roll out security.mode=optional first; see docs/deploy/security.md" }}
{{- end }}

{{- if not (kindIs "bool" (.Values.security).enabled) }}
  {{- if and (eq $was "unknown") (eq $mode "required") }}
    {{- fail "volume claims exist, and the chart cannot tell whether their cluster is secured. If it is, set security.enabled=true and its other security values. If it is open, set security.enabled=false" }}
  {{- end }}
  {{- if and (eq $was "optional") (eq $mode "required") }}
    {{- fail "the existing cluster admits anonymous clients, and this would lock them out. Set security.mode=optional to keep them, or security.enabled=true to require a login" }}
  {{- end }}
  {{- range $dir, $value := dict "admin" "adminSecret" "tls" "tlsSecret" "peer-tls" "peerTLSSecret" }}
    {{- $generated := print (include "skein.name" $) "-" $dir }}
    {{- $used := get $previous $dir | default $generated }}
    {{- $isOmitted := not (get ($.Values.security | default dict) $value) }}
    {{- if and $isOmitted (ne $used $generated) }}
      {{- fail (printf "the existing cluster uses the Secret %[1]s. Set security.%[2]s=%[1]s to keep it, or security.enabled=true to replace it with a generated one" $used $value) }}
    {{- end }}
  {{- end }}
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
  {{- set (include "skein.secrets" . | fromYaml) "mode" $mode | toYaml | nindent 2 }}
{{- end }}

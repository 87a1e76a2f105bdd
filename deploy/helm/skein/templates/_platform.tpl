{{/*
The id of the brokers' user and group, or nothing if the platform assigns them.

OpenShift rejects ids outside the namespace's range, unless an administrator has made an exception.
"auto" therefore omits them there, but keeps the id of an existing StatefulSet, which owns its files.
*/}}
{{- define "skein.userID" -}}
{{- $id := .Values.userID | default "auto" -}}
{{- if eq (toString $id) "auto" -}}
  {{- $id = 65532 -}}
  {{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
    {{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "skein.name" .) -}}
    {{- $id = dig "spec" "template" "spec" "securityContext" "runAsUser" "platform" $live -}}
  {{- end -}}
{{- end -}}
{{- if ne (toString $id) "platform" }}{{ int64 $id }}{{ end -}}
{{- end }}

{{/*
The pods' annotations, as YAML.

Istio's classic sidecar exits five seconds after SIGTERM, which cuts off a broker that is still
draining. A native sidecar stops after the broker. Kubernetes runs those by default from 1.29.
*/}}
{{- define "skein.podAnnotations" -}}
{{- $annotations := dict -}}
{{- if semverCompare ">=1.29.0-0" .Capabilities.KubeVersion.Version -}}
  {{- $annotations = dict "sidecar.istio.io/nativeSidecar" "true" -}}
{{- end -}}
{{- mergeOverwrite $annotations (.Values.podAnnotations | default dict) | toYaml -}}
{{- end }}

{{/* "true" if the apply values list anything. */}}
{{- define "skein.applies" -}}
{{- if .Values.apply | default dict | values | compact }}true{{ end -}}
{{- end }}

{{/* The labels of the Job's pod. They differ from the brokers', or the Services would select it. */}}
{{- define "skein.applySelector" -}}
app.kubernetes.io/name: skein-apply
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The name of the Secret with a user's password, given the root and the user. */}}
{{- define "skein.userSecret" -}}
{{- $root := index . 0 }}{{ $user := index . 1 -}}
{{- if $user.passwordSecret -}}
  {{- $user.passwordSecret -}}
{{- else if regexMatch "^[a-z0-9]+((-+|[.])[a-z0-9]+)*$" $user.name -}}
  {{- include "skein.name" $root }}-user-{{ $user.name -}}
{{- else -}}
  {{- fail (printf "apply.users: %q cannot be part of a Secret's name; use lowercase letters, digits and dashes, or set its passwordSecret" $user.name) -}}
{{- end -}}
{{- end }}

{{/* The file for `broker apply`. Each user's password is mounted beside it. */}}
{{- define "skein.applyFile" -}}
{{- $file := dict -}}
{{- range $section, $entries := .Values.apply -}}
  {{- if $entries }}{{ $_ := set $file $section $entries }}{{ end -}}
{{- end -}}
{{- if and (or $file.users $file.acls $file.quotas) (not (include "skein.security" .)) -}}
  {{- fail "apply.users, apply.acls and apply.quotas need security.enabled=true" -}}
{{- end -}}
{{- $users := list -}}
{{- $seen := dict -}}
{{- range $i, $user := $file.users -}}
  {{- if hasKey $seen $user.name }}{{ fail (printf "apply.users: %q is listed twice" $user.name) }}{{ end -}}
  {{- $_ := set $seen $user.name true -}}
  {{- $users = append $users (dict "name" $user.name "passwordFile" (printf "password-%d" $i)) -}}
{{- end -}}
{{- if $users }}{{ $_ := set $file "users" $users }}{{ end -}}
{{- /* toYaml drops a final line break, which could belong to the last value. */ -}}
{{- toYaml $file }}
...
{{- end }}

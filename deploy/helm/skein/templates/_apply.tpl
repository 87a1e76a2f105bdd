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

{{/*
The name of the file with a user's password, given the root and the user. It is derived from the user
and its Secret, so that a Job never finds another password under that name.
*/}}
{{- define "skein.passwordFile" -}}
password-{{ list (index . 1).name (include "skein.userSecret" .) | toJson | sha256sum | trunc 16 }}
{{- end }}

{{/* The name of the file with a token, or of the directory with an SQS key, given its entry. */}}
{{- define "skein.tokenFile" -}}
token-{{ list .secret (.sqs | default false) | toJson | sha256sum | trunc 16 }}
{{- end }}

{{/*
The name of the object that an entry configures, such as topics/emails, given its list and the entry.
All ACLs of a principal form one object, however they spell it, because they are replaced together.
*/}}
{{- define "skein.applyObject" -}}
{{- $section := index . 0 }}{{ $entry := index . 1 -}}
{{- $name := $entry.name | default $entry.secretFile -}}
{{- if hasKey $entry "principal" -}}
  {{- $name = regexReplaceAll "^user:" (lower $entry.principal) "" -}}
{{- end -}}
{{ $section }}/{{ $name }}
{{- end }}

{{/*
A file for `broker apply`, given the root and optionally the objects to include, as the keys of a dict.
Each password and token is mounted beside it.
*/}}
{{- define "skein.applyFile" -}}
{{- $root := first . }}{{ $includesAll := eq (len .) 1 }}{{ $included := last . -}}
{{- $file := dict -}}
{{- range $section, $entries := $root.Values.apply -}}
  {{- $selected := list -}}
  {{- range $entry := $entries -}}
    {{- if eq $section "users" -}}
      {{- $entry = dict "name" $entry.name "passwordFile" (include "skein.passwordFile" (list $root $entry)) -}}
    {{- else if eq $section "tokens" -}}
      {{- $entry = set (omit $entry "secret" "sqs") "secretFile" (include "skein.tokenFile" $entry) -}}
    {{- end -}}
    {{- if or $includesAll (hasKey $included (include "skein.applyObject" (list $section $entry))) -}}
      {{- $selected = append $selected $entry -}}
    {{- end -}}
  {{- end -}}
  {{- if $selected }}{{ $_ := set $file $section $selected }}{{ end -}}
{{- end -}}
{{- /* toYaml drops a final line break, which could belong to the last value. */ -}}
{{- toYaml $file }}
...
{{- end }}

{{/* Rejects mistakes in the apply values that the schema cannot express. */}}
{{- define "skein.checkApply" -}}
{{- $apply := .Values.apply -}}
{{- if and (or $apply.users $apply.acls $apply.quotas) (not (include "skein.security" .)) -}}
  {{- fail "apply.users, apply.acls and apply.quotas need security.enabled=true" -}}
{{- end -}}
{{- if and $apply.tokens (not (include "skein.security" .)) -}}
  {{- fail "apply.tokens needs security.enabled=true" -}}
{{- end -}}
{{- $tokenFiles := dict -}}
{{- range $apply.tokens -}}
  {{- $file := include "skein.tokenFile" . -}}
  {{- if hasKey $tokenFiles $file }}{{ fail (printf "apply.tokens: the Secret %q is listed twice" .secret) }}{{ end -}}
  {{- $_ := set $tokenFiles $file true -}}
{{- end -}}
{{- $seen := dict -}}
{{- range $apply.users -}}
  {{- if hasKey $seen .name }}{{ fail (printf "apply.users: %q is listed twice" .name) }}{{ end -}}
  {{- $_ := set $seen .name true -}}
{{- end -}}
{{- range $section, $entries := $apply -}}
  {{- range $i, $entry := $entries -}}
    {{- /* A schedule's record may be empty or contain null. */ -}}
    {{- include "skein.checkBlanks" (list (printf "apply.%s[%d]" $section $i) (omit $entry "value" "headers")) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/*
Rejects keys without a value, given a path and a dict. Helm reads them as null, or as "" from --set.
`broker apply` would take null as an order to reset the setting, which can delete records.
For some keys, "" is a released spelling of "none". For others, null changes nothing.
*/}}
{{- define "skein.checkBlanks" -}}
{{- $path := index . 0 -}}
{{- $mayBeEmpty := list "cron" "deadLetterTopic" "key" "maxRate" "passwordSecret" "push" "timeZone" -}}
{{- $mayBeNull := list "config" "partitions" -}}
{{- range $key, $value := index . 1 -}}
  {{- $isNull := and (kindIs "invalid" $value) (not (has $key $mayBeNull)) -}}
  {{- $isEmpty := and (eq (toString $value | trim) "") (not (has $key $mayBeEmpty)) -}}
  {{- if or $isNull $isEmpty -}}
    {{- fail (printf "%s.%s has no value. Give it one or remove the key. To reset a setting of a topic or queue, write: default" $path $key) -}}
  {{- else if kindIs "map" $value -}}
    {{- include "skein.checkBlanks" (list (print $path "." $key) $value) -}}
  {{- end -}}
{{- end -}}
{{- end }}

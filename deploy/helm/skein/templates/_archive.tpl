{{/* The settings that .Values.archive implies, as YAML. The keys are added as references to their Secret. */}}
{{- define "skein.archiveSettings" -}}
{{- $a := .Values.archive | default dict -}}
{{- range list "archive-access-key" "archive-secret-key" "archive-session-token" -}}
  {{- if hasKey ($.Values.settings | default dict) . -}}
    {{- fail (printf "settings.%s would be readable in the StatefulSet; use archive.secret" .) -}}
  {{- end -}}
{{- end -}}
{{- if and $a.url $a.claim -}}
  {{- fail "archive.claim cannot be combined with archive.url" -}}
{{- else if and $a.url (eq (empty $a.secret) (empty $a.workloadIdentity)) -}}
  {{- fail "archive.url needs either archive.secret or archive.workloadIdentity=true" -}}
{{- else if and (not $a.url) (or $a.endpoint $a.region $a.hostStyle $a.caSecret $a.encryption $a.secret $a.workloadIdentity) -}}
  {{- fail "archive.endpoint, region, hostStyle, caSecret, encryption, secret and workloadIdentity need archive.url" -}}
{{- end -}}
{{- $url := $a.url | default (empty $a.claim | ternary "" "file:///archive") -}}
{{- $ca := empty $a.caSecret | ternary "" "/etc/skein/archive-ca/ca.crt" -}}
{{- range $name, $value := dict "url" $url "endpoint" $a.endpoint "region" $a.region "host-style" $a.hostStyle "ca-file" $ca "encryption" $a.encryption "workload-identity" $a.workloadIdentity }}
{{- if $value }}
archive-{{ $name }}: {{ quote $value }}
{{- end }}
{{- end }}
{{- end }}

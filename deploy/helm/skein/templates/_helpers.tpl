{{/* The base name of all objects: the release name, with "-skein" appended unless present. */}}
{{- define "skein.name" -}}
{{- $name := .Values.name | default (ternary .Release.Name (printf "%s-skein" .Release.Name) (contains "skein" .Release.Name)) -}}
{{- $name | trunc 45 | trimSuffix "-" -}}
{{- end }}

{{- define "skein.selector" -}}
app.kubernetes.io/name: skein
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "skein.labels" -}}
{{ include "skein.selector" . }}
app.kubernetes.io/version: {{ include "skein.tag" . | splitList "@" | first | trunc 63 | trimAll "-_." | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{/* The image tag. A number cannot be converted back, because YAML reads 1.10 as 1.1 and 1.0 as 1. */}}
{{- define "skein.tag" -}}
{{- if not (has (kindOf .Values.image.tag) (list "string" "invalid")) -}}
  {{- fail "image.tag was read as a number. Quote it in a values file, or use --set-string image.tag=TAG" -}}
{{- end -}}
{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The image reference. image.digest replaces a digest that is part of image.tag. */}}
{{- define "skein.image" -}}
{{- $tag := include "skein.tag" . -}}
{{- with .Values.image.digest }}{{ $tag = printf "%s@%s" (splitList "@" $tag | first) . }}{{ end -}}
{{ .Values.image.repository }}:{{ $tag }}
{{- end }}

{{/* A setting as text. Helm reads numbers as floats and would print 1048576 as 1.048576e+06. */}}
{{- define "skein.text" -}}
{{- if kindIs "float64" . }}{{ toJson . }}{{ else }}{{ . }}{{ end }}
{{- end }}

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
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end }}

{{/*
The image tag. A number cannot be converted back, because YAML reads 1.10 as 1.1 and 1.0 as 1.
A tag cannot contain the "+" of a version, which Helm also writes as "_" in a registry.
*/}}
{{- define "skein.tag" -}}
{{- if not (has (kindOf .Values.image.tag) (list "string" "invalid")) -}}
  {{- fail "image.tag was read as a number. Quote it in a values file, or use --set-string image.tag=TAG" -}}
{{- end -}}
{{ .Values.image.tag | default .Chart.AppVersion | replace "+" "_" }}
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

{{/*
"true" if lookups work. They do not in `helm template`, and therefore in Argo CD. Before an install,
a list tells the two apart: a cluster returns one even if it has no items.
*/}}
{{- define "skein.seesCluster" -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace (include "skein.name" .) -}}
  true
{{- else if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" -}}
  true
{{- end -}}
{{- end }}

{{/*
When a field of a live object was last written, in Unix seconds, or 0 if that is not recorded.
The arguments are the object, the field's name, and whether Helm's own writes count.
Kubernetes keeps one time for each writer, so it also advances if that writer changes another field.
*/}}
{{- define "skein.writtenAt" -}}
{{- $object := index . 0 }}{{ $field := index . 1 }}{{ $countHelm := index . 2 -}}
{{- $latest := 0 -}}
{{- range dig "metadata" "managedFields" list $object -}}
  {{- $ownsField := contains (printf "\"f:%s\"" $field) (toJson .fieldsV1) -}}
  {{- $counts := or $countHelm (not (contains "helm" (toString .manager))) -}}
  {{- if and $ownsField $counts .time -}}
    {{- $latest = toDate "2006-01-02T15:04:05Z07:00" .time | unixEpoch | max $latest -}}
  {{- end -}}
{{- end -}}
{{- $latest -}}
{{- end }}

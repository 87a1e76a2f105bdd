{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "skein.selector" . | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "skein.name" . }}-dashboard
  labels:
    {{- include "skein.labels" . | nindent 4 }}
    {{- with .Values.dashboard.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  skein.json: |-
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
{{- if (.Values.alerts).enabled }}
{{- $selector := .Values.alerts.selector | default (printf "namespace=%q,service=\"%s-brokers\"" .Release.Namespace (include "skein.name" .)) }}
{{- $group := first (.Files.Get "files/alerts.yaml" | fromYaml).groups }}
{{- $disabled := .Values.alerts.disabled | default list }}
{{- /* The second alert would report the groups that the first no longer does. */}}
{{- if has "SkeinConsumerGroupFailing" $disabled }}{{ $disabled = append $disabled "SkeinConsumerGroupBehind" }}{{ end }}
{{- $rules := list }}
{{- range $rule := $group.rules }}
  {{- $_ := set $rule "expr" (replace "job=\"skein\"" $selector $rule.expr) }}
  {{- with $.Values.alerts.runbookURL }}
    {{- $_ := set $rule.annotations "runbook_url" (print . "#" (splitList "#" $rule.annotations.runbook_url | last)) }}
  {{- end }}
  {{- if not (has $rule.alert $disabled) }}{{ $rules = append $rules $rule }}{{ end }}
  {{- $disabled = without $disabled $rule.alert }}
{{- end }}
{{- with $disabled }}{{ fail (printf "alerts.disabled names unknown alerts: %v" .) }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
    {{- with .Values.alerts.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    {{- set $group "rules" $rules | list | toYaml | nindent 4 }}
{{- end }}

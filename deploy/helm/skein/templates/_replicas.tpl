{{/*
The StatefulSet's replica count, or nothing to omit the field.

Brokers treat a lower count as an order to decommission, so it is compared with the live cluster.
A number may shrink the cluster only if the chart set the current size, which the annotation
skein/chart-replicas records. If no broker is running, the volume claims indicate the size.

Without cluster access (helm template), every lookup is empty and nothing can be checked.
*/}}
{{- define "skein.replicas" -}}
{{- $name := include "skein.name" . -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $running := dig "spec" "replicas" 0 $live | int -}}

{{- $volumes := 0 -}}
{{- if eq $running 0 }}{{ $volumes = include "skein.volumes" . | int }}{{ end -}}

{{- $auto := eq (toString .Values.replicas) "auto" -}}
{{- if or $auto (kindIs "invalid" .Values.replicas) -}}
  {{- if $live -}}
    {{- $running -}}
  {{- else if or $auto (include "skein.seesCluster" .) -}}
    {{- max 3 $volumes -}}
  {{- end -}}
{{- else -}}
  {{- $wanted := int .Values.replicas -}}
  {{- $recorded := dig "metadata" "annotations" "skein/chart-replicas" "" $live -}}
  {{- if and $wanted (lt $wanted $running) (ne $recorded (toString $running)) -}}
    {{- fail (printf "replicas=%d would shrink the cluster from %d brokers, a size that may have been set outside Helm. To keep it, set replicas=auto. To shrink, first run: kubectl -n %s scale statefulset %s --replicas=%d" $wanted $running .Release.Namespace $name $wanted) -}}
  {{- end -}}
  {{- if and $wanted (lt $wanted $volumes) -}}
    {{- fail (printf "replicas=%d would leave data offline: volume claims exist for %d brokers. Set replicas=%d and scale down afterwards, or delete the claims of brokers that have already drained" $wanted $volumes $volumes) -}}
  {{- end -}}
  {{- $wanted -}}
{{- end -}}
{{- end }}

{{/* The number of brokers that the volume claims indicate: their highest ordinal plus one. */}}
{{- define "skein.volumes" -}}
{{- $pattern := printf "^data-%s-[0-9]+$" (include "skein.name" . | regexQuoteMeta) -}}
{{- $volumes := 0 -}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
  {{- if regexMatch $pattern .metadata.name -}}
    {{- $volumes = splitList "-" .metadata.name | last | add1 | max $volumes -}}
  {{- end -}}
{{- end -}}
{{- $volumes -}}
{{- end }}

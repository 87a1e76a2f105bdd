{{/*
The StatefulSet's replica count, or nothing to omit the field.

Brokers treat a lower count as an order to decommission, so it is compared with the live cluster.
A number may shrink the cluster only if the chart set the current size, which the annotation
skein/chart-replicas records. If no broker is running, the volume claims indicate the size.

Without cluster access (helm template), every lookup is empty and nothing can be checked. auto would
then shrink a larger cluster, so it is allowed only with an autoscaler, which owns the count.
*/}}
{{- define "skein.replicas" -}}
{{- $name := include "skein.name" . -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $running := dig "spec" "replicas" 0 $live | int -}}

{{- $volumes := 0 -}}
{{- if eq $running 0 }}{{ $volumes = include "skein.volumes" . | int }}{{ end -}}

{{- $autoscaling := include "skein.autoscaling" . | fromYaml -}}
{{- $auto := eq (toString .Values.replicas) "auto" -}}
{{- if or $auto (kindIs "invalid" .Values.replicas) -}}
  {{- if $live -}}
    {{- $running -}}
  {{- else if or (include "skein.seesCluster" .) (and $auto $autoscaling) -}}
    {{- max 3 $volumes ($autoscaling.minReplicas | default 0) -}}
  {{- else if $auto -}}
    {{- fail "the chart cannot see the cluster, as in Argo CD and `helm template`, so replicas=auto could shrink it. Set replicas to the current number of brokers, or to 3 for a new cluster. For a preview, use --dry-run=server; see docs/deploy/gitops.md" -}}
  {{- end -}}
{{- else -}}
  {{- $wanted := int .Values.replicas -}}
  {{- /* A number may still stop the cluster, and start it again. */ -}}
  {{- $starts := and $live (eq $running 0) -}}
  {{- if and $autoscaling $wanted (not $starts) -}}
    {{- fail (printf "replicas=%d contradicts autoscaling.enabled. Set replicas=auto, and bound the count with autoscaling.minReplicas and maxReplicas" $wanted) -}}
  {{- end -}}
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

{{/*
The autoscaling values as YAML, or nothing if it is off. With --reuse-values from an older chart the
defaults are missing, so they are repeated here.
*/}}
{{- define "skein.autoscaling" -}}
{{- if (.Values.autoscaling).enabled -}}
  {{- $values := merge (deepCopy .Values.autoscaling) (dict "minReplicas" 3 "maxReplicas" 6 "produceRate" "10Mi") -}}
  {{- if gt (int $values.minReplicas) (int $values.maxReplicas) -}}
    {{- fail "autoscaling.maxReplicas must be at least autoscaling.minReplicas" -}}
  {{- end -}}
  {{- $external := (.Values.kafka).external | default dict -}}
  {{- if and $external.enabled (not $external.relay) -}}
    {{- fail "autoscaling needs kafka.external.relay=true, because only Helm can add the Service of a new broker" -}}
  {{- end -}}
  {{- toYaml $values -}}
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

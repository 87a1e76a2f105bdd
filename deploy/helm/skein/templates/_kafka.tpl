{{/*
The open Kafka ports, as YAML from port name to number.

"auto" reads the current state from the Service, because the StatefulSet is deleted to enlarge
volumes. With --reuse-values from an older chart, .Values.kafka is missing, so the templates supply
the defaults themselves.
*/}}
{{- define "skein.kafkaPorts" -}}
{{- $enabled := (.Values.kafka).enabled -}}
{{- if not (kindIs "bool" $enabled) -}}
  {{- $live := lookup "v1" "Service" .Release.Namespace (include "skein.name" .) -}}
  {{- $enabled = and .Release.IsInstall (not $live) -}}
  {{- range dig "spec" "ports" list $live -}}
    {{- if eq .name "kafka" }}{{ $enabled = true }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if $enabled }}
kafka: 9092
{{- end }}
{{- if ((.Values.kafka).external).enabled }}
{{- if not $enabled }}{{ fail "kafka.external.enabled needs kafka.enabled=true" }}{{ end }}
kafka-external: 9094
{{- end }}
{{- end }}

{{/*
The settings that the kafka values imply, as YAML. The internal listener advertises the broker's
own host name, which includes the namespace.
*/}}
{{- define "skein.kafkaSettings" -}}
{{- range $name, $port := include "skein.kafkaPorts" . | fromYaml }}
{{ $name }}-port: {{ $port }}
{{- end }}
{{- $external := (.Values.kafka).external | default dict }}
{{- if $external.enabled }}
{{- $address := required "kafka.external.host must be the name at which clients reach a broker" $external.host }}
{{- if $external.relay }}
  {{- if contains "{ordinal}" $address }}{{ fail "with kafka.external.relay all brokers share one address: remove {ordinal} from kafka.external.host" }}{{ end }}
  {{- if eq ($external.type | default "") "NodePort" }}{{ $address = printf "%s:%s" $address (include "skein.kafkaFirstNodePort" .) }}{{ end }}
kafka-external-relay: true
{{- else if eq ($external.type | default "") "ClusterIP" }}
  {{- fail "kafka.external.type=ClusterIP needs kafka.external.relay=true" }}
{{- else if eq ($external.type | default "") "NodePort" }}
  {{- $address = printf "%s:{ordinal+%s}" $address (include "skein.kafkaFirstNodePort" .) }}
{{- else if not (contains "{ordinal}" $address) }}
  {{- fail "kafka.external.host must contain {ordinal}, because each broker has its own load balancer; for one address, set kafka.external.relay=true" }}
{{- end }}
kafka-external-advertise: {{ quote $address }}
{{- end }}
{{- end }}

{{- define "skein.kafkaFirstNodePort" -}}
{{ .Values.kafka.external.firstNodePort | default 31090 | int }}
{{- end }}

{{/*
The external host of each broker, as a YAML list indexed by ordinal, or the only one with relay. A
stopped cluster keeps its Services, because new load balancers would have new addresses.
*/}}
{{- define "skein.kafkaExternalHosts" -}}
{{- if and ((.Values.kafka).external).enabled .Values.kafka.external.relay -}}
- {{ .Values.kafka.external.host | default "" | quote }}
{{- else if ((.Values.kafka).external).enabled -}}
{{- $count := include "skein.replicas" . | required "kafka.external needs a replica count: set replicas to a number" | int -}}
{{- if eq $count 0 -}}
  {{- $first := lookup "v1" "Service" .Release.Namespace (print (include "skein.name" .) "-kafka-0") -}}
  {{- $count = dig "metadata" "annotations" "skein/brokers" 0 $first | int -}}
{{- end -}}
{{- range until $count }}
- {{ $.Values.kafka.external.host | default "" | replace "{ordinal}" (toString .) | quote }}
{{- end }}
{{- end }}
{{- end }}

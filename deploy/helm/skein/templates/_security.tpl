{{/*
The security mode, "required" or "optional", or nothing if security is disabled. Only an explicit false
disables it.

With --reuse-values, the stored values replace values.yaml, and may have no security values. Every
template therefore supplies the defaults itself.
*/}}
{{- define "skein.security" -}}
{{- if ne (toString (.Values.security).enabled) "false" }}{{ (.Values.security).mode | default "required" }}{{ end -}}
{{- end }}

{{/* Rejects security values that would have no effect. */}}
{{- define "skein.checkSecurity" -}}
{{- $mode := include "skein.security" . -}}
{{- $s := .Values.security | default dict -}}
{{- if and (not $mode) (or $s.adminSecret $s.tlsSecret $s.peerTLSSecret $s.clientCASecret ($s.certManager).enabled ($s.serviceAccountTokens).enabled) -}}
  {{- fail "the security values have no effect without security.enabled=true" -}}
{{- end -}}
{{- range list "issuerRef" "commonName" -}}
  {{- if and (get ($s.certManager | default dict) .) (not ($s.certManager).enabled) -}}
    {{- fail (printf "security.certManager.%s needs security.certManager.enabled=true" .) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* The Secret for each directory in /etc/skein, as YAML. */}}
{{- define "skein.secrets" -}}
{{- with (.Values.links).secret -}}
links: {{ quote . }}
{{ end -}}
{{- with (.Values.webhooks).secret -}}
webhooks: {{ quote . }}
{{ end -}}
{{- with (.Values.archive).caSecret -}}
archive-ca: {{ quote . }}
{{ end -}}
{{- if include "skein.security" . -}}
{{- $name := include "skein.name" . -}}
{{- $s := .Values.security | default dict -}}
admin: {{ $s.adminSecret | default (print $name "-admin") | quote }}
tls: {{ $s.tlsSecret | default (print $name "-tls") | quote }}
peer-tls: {{ $s.peerTLSSecret | default (print $name "-peer-tls") | quote }}
{{- with $s.clientCASecret }}
client-ca: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The settings that the security values imply, as YAML. */}}
{{- define "skein.securitySettings" -}}
{{- with $mode := include "skein.security" . -}}
auth: {{ $mode }}
admin-password-file: /etc/skein/admin/password
tls-mode: {{ $mode }}
tls-cert-file: /etc/skein/tls/tls.crt
tls-key-file: /etc/skein/tls/tls.key
peer-tls-mode: {{ $mode }}
peer-tls-cert-file: /etc/skein/peer-tls/tls.crt
peer-tls-key-file: /etc/skein/peer-tls/tls.key
peer-tls-ca-file: /etc/skein/peer-tls/ca.crt
{{- if ($.Values.security).clientCASecret }}
tls-client-ca-file: /etc/skein/client-ca/ca.crt
{{- end }}
{{- $tokens := ($.Values.security).serviceAccountTokens | default dict }}
{{- if $tokens.enabled }}
{{- $issuer := $tokens.issuer | default (print "https://kubernetes.default.svc." (($.Values.security).clusterDomain | default "cluster.local")) }}
oidc-issuer: {{ quote $issuer }}
oidc-audience: {{ $tokens.audience | default (printf "%s.%s" (include "skein.name" $) $.Release.Namespace) | quote }}
{{- /* Only the API server may receive the broker's own token. */}}
{{- if or (not $tokens.issuer) (has $issuer (list "https://kubernetes.default.svc" "https://kubernetes.default.svc.cluster.local")) }}
oidc-ca-file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
oidc-token-file: /var/run/secrets/kubernetes.io/serviceaccount/token
{{- end }}
{{- end }}
# For the CLI under kubectl exec, which could read these files in any case.
ca-file: /etc/skein/tls/ca.crt
user: admin
password-file: /etc/skein/admin/password
{{- else -}}
auth: "off"
{{- end }}
{{- end }}

{{/*
The certificates that the chart must provide, as YAML keyed by Secret name. Wildcards cover every
pod, so scaling changes only the external Kafka names. The loopback names serve kubectl exec and
port-forward.
*/}}
{{- define "skein.certificates" -}}
{{- if include "skein.security" . -}}
{{- $name := include "skein.name" . -}}
{{- $s := .Values.security | default dict -}}
{{- if not $s.tlsSecret }}
{{- $ns := .Release.Namespace }}
{{- $names := list $name "localhost" }}
{{- range list $ns (print $ns ".svc") (print $ns ".svc." ($s.clusterDomain | default "cluster.local")) }}
{{- $names = concat $names (list (print $name "." .) (print "*." $name "-brokers." .)) }}
{{- end }}
{{- /* Kafka clients use it while DNS caches may be stale. The policy of another issuer may forbid it. */}}
{{- if not ($s.certManager).issuerRef }}{{ $names = append $names (print "*." $ns ".pod") }}{{ end }}
{{- $ips := list "127.0.0.1" }}
{{- range include "skein.kafkaExternalHosts" . | fromYamlArray | uniq }}
{{- if regexMatch "^[0-9.]+$" . }}{{ $ips = append $ips . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
{{ $name }}-tls:
  dnsNames: {{ concat $names ($s.extraDNSNames | default list) | toJson }}
  ipAddresses: {{ concat $ips ($s.extraIPAddresses | default list) | toJson }}
  usages: [digital signature, server auth]
  issuerRef: {{ toJson ($s.certManager).issuerRef }}
  {{- with ($s.certManager).commonName }}
  commonName: {{ quote . }}
  {{- end }}
{{- end }}
{{- if not $s.peerTLSSecret }}
{{ $name }}-peer-tls:
  dnsNames: [{{ dig "peer-tls-name" "peer.skein.internal" (.Values.settings | default dict) | quote }}]
  ipAddresses: []
  usages: [digital signature, server auth, client auth]
{{- end }}
{{- end }}
{{- end }}

{{/* Identifies a generated certificate, given its CA's certificate in base64 and its entry in skein.certificates. */}}
{{- define "skein.certificateChecksum" -}}
{{- $spec := index . 1 -}}
{{- list (index . 0) $spec.dnsNames $spec.ipAddresses | toJson | sha256sum -}}
{{- end }}

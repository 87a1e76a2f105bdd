{{/*
All broker settings, as YAML from name to text: those that other values imply, overridden by
.Values.settings. It rejects a name or value that a broker would ignore or refuse to start with.
files/settings.json is generated from the broker's own table of settings.
*/}}
{{- define "skein.settings" -}}
{{- $rules := .Files.Get "files/settings.json" | fromJson -}}
{{- $drain := print (include "skein.drainSeconds" .) "s" -}}
{{- $restart := eq (toString .Values.drainSeconds) "auto" | ternary "600s" $drain -}}
{{- $settings := dict "drain-timeout" $drain "shutdown-quorum-timeout" $restart "shutdown-delay" "3s" -}}
{{- $settings = include "skein.securitySettings" . | fromYaml | merge $settings -}}
{{- $settings = include "skein.kafkaSettings" . | fromYaml | merge $settings -}}
{{- $settings = include "skein.archiveSettings" . | fromYaml | merge $settings -}}
{{- if (.Values.links).secret }}{{ $_ := set $settings "links-file" "/etc/skein/links/links.yaml" }}{{ end -}}
{{- if (.Values.webhooks).secret }}{{ $_ := set $settings "webhooks-file" "/etc/skein/webhooks/webhooks.yaml" }}{{ end -}}
{{- range $name, $value := .Values.settings -}}
  {{- if not (hasKey $rules $name) -}}
    {{- $similar := list -}}
    {{- range keys $rules | sortAlpha -}}
      {{- if eq (trunc 4 .) (trunc 4 $name) }}{{ $similar = append $similar . }}{{ end -}}
    {{- end -}}
    {{- fail (printf "settings.%s is not a broker setting; see docs/reference/configuration.md%s" $name (empty $similar | ternary "" (print " for " (join ", " $similar)))) -}}
  {{- end -}}
  {{- $_ := include "skein.checkedSetting" (list $name $value (get $rules $name)) | set $settings $name -}}
{{- end -}}
{{- include "skein.checkAuth" (list . $settings $rules) -}}
{{- include "skein.checkSettingPairs" (list . $settings $rules) -}}
{{- toYaml $settings -}}
{{- end }}

{{/* The settings that .Values.env overrides, as the keys of a YAML dict. */}}
{{- define "skein.settingsInEnv" -}}
{{- $names := dict -}}
{{- range .Values.env -}}
  {{- if hasPrefix "SKEIN_" .name -}}
    {{- $_ := set $names (trimPrefix "SKEIN_" .name | lower | replace "_" "-") true -}}
  {{- end -}}
{{- end -}}
{{- toYaml $names -}}
{{- end }}

{{/*
How long a removed broker may drain. "auto" is the most that drain-timeout allows, except with Karpenter.
That ignores the disruption budget of a pod whose grace period exceeds its node's.
*/}}
{{- define "skein.drainSeconds" -}}
{{- $auto := .Capabilities.APIVersions.Has "karpenter.sh/v1" | ternary 600 604800 -}}
{{ eq (toString .Values.drainSeconds) "auto" | ternary $auto (int .Values.drainSeconds) }}
{{- end }}

{{/* The text of a setting, given its name, value and rule. Like the broker, it takes "" as unset. */}}
{{- define "skein.checkedSetting" -}}
{{- $name := index . 0 }}{{ $value := index . 1 }}{{ $rule := index . 2 -}}
{{- $text := include "skein.text" $value -}}
{{- $words := $rule.words | default list -}}
{{- if and (kindIs "bool" $value) (ne $rule.kind "switch") -}}
  {{- /* YAML reads an unquoted off or no as false. */ -}}
  {{- if or $value (not (has "off" $words)) -}}
    {{- fail (printf "settings.%s is the YAML boolean %s; quote the value. Allowed: %s" $name $text $rule.allowed) -}}
  {{- end -}}
  {{- $text = "off" -}}
{{- end -}}
{{- $word := trim $text | lower -}}
{{- if eq $rule.kind "choice" }}{{ $word = regexReplaceAll "[-_]" $word "" }}{{ end -}}
{{- $valid := or (eq $text "") (has $word $words) -}}
{{- if has $rule.kind (list "text" "list") -}}
  {{- $valid = regexMatch ($rule.pattern | default "") $text -}}
{{- else if and $rule.max (not $valid) -}}
  {{- with include "skein.amount" (list $rule.kind $text) -}}
    {{- $valid = and (ge (float64 .) (float64 ($rule.min | default 0))) (le (float64 .) (float64 $rule.max)) -}}
  {{- end -}}
{{- end -}}
{{- if not $valid }}{{ fail (printf "invalid settings.%s %q; allowed: %s" $name $text $rule.allowed) }}{{ end -}}
{{- $text -}}
{{- end }}

{{/* Rejects a blank auth, which a broker does not take as unset. */}}
{{- define "skein.checkAuth" -}}
{{- $root := index . 0 }}{{ $settings := index . 1 }}{{ $rules := index . 2 -}}
{{- $auth := $settings.auth }}{{ $source := "settings.auth" -}}
{{- range $root.Values.env -}}
  {{- if eq .name "SKEIN_AUTH" }}{{ $auth = or .value .valueFrom }}{{ $source = "SKEIN_AUTH in env" }}{{ end -}}
{{- end -}}
{{- if not $auth }}{{ fail (printf "%s has no value; remove it, or set it to %s" $source $rules.auth.allowed) }}{{ end -}}
{{- end }}

{{/* Rejects settings that contradict each other, unless env may override one of them. */}}
{{- define "skein.checkSettingPairs" -}}
{{- $root := index . 0 }}{{ $settings := index . 1 }}{{ $rules := index . 2 -}}
{{- $inEnv := include "skein.settingsInEnv" $root | fromYaml -}}
{{- range list (list "max-record-bytes" 1 "max-request-bytes") (list "max-request-bytes" 1 "memory-budget")
               (list "heartbeat-interval" 2 "failure-timeout") (list "lag-stop-least" 1 "lag-stop-most") -}}
  {{- $low := index . 0 }}{{ $factor := index . 1 }}{{ $high := index . 2 }}{{ $amount := dict -}}
  {{- range list $low $high -}}
    {{- $rule := get $rules . -}}
    {{- $_ := include "skein.amount" (list $rule.kind (get $settings . | default $rule.default)) | float64 | set $amount . -}}
  {{- end -}}
  {{- if and (get $amount $high) (gt (mulf (get $amount $low) $factor) (get $amount $high)) (not (hasKey $inEnv $low)) (not (hasKey $inEnv $high)) -}}
    {{- fail (printf "settings.%s must be at least %s%s" $high (eq $factor 2 | ternary "twice " "") $low) -}}
  {{- end -}}
{{- end -}}
{{- range $name, $needed := dict "auth" "admin-password-file" "oidc-issuer" "oidc-audience" "oidc-audience" "oidc-issuer" "tls-mode" "tls-cert-file" -}}
  {{- if and (ne (get $settings $name | default "off" | lower) "off") (not (get $settings $needed)) (not (hasKey $inEnv $needed)) -}}
    {{- fail (printf "settings.%s needs %s; see docs/deploy/security.md" $name $needed) -}}
  {{- end -}}
{{- end -}}
{{- $peerMode := get $settings "peer-tls-mode" | lower -}}
{{- $requiresLogin := eq (lower $settings.auth) "required" -}}
{{- $needsPeerTLS := empty $peerMode | ternary $requiresLogin (eq $peerMode "required") -}}
{{- $mayBeInEnv := pick $inEnv "auth" "peer-tls-mode" "peer-tls-cert-file" -}}
{{- if and $needsPeerTLS (not (get $settings "peer-tls-cert-file")) (not $mayBeInEnv) -}}
  {{- fail "the peer ports need settings.peer-tls-cert-file, or settings.peer-tls-mode=optional if a firewall or mesh protects them; see docs/deploy/security.md" -}}
{{- end -}}
{{- end }}

{{/*
The amount that a text denotes, given its kind, or nothing if it is malformed: a number, bytes,
a duration in nanoseconds, or a Kubernetes quantity.
*/}}
{{- define "skein.amount" -}}
{{- $kind := index . 0 }}{{ $text := index . 1 | toString -}}
{{- $number := `(\d+\.?\d*|\.\d+)` }}{{ $units := dict "" 1 }}{{ $syntax := `\+?\d+` -}}
{{- if eq $kind "bytes" -}}
  {{- $text = trim $text | lower }}{{ $syntax = print $number `\s*([kmgt]i?)?b?` -}}
  {{- $units = dict "" 1 "b" 1 "kb" 1e3 "mb" 1e6 "gb" 1e9 "tb" 1e12 -}}
  {{- range $prefix, $size := dict "k" 1024 "m" 1048576 "g" 1073741824 "t" 1099511627776 -}}
    {{- range list "" "i" "ib" }}{{ $_ := set $units (print $prefix .) $size }}{{ end -}}
  {{- end -}}
{{- else if eq $kind "duration" -}}
  {{- $text = trim $text }}{{ $syntax = printf `\+?(0|(%sw)?(%[1]sd)?(%[1]s(ns|us|µs|ms|s|m|h))*)` $number -}}
  {{- $units = dict "" 1 "ns" 1 "us" 1e3 "µs" 1e3 "ms" 1e6 "s" 1e9 "m" 60e9 "h" 3600e9 "d" 86400e9 "w" 604800e9 -}}
{{- else if eq $kind "quantity" -}}
  {{- $syntax = print $number `(m|k|[MGT]|[KMGT]i)?` -}}
  {{- $units = dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- end -}}
{{- if and (regexMatch `\d` $text) (regexMatch (printf "^(%s)$" $syntax) $text) -}}
  {{- $sum := 0 -}}
  {{- range regexFindAll `[\d.]+[^\d.]*` $text -1 -}}
    {{- $sum = regexReplaceAll `[\d.\s]` . "" | get $units | mulf (regexFind `[\d.]+` . | float64) | addf $sum -}}
  {{- end -}}
  {{- $sum -}}
{{- end -}}
{{- end }}

{{/* The container's resources. A request is lowered to its limit, which Kubernetes requires. */}}
{{- define "skein.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- range $name, $limit := $resources.limits -}}
  {{- $request := get ($resources.requests | default dict) $name -}}
  {{- $most := include "skein.amount" (list "quantity" (include "skein.text" $limit)) | float64 -}}
  {{- if and $most (gt (include "skein.amount" (list "quantity" (include "skein.text" $request)) | float64) $most) -}}
    {{- $_ := set $resources.requests $name $limit -}}
  {{- end -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end }}

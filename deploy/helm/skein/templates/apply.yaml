{{- /* The Job's pod, given the root, the objects to apply, and the key of their file in the ConfigMap. */}}
{{- define "skein.applyPod" }}
{{- $root := index . 0 }}{{ $objects := index . 1 }}{{ $changesKey := index . 2 }}
{{- with $root }}
{{- $name := include "skein.name" . }}
{{- $secured := include "skein.security" . }}
{{- $secrets := include "skein.secrets" . | fromYaml -}}
metadata:
  labels:
    {{- merge (include "skein.applySelector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 4 }}
  {{- with include "skein.podAnnotations" . | fromYaml }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  restartPolicy: Never
  serviceAccountName: {{ $name }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ . }}
    {{- end }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- /* The brokers' anti-affinity could leave no node for this pod. */}}
  {{- with (.Values.affinity).nodeAffinity }}
  affinity:
    nodeAffinity:
      {{- toYaml . | nindent 6 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- with include "skein.userID" . }}
    runAsUser: {{ . }}
    runAsGroup: {{ . }}
    fsGroup: {{ . }}
    {{- end }}
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: apply
      image: {{ include "skein.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - apply
        - --file=/etc/skein/skein.yaml
        - --wait=20m
        - --broker=http{{ if $secured }}s{{ end }}://{{ $name }}.{{ .Release.Namespace }}:9250
        {{- if $secured }}
        - --ca-file=/etc/skein/ca.crt
        - --user=admin
        - --password-file=/etc/skein/admin-password
        {{- end }}
      {{- if .Values.apply.users }}
      env:
        - name: SKEIN_NEW_USER_ACCESS_FILE
          value: /etc/skein/all.yaml
      {{- end }}
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        requests:
          cpu: 50m
          memory: 64Mi
        limits:
          cpu: 500m
          memory: 256Mi
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: files
          mountPath: /etc/skein
          readOnly: true
  volumes:
    - name: files
      projected:
        defaultMode: 288 # 0440
        sources:
          - configMap:
              name: {{ $name }}-apply
              items:
                - {key: {{ $changesKey }}, path: skein.yaml}
                {{- if .Values.apply.users }}
                - {key: skein.yaml, path: all.yaml}
                {{- end }}
          {{- if $secured }}
          - secret:
              name: {{ quote $secrets.tls }}
              items: [{key: ca.crt, path: ca.crt}]
          - secret:
              name: {{ quote $secrets.admin }}
              items: [{key: password, path: admin-password}]
          {{- end }}
          {{- range $user := .Values.apply.users }}
          {{- if hasKey $objects (print "users/" $user.name) }}
          - secret:
              name: {{ include "skein.userSecret" (list $root $user) | quote }}
              items: [{key: password, path: {{ include "skein.passwordFile" (list $root $user) }}}]
          {{- end }}
          {{- end }}
          {{- range $token := .Values.apply.tokens }}
          {{- $file := include "skein.tokenFile" $token }}
          {{- if hasKey $objects (print "tokens/" $file) }}
          - secret:
              name: {{ quote $token.secret }}
              items:
                {{- if $token.sqs }}
                - {key: AWS_ACCESS_KEY_ID, path: {{ $file }}/AWS_ACCESS_KEY_ID}
                - {key: AWS_SECRET_ACCESS_KEY, path: {{ $file }}/AWS_SECRET_ACCESS_KEY}
                {{- else }}
                - {key: token, path: {{ $file }}}
                {{- end }}
          {{- end }}
          {{- end }}
{{- end }}
{{- end }}

{{- /* The key of a file of changes. A pending Job cannot start once an upgrade or a rollback has replaced its file. */}}
{{- define "skein.changesKey" -}}
changes-{{ sha256sum . | trunc 16 }}.yaml
{{- end }}

{{- if include "skein.applies" . }}
{{- include "skein.checkApply" . }}
{{- $name := include "skein.name" . }}
{{- $seesCluster := include "skein.seesCluster" . }}
{{- $plan := include "skein.applyPlan" . | fromYaml }}
{{- $changes := include "skein.applyFile" (list . $plan.objects) }}
{{- $pod := include "skein.applyPod" (list . $plan.objects (include "skein.changesKey" $changes)) }}
{{- $noChanges := include "skein.applyFile" (list . dict) }}
{{- $lastChanges := $plan.keptChanges | default $changes }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-apply
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  {{- if $seesCluster }}
  annotations:
    skein/installation: {{ quote $plan.installation }}
    skein/revision: {{ quote $plan.revision }}
    skein/changes: {{ include "skein.changesKey" $lastChanges }}
  {{- end }}
data:
  skein.yaml: |
    {{- include "skein.applyFile" (list .) | nindent 4 }}
  {{- /* The empty file is for the Job of a later upgrade that leaves this ConfigMap as it is. */}}
  {{- range list $lastChanges $noChanges | uniq }}
  {{ include "skein.changesKey" . }}: |
    {{- nindent 4 . }}
  {{- end }}
{{- if ne (include "skein.replicas" .) "0" }}
---
# Applies the changes after each install and upgrade. Argo CD runs it as a PostSync hook.
apiVersion: batch/v1
kind: Job
metadata:
  {{- if $seesCluster }}
  name: {{ $name }}-apply
  {{- else }}
  # kubectl can neither change a Job's pod nor run it again, so each version has its own name.
  name: {{ $name }}-apply-{{ sha256sum $pod | trunc 8 }}
  {{- end }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  activeDeadlineSeconds: 1800
  # The command waits for the brokers itself, so a failure is final. The exceptions are an eviction,
  # and TLS or a new admin password that may not have reached the brokers yet.
  backoffLimit: {{ if or $plan.retry (not $seesCluster) }}3{{ else }}0{{ end }}
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions: [{type: DisruptionTarget, status: "True"}]
  {{- /* kubectl would create an expired Job again. */}}
  {{- if $seesCluster }}
  # Keeps the log for a day. Uninstalling does not delete a hook.
  ttlSecondsAfterFinished: 86400
  {{- end }}
  template:
    {{- $pod | nindent 4 }}
{{- if $seesCluster }}
{{- /* Helm deletes any object that has the name of a hook. */}}
{{- $record := lookup "v1" "Secret" .Release.Namespace (print $name "-applied") }}
{{- if and $record (ne (dig "metadata" "labels" "app.kubernetes.io/name" "" $record) "skein") }}
  {{- fail (printf "the Secret %s-applied is not the chart's, which needs that name. Rename the Secret" $name) }}
{{- end }}
---
# Records that the Job has succeeded.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-applied
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation
type: Opaque
data:
  state: {{ dict "installation" $plan.installation "revision" $plan.successRevision "entries" $plan.entries "digests" $plan.digests | toYaml | b64enc }}
{{- end }}
{{- end }}
{{- end }}

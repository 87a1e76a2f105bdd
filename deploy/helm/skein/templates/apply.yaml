{{- if include "skein.applies" . }}
{{- $name := include "skein.name" . }}
{{- $secured := include "skein.security" . }}
{{- $secrets := include "skein.secrets" . | fromYaml }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-apply
  labels:
    {{- include "skein.labels" . | nindent 4 }}
data:
  skein.yaml: |
    {{- include "skein.applyFile" . | nindent 4 }}
{{- if ne (include "skein.replicas" .) "0" }}
---
# Applies that file after each install and upgrade. Argo CD runs it as a PostSync hook.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-apply
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  # The command waits for the brokers itself. These retries cover an eviction, or a new admin
  # password that has not reached the brokers yet.
  backoffLimit: 3
  # Keeps the log for a day. Uninstalling does not delete a hook.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- merge (include "skein.applySelector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with include "skein.podAnnotations" . | fromYaml }}
      annotations:
        {{- toYaml . | nindent 8 }}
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
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- /* The brokers' anti-affinity could leave no node for this pod. */}}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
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
            - --wait=5m
            - --broker=http{{ if $secured }}s{{ end }}://{{ $name }}.{{ .Release.Namespace }}:9250
            {{- if $secured }}
            - --ca-file=/etc/skein/ca.crt
            - --user=admin
            - --password-file=/etc/skein/admin-password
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
              {{- if $secured }}
              - secret:
                  name: {{ quote $secrets.tls }}
                  items: [{key: ca.crt, path: ca.crt}]
              - secret:
                  name: {{ quote $secrets.admin }}
                  items: [{key: password, path: admin-password}]
              {{- end }}
              {{- range $i, $user := .Values.apply.users }}
              - secret:
                  name: {{ include "skein.userSecret" (list $ $user) | quote }}
                  items: [{key: password, path: password-{{ $i }}}]
              {{- end }}
{{- end }}
{{- end }}

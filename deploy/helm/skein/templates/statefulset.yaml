{{- $replicas := include "skein.replicas" . -}}
{{- $secrets := include "skein.secrets" . | fromYaml -}}
{{- /* A frozen broker cannot end its own shutdown, so a failed probe must not wait as long as a drain. */ -}}
{{- $probeGrace := eq (toString .Values.drainSeconds) "auto" | ternary 660 0 -}}
{{- include "skein.checkSecurity" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
  annotations:
    skein/chart-replicas: {{ quote $replicas }}
    {{- with include "skein.security" . }}
    skein/security: {{ . }}
    {{- end }}
spec:
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
  serviceName: {{ include "skein.name" . }}-brokers
  # Bootstrap needs every broker, so pods must start together.
  podManagementPolicy: Parallel
  # Gives a restarted broker time to take back leadership before the next one stops.
  minReadySeconds: {{ .Values.minReadySeconds }}
  # Volumes survive scaling down and uninstalling.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "skein.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "skein.selector" . | nindent 8 }}
        {{- $labels := .Values.podLabels | default dict }}
        {{- if and (.Values.archive).workloadIdentity (hasPrefix "azblob:" ((.Values.archive).url | default "")) }}
        {{- $labels = merge (dict "azure.workload.identity/use" "true") $labels }}
        {{- end }}
        {{- with $labels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with include "skein.podAnnotations" . | fromYaml }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "skein.name" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      # Covers drain-timeout, plus a minute to shut down. A restart takes seconds in a healthy cluster,
      # and the broker itself ends it a minute after shutdown-quorum-timeout.
      terminationGracePeriodSeconds: {{ include "skein.drainSeconds" . | add 60 }}
      securityContext:
        runAsNonRoot: true
        {{- with include "skein.userID" . }}
        runAsUser: {{ . }}
        runAsGroup: {{ . }}
        fsGroup: {{ . }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.spread.zones }}
          labelSelector:
            matchLabels:
              {{- include "skein.selector" . | nindent 14 }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.spread.nodes }}
          labelSelector:
            matchLabels:
              {{- include "skein.selector" . | nindent 14 }}
      containers:
        - name: broker
          image: {{ include "skein.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: SKEIN_STATEFUL_SET
              value: {{ include "skein.name" . }}
            - name: SKEIN_DATA_DIR
              value: /data
            {{- if not (hasKey (.Values.settings | default dict) "zone") }}
            # Empty unless Kubernetes copies the node's topology labels to the pod.
            - name: SKEIN_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            {{- if not (hasKey (.Values.settings | default dict) "pod-ip") }}
            - name: SKEIN_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            {{- end }}
            {{- if .Values.zoneFromNode }}
            - name: SKEIN_ZONE_NODE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            {{- end }}
            {{- /* A server-side apply rejects a variable that is listed twice. */}}
            {{- $inEnv := include "skein.settingsInEnv" . | fromYaml }}
            {{- range $name, $value := include "skein.settings" . | fromYaml }}
            {{- if not (hasKey $inEnv $name) }}
            - name: SKEIN_{{ $name | replace "-" "_" | upper }}
              value: {{ include "skein.text" $value | quote }}
            {{- end }}
            {{- end }}
            {{- with $secret := (.Values.archive).secret }}
            {{- $azure := hasPrefix "azblob:" $.Values.archive.url }}
            {{- range $name, $key := $azure | ternary (dict "SECRET_KEY" "accountKey" "SESSION_TOKEN" "sasToken") (dict "ACCESS_KEY" "accessKey" "SECRET_KEY" "secretKey") }}
            - name: SKEIN_ARCHIVE_{{ $name }}
              valueFrom:
                secretKeyRef:
                  name: {{ quote $secret }}
                  key: {{ $key }}
                  {{- if $azure }}
                  optional: true # the broker requires one of the two
                  {{- end }}
            {{- end }}
            {{- end }}
            {{- with .Values.memoryTarget }}
            - name: GOMEMLIMIT
              value: {{ quote . }}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: client
              containerPort: 9250
            - name: producer
              containerPort: 9251
            - name: consumer
              containerPort: 9252
            - name: metrics
              containerPort: 9253
            - name: binary
              containerPort: 9254
            - name: gossip
              containerPort: 9255
            - name: gossip-data
              containerPort: 9256
            {{- range $name, $port := include "skein.kafkaPorts" . | fromYaml }}
            - name: {{ $name }}
              containerPort: {{ $port }}
            {{- end }}
          # Probes use the metrics port, which responds even when clients exhaust the connection
          # limit. The startup probe allows ten minutes for crash recovery.
          startupProbe:
            httpGet:
              path: /healthz/live
              port: metrics
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 600
            {{- with $probeGrace }}
            terminationGracePeriodSeconds: {{ . }}
            {{- end }}
          livenessProbe:
            httpGet:
              path: /healthz/live
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            {{- with $probeGrace }}
            terminationGracePeriodSeconds: {{ . }}
            {{- end }}
          # A restarted broker becomes ready once it has caught up, which paces rolling updates.
          readinessProbe:
            httpGet:
              path: /healthz/ready?caughtUp=true
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            {{- include "skein.resources" . | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            {{- if (.Values.archive).claim }}
            - name: archive
              mountPath: /archive
            {{- end }}
            {{- range $dir, $_ := $secrets }}
            - name: {{ $dir }}
              mountPath: /etc/skein/{{ $dir }}
              readOnly: true
            {{- end }}
      {{- if or $secrets (.Values.archive).claim }}
      volumes:
        {{- with (.Values.archive).claim }}
        - name: archive
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- range $dir, $secret := $secrets }}
        - name: {{ $dir }}
          secret:
            secretName: {{ quote $secret }}
            defaultMode: 288 # 0440
            {{- if hasSuffix "-ca" $dir }}
            items: [{key: ca.crt, path: ca.crt}]
            {{- end }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
{{- if .Values.disruptionBudget }}
---
# Node drains evict one broker at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "skein.name" . }}
  labels:
    {{- include "skein.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "skein.selector" . | nindent 6 }}
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
{{- end }}

{{/* The pod template of both groups of peers. Takes `root`, the chart's context, and the flag `noData`. */}}
{{- define "keystead.peerPod" -}}
{{- $noData := .noData -}}
{{- with .root -}}
{{- $name := include "keystead.name" . -}}
{{- $group := ternary .Values.noData .Values $noData -}}
{{- $labels := include (ternary "keystead.noDataLabels" "keystead.peerLabels" $noData) . -}}
{{- $service := ternary (include "keystead.noDataName" .) $name $noData -}}
{{- $host := printf "%s.%s" $service .Release.Namespace -}}
metadata:
  labels: {{- $labels | nindent 4 }}
  annotations: {{ toJson .Values.podAnnotations }}
spec:
  {{- include "keystead.pod" . | nindent 2 }}
  serviceAccountName: {{ $name }}
  {{- if $noData }}
  automountServiceAccountToken: false
  {{- else }}
  # Only a scale-down uses this time. A restart takes seconds.
  terminationGracePeriodSeconds: {{ add .Values.drainSeconds 120 }}
  {{- end }}
  affinity:
    {{- with $group.affinity }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- $labels | nindent 16 }}
    {{- end }}
  {{- if .Values.workers }}
  initContainers: {{- include "keystead.workers" . | trim | nindent 4 }}
  {{- end }}
  containers:
    - name: keystead
      {{- include "keystead.container" . | nindent 6 }}
      command: [sh, /etc/keystead/scripts/start.sh]
      args: {{ toJson .Values.extraArgs }}
      env:
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        {{- if $noData }}
        - {name: KEYSTEAD_NO_DATA, value: "true"}
        {{- else }}
        - {name: DRAIN_SECONDS, value: "{{ .Values.drainSeconds }}"}
        {{- end }}
        - {name: KEYSTEAD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: KEYSTEAD_ADVERTISE, value: "$(KEYSTEAD_NAME).{{ include "keystead.domain" . }}:7401"}
        - {name: KEYSTEAD_SEEDS, valueFrom: {configMapKeyRef: {name: {{ $name }}, key: seeds}}}
        - {name: KEYSTEAD_LISTEN, value: "0.0.0.0:7401"}
        - {name: KEYSTEAD_HTTP, value: "0.0.0.0:7481"}
        - name: KEYSTEAD_HTTP_HOSTS
          value: {{ $service }},{{ $host }},{{ $host }}.svc,{{ $host }}.svc.{{ .Values.clusterDomain }}
        - {name: KEYSTEAD_DATA, value: /var/lib/keystead/data}
        {{- with .Values.partitions }}
        - {name: KEYSTEAD_PARTITIONS, value: "{{ . }}"}
        {{- end }}
        - {name: KEYSTEAD_LOG_FORMAT, value: {{ .Values.logFormat }}}
        {{- include "keystead.tlsEnv" . | nindent 8 }}
        {{- with $group.memoryLimit }}
        - {name: KEYSTEAD_MEMORY_LIMIT, value: {{ quote . }}}
        {{- end }}
        {{- with .Values.otlpEndpoint }}
        - {name: KEYSTEAD_OTLP_ENDPOINT, value: {{ quote . }}}
        {{- end }}
        {{- with .Values.workerPython }}
        - {name: KEYSTEAD_WORKER_PYTHON, value: {{ quote . }}}
        {{- end }}
        {{- with .Values.workerMemory }}
        - {name: KEYSTEAD_WORKER_MEMORY, value: {{ quote . }}}
        {{- end }}
        {{- if .Values.redis }}
        - {name: KEYSTEAD_REDIS, value: "0.0.0.0:6379"}
        {{- end }}
        {{- if .Values.postgres }}
        - {name: KEYSTEAD_POSTGRES, value: "0.0.0.0:5432"}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        {{- range $protocol, $port := include "keystead.ports" . | fromYaml }}
        - {name: {{ $protocol }}, containerPort: {{ $port }}}
        {{- end }}
      # Opening a large state takes minutes.
      startupProbe:
        httpGet: {path: /healthz, port: https, scheme: HTTPS}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 900
      # Liveness does not depend on other peers: restarts would not bring a majority back.
      livenessProbe:
        httpGet: {path: /healthz, port: https, scheme: HTTPS}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: https, scheme: HTTPS}
        periodSeconds: 5
        timeoutSeconds: 5
      {{- if not $noData }}
      lifecycle:
        preStop:
          exec: {command: [sh, /etc/keystead/scripts/stop.sh]}
      {{- end }}
      resources: {{ toJson $group.resources }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/keystead}
        - {name: tmp, mountPath: /tmp}
        {{- include "keystead.mounts" . | nindent 8 }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    {{- if $noData }}
    - {name: data, emptyDir: {}}
    {{- end }}
    - {name: tmp, emptyDir: {}}
    {{- include "keystead.volumes" . | nindent 4 }}
    {{- if .Values.workers }}
    {{- include "keystead.workerVolumes" . | trim | nindent 4 }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}

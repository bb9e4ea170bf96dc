{{- $name := include "keystead.name" . -}}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "keystead.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # No peer is ready without a majority, so they cannot start in turn. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "keystead.peerLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "keystead.peerLabels" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "keystead.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      # Only a scale-down uses this time. A restart takes seconds.
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 120 }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "keystead.peerLabels" . | nindent 20 }}
        {{- end }}
      {{- if .Values.workers }}
      initContainers: {{- include "keystead.workers" . | trim | nindent 8 }}
      {{- end }}
      containers:
        - name: keystead
          {{- include "keystead.container" . | nindent 10 }}
          command: [sh, /etc/keystead/scripts/start.sh]
          args: {{ toJson .Values.extraArgs }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: DRAIN_SECONDS, value: "{{ .Values.drainSeconds }}"}
            - {name: KEYSTEAD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: KEYSTEAD_ADVERTISE, value: "$(KEYSTEAD_NAME).{{ include "keystead.domain" . }}:7401"}
            - {name: KEYSTEAD_SEEDS, valueFrom: {configMapKeyRef: {name: {{ $name }}, key: seeds}}}
            - {name: KEYSTEAD_LISTEN, value: "0.0.0.0:7401"}
            - {name: KEYSTEAD_HTTP, value: "0.0.0.0:7481"}
            - name: KEYSTEAD_HTTP_HOSTS
              value: {{ $name }},{{ $service }},{{ $service }}.svc,{{ $service }}.svc.{{ .Values.clusterDomain }}
            - {name: KEYSTEAD_DATA, value: /var/lib/keystead/data}
            {{- with .Values.partitions }}
            - {name: KEYSTEAD_PARTITIONS, value: "{{ . }}"}
            {{- end }}
            - {name: KEYSTEAD_LOG_FORMAT, value: {{ .Values.logFormat }}}
            {{- include "keystead.tlsEnv" . | nindent 12 }}
            {{- with .Values.memoryLimit }}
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
            {{- toYaml . | nindent 12 }}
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
          lifecycle:
            preStop:
              exec: {command: [sh, /etc/keystead/scripts/stop.sh]}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/keystead}
            - {name: tmp, mountPath: /tmp}
            {{- include "keystead.mounts" . | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- include "keystead.volumes" . | nindent 8 }}
        {{- if .Values.workers }}
        {{- include "keystead.workerVolumes" . | trim | nindent 8 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}

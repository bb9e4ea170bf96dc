{{- if include "keystead.hasNoData" . -}}
{{- $name := include "keystead.noDataName" . -}}
{{- $autoscaling := .Values.noData.autoscaling | default dict -}}
# The pods of a Deployment would get no names in the headless Service, which the certificate covers.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "keystead.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "keystead.name" . }}-peers
  {{- if not $autoscaling.enabled }}
  replicas: {{ .Values.noData.replicas }}
  {{- end }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "keystead.noDataLabels" . | nindent 6 }}
  template: {{- include "keystead.peerPod" (dict "root" . "noData" true) | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "keystead.labels" . | nindent 4 }}
spec:
  selector: {{- include "keystead.noDataLabels" . | nindent 4 }}
  {{- include "keystead.servicePorts" . | nindent 2 }}
{{- if $autoscaling.enabled }}
{{- if not ((.Values.noData.resources).requests).cpu }}
{{- fail "noData.autoscaling needs noData.resources.requests.cpu" }}
{{- end }}
{{- if gt (int $autoscaling.minReplicas) (int $autoscaling.maxReplicas) }}
{{- fail "noData.autoscaling.minReplicas exceeds noData.autoscaling.maxReplicas" }}
{{- end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{- include "keystead.labels" . | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}}
  minReplicas: {{ $autoscaling.minReplicas }}
  maxReplicas: {{ $autoscaling.maxReplicas }}
  metrics:
    {{- if .Values.workers }}
    # The whole pod has no utilization if a sidecar requests no CPU. This type needs Kubernetes 1.27.
    - type: ContainerResource
      containerResource:
        container: keystead
    {{- else }}
    - type: Resource
      resource:
    {{- end }}
        name: cpu
        target: {type: Utilization, averageUtilization: {{ $autoscaling.cpuPercent }}}
{{- end }}
{{- end }}

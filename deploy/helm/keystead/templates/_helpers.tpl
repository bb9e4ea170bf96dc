{{/* Short enough for the suffixes that the chart and the StatefulSet controller add. */}}
{{- define "keystead.name" -}}
{{- ternary .Release.Name (printf "%s-keystead" .Release.Name) (contains "keystead" .Release.Name) | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "keystead.labels" -}}
app.kubernetes.io/name: keystead
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "keystead.peerLabels" -}}
{{ include "keystead.labels" . }}
app.kubernetes.io/component: peer
{{- end }}

{{/* As short as keystead.name. The hash keeps apart releases whose long names begin alike. */}}
{{- define "keystead.noDataName" -}}
{{- $name := include "keystead.name" . -}}
{{- if gt (len $name) 44 -}}
{{- $name = printf "%s-%s" ($name | trunc 35 | trimSuffix "-") ($name | sha256sum | trunc 8) -}}
{{- end -}}
{{ $name }}-no-data
{{- end }}

{{/* Another component, so that the StatefulSet, Service and disruption budget of the peers with data ignore them. */}}
{{- define "keystead.noDataLabels" -}}
{{ include "keystead.labels" . }}
app.kubernetes.io/component: no-data
{{- end }}

{{/*
Not empty if there are peers without data. They stop with the grid. `--reuse-values` can leave `noData` undefined, which
the parentheses allow.
*/}}
{{- define "keystead.hasNoData" -}}
{{- if and .Values.replicas (or (.Values.noData).replicas ((.Values.noData).autoscaling).enabled) }}true{{ end -}}
{{- end }}

{{/* The domain of the headless Service, in which each pod has a name. */}}
{{- define "keystead.domain" -}}
{{ include "keystead.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/*
The first three pods in the headless Service. Its own name lists only the pods that exist at the moment, so a pod that
starts early would find itself alone and create a grid of one.
*/}}
{{- define "keystead.seeds" -}}
{{- range $at := until (int (min (.Values.replicas | default 3) 3)) -}}
{{ if $at }},{{ end }}{{ include "keystead.name" $ }}-{{ $at }}.{{ include "keystead.domain" $ }}:7401
{{- end -}}
{{- end }}

{{- define "keystead.ports" -}}
grpc: 7401
https: 7481
{{- if .Values.postgres }}
postgres: 5432
{{- end }}
{{- if .Values.redis }}
redis: 6379
{{- end }}
{{- end }}

{{- define "keystead.servicePorts" -}}
ports:
  {{- range $protocol, $port := include "keystead.ports" . | fromYaml }}
  - {name: {{ $protocol }}, port: {{ $port }}}
  {{- end }}
{{- end }}

{{/* What the peers and the Job share. */}}
{{- define "keystead.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "keystead.container" -}}
{{- $repository := required "set image.repository to an image built from deploy/docker/Dockerfile" .Values.image.repository -}}
image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{ include "keystead.containerPolicy" . }}
{{- end }}

{{- define "keystead.containerPolicy" -}}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Commands in a pod read these too, and the peer certificate makes them administrators. */}}
{{- define "keystead.tlsEnv" -}}
- {name: KEYSTEAD_TLS_CA, value: /etc/keystead/tls/ca.crt}
- {name: KEYSTEAD_TLS_CERT, value: /etc/keystead/tls/tls.crt}
- {name: KEYSTEAD_TLS_KEY, value: /etc/keystead/tls/tls.key}
{{- end }}

{{- define "keystead.volumes" -}}
- name: tls
  secret:
    secretName: {{ required "set tls.secretName to a Secret with ca.crt, tls.crt and tls.key" .Values.tls.secretName | quote }}
    defaultMode: 0440
- name: scripts
  configMap: {name: {{ include "keystead.name" . }}}
{{- end }}

{{- define "keystead.mounts" -}}
- {name: tls, mountPath: /etc/keystead/tls, readOnly: true}
- {name: scripts, mountPath: /etc/keystead/scripts, readOnly: true}
{{- end }}

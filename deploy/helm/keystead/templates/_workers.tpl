{{/*
Native sidecars, which Kubernetes stops after the peer. An ordinary container would stop while the peer still leads
partitions, which during a drain can last an hour.
*/}}
{{- define "keystead.workers" -}}
{{- if semverCompare "<1.29.0-0" .Capabilities.KubeVersion.Version }}
{{- fail "workers need Kubernetes 1.29 or later; use workerPython, or run them in a Deployment" }}
{{- end }}
{{- range .Values.workers }}
- name: worker-{{ .name }}
  restartPolicy: Always
  image: {{ quote .image }}
  {{- include "keystead.containerPolicy" $ | nindent 2 }}
  command: {{ .command | default (list "python3" "-m" "keystead.worker" .file "--only-endpoint") | toJson }}
  args: {{ .args | default list | toJson }}
  env:
    - {name: KEYSTEAD_ENDPOINT, value: "127.0.0.1:7401"}
    {{- if .tokenSecretName }}
    - {name: KEYSTEAD_TLS_CA, value: /etc/keystead/tls/ca.crt}
    - {name: KEYSTEAD_TOKEN_FILE, value: /etc/keystead/login/token}
    {{- else }}
    {{- include "keystead.tlsEnv" $ | nindent 4 }}
    {{- end }}
    {{- with .env }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  resources: {{ .resources | default dict | toJson }}
  volumeMounts:
    - {name: worker-{{ .name }}-tmp, mountPath: /tmp}
    {{- if .tokenSecretName }}
    - {name: worker-{{ .name }}-ca, mountPath: /etc/keystead/tls, readOnly: true}
    - {name: worker-{{ .name }}-login, mountPath: /etc/keystead/login, readOnly: true}
    {{- else }}
    - {name: tls, mountPath: /etc/keystead/tls, readOnly: true}
    {{- end }}
    {{- with .volumeMounts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}

{{- define "keystead.workerVolumes" -}}
{{- range .Values.workers }}
- {name: worker-{{ .name }}-tmp, emptyDir: {}}
{{- if .tokenSecretName }}
- name: worker-{{ .name }}-ca
  secret: {secretName: {{ quote $.Values.tls.secretName }}, items: [{key: ca.crt, path: ca.crt}]}
- name: worker-{{ .name }}-login
  secret: {secretName: {{ quote .tokenSecretName }}, defaultMode: 0440}
{{- end }}
{{- end }}
{{- end }}

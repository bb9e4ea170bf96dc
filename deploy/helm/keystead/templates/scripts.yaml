apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "keystead.name" . }}
  labels: {{- include "keystead.labels" . | nindent 4 }}
data: {{- (.Files.Glob "files/*.sh").AsConfig | nindent 2 }}

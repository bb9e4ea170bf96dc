apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "keystead.name" . }}
  labels: {{- include "keystead.labels" . | nindent 4 }}
data:
  # Not in the pod template, where a change of the number of replicas would restart the remaining peers.
  seeds: {{ include "keystead.seeds" . }}
  {{- (.Files.Glob "files/*.sh").AsConfig | nindent 2 }}

# Three replicas keep a majority through the loss of one peer, however many peers the grid has.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "keystead.name" . }}
  labels: {{- include "keystead.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "keystead.peerLabels" . | nindent 6 }}

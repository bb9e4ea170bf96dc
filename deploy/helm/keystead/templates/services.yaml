# Gives each pod the name by which peers and gRPC clients reach it.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "keystead.name" . }}-peers
  labels: {{- include "keystead.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Peers must find each other to become ready, and stay reachable while they drain.
  publishNotReadyAddresses: true
  {{- if include "keystead.hasNoData" . }}
  # Both groups, because a new label for them would restart the peers. The Job's pod matches too, but gets no name.
  selector: {{- include "keystead.labels" . | nindent 4 }}
  {{- else }}
  selector: {{- include "keystead.peerLabels" . | nindent 4 }}
  {{- end }}
  ports:
    - {name: grpc, port: 7401}
---
# Where clients connect first.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "keystead.name" . }}
  labels: {{- include "keystead.labels" . | nindent 4 }}
spec:
  selector: {{- include "keystead.peerLabels" . | nindent 4 }}
  {{- include "keystead.servicePorts" . | nindent 2 }}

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
  selector: {{- include "keystead.peerLabels" . | nindent 4 }}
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
  ports:
    {{- range $protocol, $port := include "keystead.ports" . | fromYaml }}
    - {name: {{ $protocol }}, port: {{ $port }}}
    {{- end }}

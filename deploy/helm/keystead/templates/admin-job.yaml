{{- if .Values.replicas -}}
# Until this has run, the grid accepts only the peer certificate.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "keystead.name" . }}-admin
  labels: {{- include "keystead.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # It fails, and is run again, while the peers are starting.
  backoffLimit: 20
  template:
    metadata:
      labels: {{- include "keystead.labels" . | nindent 8 }}
    spec:
      {{- include "keystead.pod" . | nindent 6 }}
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      containers:
        - name: admin
          {{- include "keystead.container" . | nindent 10 }}
          command: [sh, /etc/keystead/scripts/admin.sh]
          env:
            - {name: ADMIN_NAME, value: {{ quote .Values.admin.name }}}
            - {name: KEYSTEAD_ENDPOINT, value: "{{ include "keystead.seeds" . }}"}
            {{- include "keystead.tlsEnv" . | nindent 12 }}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: admin, mountPath: /etc/keystead/admin, readOnly: true}
            {{- include "keystead.mounts" . | nindent 12 }}
      volumes:
        - name: admin
          secret:
            secretName: {{ required "set admin.secretName to a Secret with the key password" .Values.admin.secretName | quote }}
            defaultMode: 0440
        {{- include "keystead.volumes" . | nindent 8 }}
{{- end }}

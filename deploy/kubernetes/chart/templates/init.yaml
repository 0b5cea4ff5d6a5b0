{{- $app := .Release.Name -}}
{{- /* Helm 4 would wait in vain for a job that deletes itself. The next revision deletes this one. */ -}}
# Bootstraps the cluster unless a node is already a member, and joins every node whose volume is empty.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $app }}-init{{ if .Release.IsUpgrade }}-{{ .Release.Revision }}{{ end }}
  labels: {app: {{ $app }}-init}
spec:
  backoffLimit: 10
  template:
    metadata:
      labels: {app: {{ $app }}-init, apus.client: "true"}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      {{- include "apus.pod" . | nindent 6 }}
      containers:
        - name: init
          args:
            - cluster-init
            {{- range .Values.initOptions }}
            - {{ include "apus.string" . }}
            {{- end }}
            {{- range until (int .Values.replicas) }}
            - {{ include "apus.scheme" $ }}://{{ $app }}-{{ . }}{{ include "apus.nodeSuffix" $ }}
            {{- end }}
          {{- include "apus.container" . | nindent 10 }}
          resources: {{ toJson (.Values.initResources | default dict) }}
          env:
            {{- include "apus.clientEnv" . | nindent 12 }}
            # After a change of TLS or of the operator token, nodes respond only once they have been replaced.
            - {name: APUS_INIT_WAIT_SECONDS, value: "600"}

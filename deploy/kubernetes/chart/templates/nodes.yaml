{{- $app := .Release.Name -}}
{{- $scheme := include "apus.scheme" . | upper -}}
{{- if lt (int .Values.replicas) 3 }}
{{- fail "replicas must be at least 3, so that the cluster keeps its majority while a node restarts" }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $app }}
  labels: {app: {{ $app }}}
spec:
  serviceName: {{ $app }}-nodes
  replicas: {{ .Values.replicas }}
  # No node becomes ready without a majority, so the pods must start together.
  podManagementPolicy: Parallel
  # The guard replaces outdated pods. A RollingUpdate would ignore the disruption budget.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: {{ $app }}}
  template:
    metadata:
      labels: {app: {{ $app }}}
    spec:
      terminationGracePeriodSeconds: {{ .Values.gracePeriodSeconds }}
      automountServiceAccountToken: false
      {{- with .Values.serviceAccount }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- include "apus.pod" . | nindent 6 }}
        {{- with .Values.backup.keySecret }}
        - {name: backup-key, secret: {secretName: {{ quote . }}}}
        {{- end }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ $app }}}
      {{- if .Values.zones }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: {{ $app }}}
      {{- end }}
      {{- if or .Values.zones .Values.restore.options }}
      initContainers:
        - name: prepare
          command:
            - sh
            - -ec
            - |
              {{- if .Values.zones }}
              : "${APUS_ZONE:?the pod has no zone label; see the value zones}"
              {{- end }}
              {{- if .Values.restore.options }}
              if [ "$POD_NAME" = {{ $app }}-0 ] && [ ! -e "$APUS_DATA.restored" ]; then
                  apus backup restore --data "$APUS_DATA" "$@"
                  touch "$APUS_DATA.restored"
              fi
              {{- end }}
            - prepare
          args: {{ toStrings .Values.restore.options | toJson }}
          {{- include "apus.node" . | nindent 10 }}
      {{- end }}
      containers:
        - name: node
          args: {{ toStrings .Values.args | toJson }}
          {{- include "apus.node" . | nindent 10 }}
          ports:
            - {name: clients, containerPort: 7420}
            - {name: mesh, containerPort: 7430}
          # /cluster also responds while the node waits for other nodes, when a restart would not help.
          startupProbe:
            httpGet: {path: /cluster, port: clients, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /cluster, port: clients, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: clients, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
          # The service sends new connections to a terminating pod for a few seconds.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # ReadWriteOncePod would need Kubernetes 1.32 for fsGroup, and a driver that supports it.
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}

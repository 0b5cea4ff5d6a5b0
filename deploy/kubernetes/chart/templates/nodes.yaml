{{- $app := .Release.Name -}}
{{- $scheme := include "apus.scheme" . | upper -}}
{{- /* `helm upgrade --reuse-values` omits values that the installed version of the chart did not have. */ -}}
{{- $stopDelay := .Values.stopDelaySeconds | default 600 | int -}}
{{- if lt (int .Values.replicas) 3 }}
{{- fail "replicas must be at least 3, so that the cluster keeps its majority while a node restarts" }}
{{- end -}}
{{- with .Values.restore.options }}
{{- if eq (has "--hold" .) (has "--resume" .) }}
{{- fail "restore.options needs either --hold, for a copy that must not call your services, or --resume, to replace the original" }}
{{- end }}
{{- end -}}
# Allows one eviction, and only while every other node is ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $app }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $app }}}
---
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
  updateStrategy: {type: RollingUpdate}
  # A drain that is waiting for the budget retries every five seconds, so it starts before the next update.
  minReadySeconds: 10
  selector:
    matchLabels: {app: {{ $app }}}
  template:
    metadata:
      labels: {app: {{ $app }}}
    spec:
      terminationGracePeriodSeconds: {{ add $stopDelay .Values.gracePeriodSeconds }}
      automountServiceAccountToken: false
      {{- with .Values.serviceAccount }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- include "apus.pod" . | nindent 6 }}
        {{- with .Values.backup.keySecret }}
        - {name: backup-key, secret: {secretName: {{ quote . }}}}
        {{- end }}
      {{- if .Values.tls.secret }}
      hostAliases:
        - {ip: 127.0.0.1, hostnames: [{{ include "apus.localName" . }}]}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if .Values.oneMachine }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ $app }}}
          {{- else }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ $app }}}
          {{- end }}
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
          args: {{ include "apus.strings" .Values.restore.options }}
          {{- include "apus.node" . | nindent 10 }}
      {{- end }}
      containers:
        - name: node
          {{- with .Values.args }}
          args: {{ include "apus.strings" . }}
          {{- end }}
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
          # A node becomes ready when its replicas are in sync, and stays ready while other nodes recover.
          readinessProbe:
            httpGet: {path: /readyz, port: clients, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    deadline=$(($(date +%s) + {{ $stopDelay }}))
                    # The service sends new connections to a terminating pod for a few seconds.
                    sleep 5
                    # A rolling update ignores the disruption budget, so wait until the cluster can spare this
                    # node. If no pod serves clients, as during an uninstallation, waiting protects nothing.
                    while [ "$(date +%s)" -lt "$deadline" ] && getent hosts {{ $app }}-ready; do
                        apus cluster ok-to-stop 2> /proc/1/fd/2
                        [ $? = 75 ] || break
                        sleep 3
                    done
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

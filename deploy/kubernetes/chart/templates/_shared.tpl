{{/* The scheme of the client port. */}}
{{- define "apus.scheme" }}{{ if .Values.tls.secret }}https{{ else }}http{{ end }}{{ end }}

{{/* The text that follows a pod's name in its client address. */}}
{{- define "apus.nodeSuffix" }}.{{ .Release.Name }}-nodes.$(POD_NAMESPACE).svc:7420{{ end }}

{{/* A name for 127.0.0.1 that matches the certificate. After a restart, DNS can return a pod's old address. */}}
{{- define "apus.localName" }}localhost.{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc{{ end }}

{{/* The host that listens on every address of a pod. */}}
{{- define "apus.anyHost" }}{{ if .Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end }}{{ end }}

{{/* A value as a quoted string. `quote` alone would write a large number in exponent notation. */}}
{{- define "apus.string" }}{{ ternary . (toJson .) (kindIs "string" .) | toJson }}{{ end }}

{{/* A list of values as a list of strings. */}}
{{- define "apus.strings" -}}
[{{ range $index, $value := . }}{{ if $index }}, {{ end }}{{ include "apus.string" $value }}{{ end }}]
{{- end }}

{{- define "apus.operatorToken" -}}
valueFrom:
  secretKeyRef: {name: {{ .Values.operatorSecret | default (print .Release.Name "-operator") | quote }}, key: token}
{{- end }}

{{/* The environment in which the `apus` command can manage the cluster. */}}
{{- define "apus.clientEnv" -}}
- name: POD_NAMESPACE
  valueFrom:
    fieldRef: {fieldPath: metadata.namespace}
- name: APUS_ACCESS_TOKEN
  {{- include "apus.operatorToken" . | nindent 2 }}
{{- if .Values.tls.secret }}
- {name: APUS_CA_FILE, value: /etc/apus/tls/ca.crt}
{{- end }}
{{- end }}

{{/* The settings of every pod. The text ends with `volumes`, so the caller can append to that list. */}}
{{- define "apus.pod" -}}
enableServiceLinks: false
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 7420
  runAsGroup: 7420
  fsGroup: 7420
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
volumes:
  - {name: temporary, emptyDir: {}}
  {{- with .Values.tls.secret }}
  - {name: tls, secret: {secretName: {{ quote . }}}}
  {{- end }}
{{- end }}

{{/* The settings of every container. The text ends with `volumeMounts`. */}}
{{- define "apus.container" -}}
image: {{ quote .Values.image }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: temporary, mountPath: /tmp}
  {{- if .Values.tls.secret }}
  - {name: tls, mountPath: /etc/apus/tls, readOnly: true}
  {{- end }}
{{- end }}

{{/* A container with a node's data and settings. */}}
{{- define "apus.node" -}}
{{- $address := print (include "apus.scheme" .) "://$(POD_NAME)" (include "apus.nodeSuffix" .) -}}
{{ include "apus.container" . }}
  - {name: data, mountPath: /var/lib/apus}
  {{- if .Values.backup.keySecret }}
  - {name: backup-key, mountPath: /etc/apus/backup, readOnly: true}
  {{- end }}
resources: {{ toJson .Values.resources }}
{{- with .Values.envSecrets }}
envFrom:
  {{- range . }}
  - secretRef: {name: {{ quote . }}}
  {{- end }}
{{- end }}
env:
  {{- include "apus.clientEnv" . | nindent 2 }}
  - name: POD_NAME
    valueFrom:
      fieldRef: {fieldPath: metadata.name}
  - name: APUS_OPERATOR_TOKEN
    {{- include "apus.operatorToken" . | nindent 4 }}
  - {name: APUS_DATA, value: /var/lib/apus/data}
  - {name: APUS_MESH, value: "{{ include "apus.anyHost" . }}:7430"}
  - {name: APUS_ADVERTISE, value: "$(POD_NAME).{{ .Release.Name }}-nodes:7430"}
  # Clients connect to an actor's owner directly, also from other namespaces.
  - {name: APUS_ADVERTISE_CLIENTS, value: {{ trimPrefix "http://" $address | quote }}}
  {{- if .Values.tls.secret }}
  - {name: APUS_LISTEN, value: none}
  - {name: APUS_LISTEN_TLS, value: "{{ include "apus.anyHost" . }}:7420"}
  - {name: APUS_TLS_CERTIFICATE, value: /etc/apus/tls/tls.crt}
  - {name: APUS_TLS_KEY, value: /etc/apus/tls/tls.key}
  - {name: APUS_NODE, value: "https://{{ include "apus.localName" . }}:7420"}
  {{- else }}
  - {name: APUS_LISTEN, value: "{{ include "apus.anyHost" . }}:7420"}
  {{- end }}
  {{- if .Values.zones }}
  - name: APUS_ZONE
    valueFrom:
      fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
  {{- end }}
  {{- with .Values.backup.to }}
  - {name: APUS_BACKUP_TO, value: {{ quote . }}}
  {{- end }}
  {{- if .Values.backup.keySecret }}
  - {name: APUS_BACKUP_KEY_FILE, value: /etc/apus/backup/key}
  {{- end }}
  {{- range $name, $value := .Values.env }}
  - {name: {{ quote $name }}, value: {{ include "apus.string" $value }}}
  {{- end }}
{{- end }}

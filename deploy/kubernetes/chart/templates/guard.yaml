{{- $app := .Release.Name -}}
# Counts the nodes and the guard, so a pod can be evicted only while all of them are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $app }}
spec:
  minAvailable: {{ .Values.replicas }}
  selector:
    matchExpressions:
      - {key: app, operator: In, values: [{{ $app }}, {{ $app }}-guard]}
---
# The guard is ready only while every partition has its replicas in sync. The nodes' own readiness cannot
# express this, because an unready node receives no requests.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $app }}-guard
  labels: {app: {{ $app }}-guard}
spec:
  # A second guard would count as a spare node in the budget.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: {{ $app }}-guard}
  template:
    metadata:
      labels: {app: {{ $app }}-guard, apus.client: "true"}
    spec:
      serviceAccountName: {{ $app }}-guard
      terminationGracePeriodSeconds: 1
      {{- include "apus.pod" . | nindent 6 }}
      containers:
        - name: check
          command: [sleep, infinity]
          {{- include "apus.container" . | nindent 10 }}
          env:
            {{- include "apus.clientEnv" . | nindent 12 }}
            - {name: APUS_NODE, value: "{{ include "apus.scheme" . }}://{{ $app }}.$(POD_NAMESPACE).svc:7420"}
          readinessProbe:
            exec:
              command: [sh, -c, "apus cluster partitions --troubled | grep -x 'all [0-9]* partitions are ok'"]
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1
            successThreshold: 3
        - name: rollout
          image: {{ quote .Values.guard.kubectlImage }}
          command:
            - sh
            - -c
            - |
              {{- .Files.Get "rollout" | trim | replace "\n\n" "\n" | nindent 14 }}
            - rollout
            - {{ $app }}
          {{- include "apus.restricted" . | nindent 10 }}
          env:
            - {name: HOME, value: /tmp}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $app }}-guard
---
{{- $pods := list }}
{{- range until (int .Values.replicas) }}{{ $pods = append $pods (print $app "-" .) }}{{ end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $app }}-guard
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $app }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [delete]}
  - {apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $app }}-guard
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $app }}-guard}
subjects:
  - {kind: ServiceAccount, name: {{ $app }}-guard}

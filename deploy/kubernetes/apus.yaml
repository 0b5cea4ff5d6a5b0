# Generated from the chart by deploy/kubernetes/generate. See docs/operating/kubernetes.md.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: apus
spec:
  podSelector:
    matchLabels: {app: apus}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: apus}
      ports:
        - {port: 7420}
        - {port: 7430}
    - from:
        # Without a namespace selector, a pod selector matches only this namespace.
        - namespaceSelector: {}
          podSelector:
            matchLabels: {apus.client: "true"}
        - namespaceSelector:
            matchLabels: {apus.client: "true"}
      ports:
        - {port: 7420}
---
# Counts the nodes and the guard, so a pod can be evicted only while all of them are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: apus
spec:
  minAvailable: 3
  selector:
    matchExpressions:
      - {key: app, operator: In, values: [apus, apus-guard]}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: apus-guard
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: apus-guard
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [apus], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods], resourceNames: ["apus-0","apus-1","apus-2"], verbs: [delete]}
  - {apiGroups: [""], resources: [pods/eviction], resourceNames: ["apus-0","apus-1","apus-2"], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: apus-guard
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: apus-guard}
subjects:
  - {kind: ServiceAccount, name: apus-guard}
---
# Gives each node a name. Nodes must find each other before they can become ready.
apiVersion: v1
kind: Service
metadata:
  name: apus-nodes
  labels: {app: apus}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: apus}
  ports:
    - {name: clients, port: 7420}
    - {name: mesh, port: 7430}
---
# The address for clients. Any node serves any request.
apiVersion: v1
kind: Service
metadata:
  name: apus
  labels: {app: apus}
spec:
  selector: {app: apus}
  ports:
    - {name: clients, port: 7420}
---
# The guard is ready only while every partition has its replicas in sync. The nodes' own readiness cannot
# express this, because an unready node receives no requests.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: apus-guard
  labels: {app: apus-guard}
spec:
  # A second guard would count as a spare node in the budget.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: apus-guard}
  template:
    metadata:
      labels: {app: apus-guard, apus.client: "true"}
    spec:
      serviceAccountName: apus-guard
      terminationGracePeriodSeconds: 1
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7420
        runAsGroup: 7420
        fsGroup: 7420
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        - {name: temporary, emptyDir: {}}
      containers:
        - name: check
          command: [sleep, infinity]
          image: "apus:local"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: temporary, mountPath: /tmp}
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: APUS_ACCESS_TOKEN
              valueFrom:
                secretKeyRef: {name: "apus-operator", key: token}
            - {name: APUS_NODE, value: "http://apus.$(POD_NAMESPACE).svc:7420"}
          readinessProbe:
            exec:
              command: [sh, -c, "apus cluster partitions --troubled | grep -x 'all [0-9]* partitions are ok'"]
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1
            successThreshold: 3
        - name: rollout
          image: "alpine/kubectl:1.34.1"
          command:
            - sh
            - -c
            - |
              #!/bin/sh
              # Replaces the outdated pods of the StatefulSet NAME, one at a time.
              #
              # usage: rollout NAME
              set -u
              name=$1
              replace_one() {
                  wanted=$(kubectl get statefulset "$name" -o jsonpath='{.spec.replicas} {.status.updateRevision}') || return
                  replicas=${wanted% *} revision=${wanted#* }
                  [ -n "$revision" ] || return
                  columns='NAME:.metadata.name,UID:.metadata.uid,REVISION:.metadata.labels.controller-revision-hash'
                  columns=$columns',STARTED:.status.containerStatuses[?(@.name=="node")].state.running.startedAt'
                  columns=$columns',READY:.status.conditions[?(@.type=="Ready")].status,DELETED:.metadata.deletionTimestamp'
                  pods=$(kubectl get pods -l "app=$name" --no-headers -o "custom-columns=$columns") || return
                  missing=$((replicas - $(echo "$pods" | grep -c ' True  *<none>')))
                  echo "$pods" | while read -r pod uid current started ready deleted; do
                      if [ "$current" = "$revision" ] || [ "$deleted" != "<none>" ]; then continue; fi
                      if [ "$started" = "<none>" ] || { [ "$ready" != True ] && [ "$missing" -le 1 ]; }; then
                          # The budget forbids evicting a broken pod, but an undo must be able to replace it.
                          kubectl delete pod "$pod" --wait=false
                          break
                      elif [ "$missing" -le 0 ]; then
                          # The API server admits one eviction at a time, so a concurrent drain cannot stop a second node.
                          printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"},%s}' "$pod" \
                              "\"deleteOptions\":{\"preconditions\":{\"uid\":\"$uid\"}}" |
                              kubectl create --raw "/api/v1/namespaces/$POD_NAMESPACE/pods/$pod/eviction" -f - > /dev/null &&
                              echo "evicted $pod"
                          break
                      fi
                  done
              }
              while true; do
                  replace_one
                  sleep 5
              done
            - rollout
            - apus
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: temporary, mountPath: /tmp}
          env:
            - {name: HOME, value: /tmp}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: apus
  labels: {app: apus}
spec:
  serviceName: apus-nodes
  replicas: 3
  # No node becomes ready without a majority, so the pods must start together.
  podManagementPolicy: Parallel
  # The guard replaces outdated pods. A RollingUpdate would ignore the disruption budget.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: apus}
  template:
    metadata:
      labels: {app: apus}
    spec:
      terminationGracePeriodSeconds: 180
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7420
        runAsGroup: 7420
        fsGroup: 7420
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        - {name: temporary, emptyDir: {}}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: apus}
      containers:
        - name: node
          args: ["announced","serve"]
          image: "apus:local"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: temporary, mountPath: /tmp}
            - {name: data, mountPath: /var/lib/apus}
          resources: {"limits":{"memory":"2Gi"},"requests":{"cpu":"500m","memory":"512Mi"}}
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: APUS_ACCESS_TOKEN
              valueFrom:
                secretKeyRef: {name: "apus-operator", key: token}
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: APUS_OPERATOR_TOKEN
              valueFrom:
                secretKeyRef: {name: "apus-operator", key: token}
            - {name: APUS_DATA, value: /var/lib/apus/data}
            - {name: APUS_MESH, value: "0.0.0.0:7430"}
            - {name: APUS_ADVERTISE, value: "$(POD_NAME).apus-nodes:7430"}
            # Clients connect to an actor's owner directly, also from other namespaces.
            - {name: APUS_ADVERTISE_CLIENTS, value: "$(POD_NAME).apus-nodes.$(POD_NAMESPACE).svc:7420"}
            - {name: APUS_LISTEN, value: "0.0.0.0:7420"}
          ports:
            - {name: clients, containerPort: 7420}
            - {name: mesh, containerPort: 7430}
          # /cluster also responds while the node waits for other nodes, when a restart would not help.
          startupProbe:
            httpGet: {path: /cluster, port: clients, scheme: HTTP}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /cluster, port: clients, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: clients, scheme: HTTP}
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
        resources:
          requests: {storage: 20Gi}
---
# Bootstraps the cluster unless a node is already a member, and joins every node whose volume is empty.
apiVersion: batch/v1
kind: Job
metadata:
  name: apus-init
  labels: {app: apus-init}
spec:
  backoffLimit: 10
  # A job is immutable, so it must be gone before the manifest is applied with another image.
  ttlSecondsAfterFinished: 30
  template:
    metadata:
      labels: {app: apus-init, apus.client: "true"}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7420
        runAsGroup: 7420
        fsGroup: 7420
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        - {name: temporary, emptyDir: {}}
      containers:
        - name: init
          args:
            - cluster-init
            - http://apus-0.apus-nodes.$(POD_NAMESPACE).svc:7420
            - http://apus-1.apus-nodes.$(POD_NAMESPACE).svc:7420
            - http://apus-2.apus-nodes.$(POD_NAMESPACE).svc:7420
          image: "apus:local"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: temporary, mountPath: /tmp}
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: APUS_ACCESS_TOKEN
              valueFrom:
                secretKeyRef: {name: "apus-operator", key: token}

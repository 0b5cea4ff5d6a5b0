# Three nodes of one cluster. Make the namespace and put your image in place of apus:local first:
#
#   kubectl create namespace apus
#   kubectl -n apus create secret generic apus-operator --from-literal=token="$(openssl rand -hex 32)"
#   kubectl -n apus apply -f deploy/kubernetes/apus.yaml
#   kubectl -n apus wait --for=condition=complete job/apus-init --timeout=5m
#
# Every request needs a token; `kubectl -n apus exec apus-0 -- apus tokens create --may call` makes one for a
# client. The network policy admits only pods that have the label apus.client=true, in any namespace, and
# the pods of namespaces that have that label.

apiVersion: v1
kind: Service
metadata:
  name: apus-nodes
  labels: {app: apus}
spec:
  # Names of single nodes, for the mesh. Also before they serve: they must find each other to begin.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: apus}
  ports:
    - {name: clients, port: 7420}
    - {name: mesh, port: 7430}
---
apiVersion: v1
kind: Service
metadata:
  name: apus
  labels: {app: apus}
spec:
  # Any node serves any client.
  selector: {app: apus}
  ports:
    - {name: clients, port: 7420}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: apus
spec:
  # Two copies of a partition are on two nodes: one at a time may go.
  maxUnavailable: 1
  selector:
    matchLabels: {app: apus}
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
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: apus
  labels: {app: apus}
spec:
  serviceName: apus-nodes
  replicas: 3
  # All at once: after a power cut no node waits for one that needs it.
  podManagementPolicy: Parallel
  # One pod at a time, each when the previous one is ready, and so has its replicas in sync.
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {app: apus}
  template:
    metadata:
      labels: {app: apus}
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7420
        runAsGroup: 7420
        fsGroup: 7420
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: apus}
      containers:
        - name: node
          image: apus:local
          imagePullPolicy: IfNotPresent
          args: [announced, serve]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: APUS_OPERATOR_TOKEN
              valueFrom:
                secretKeyRef: {name: apus-operator, key: token}
            # For `apus` in the pod.
            - name: APUS_ACCESS_TOKEN
              valueFrom:
                secretKeyRef: {name: apus-operator, key: token}
            - {name: APUS_DATA, value: /var/lib/apus/data}
            - {name: APUS_LISTEN, value: "0.0.0.0:7420"}
            - {name: APUS_MESH, value: "0.0.0.0:7430"}
            - {name: APUS_ADVERTISE, value: "$(POD_NAME).apus-nodes:7430"}
            # Clients connect to an actor's owner directly, also from other namespaces.
            - {name: APUS_ADVERTISE_CLIENTS, value: "$(POD_NAME).apus-nodes.$(POD_NAMESPACE).svc:7420"}
          ports:
            - {name: clients, containerPort: 7420}
            - {name: mesh, containerPort: 7430}
          # A node that waits to be let in, or for others, is well: killing it would help nobody. It answers
          # /cluster from its first moment.
          startupProbe:
            httpGet: {path: /cluster, port: clients}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /cluster, port: clients}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Updates and evictions wait until a restarted node has its replicas in sync.
          readinessProbe:
            httpGet: {path: /readyz, port: clients}
            periodSeconds: 2
            timeoutSeconds: 2
          # Others hear of the pod's end at the same time as the pod: new connections come for some seconds.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/apus}
            - {name: temporary, mountPath: /tmp}
      volumes:
        - name: temporary
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # ReadWriteOncePod needs Kubernetes 1.32 for fsGroup, and a driver that has it. Kubernetes does not let
        # this line change: a set that was made with another one is made anew around its pods and volumes, by
        # `kubectl -n apus delete statefulset apus --cascade=orphan` and another apply.
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# Founds the cluster once. It may be applied again (delete the job first), does nothing then, and never founds a
# second cluster; it also lets in a node that came back with an empty volume.
apiVersion: batch/v1
kind: Job
metadata:
  name: apus-init
  labels: {app: apus-init}
spec:
  backoffLimit: 10
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {app: apus-init, apus.client: "true"}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7420
        runAsGroup: 7420
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: init
          image: apus:local
          imagePullPolicy: IfNotPresent
          args:
            - cluster-init
            - http://apus-0.apus-nodes:7420
            - http://apus-1.apus-nodes:7420
            - http://apus-2.apus-nodes:7420
          env:
            - name: APUS_ACCESS_TOKEN
              valueFrom:
                secretKeyRef: {name: apus-operator, key: token}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: temporary, mountPath: /tmp}
      volumes:
        - name: temporary
          emptyDir: {}

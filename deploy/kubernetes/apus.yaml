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
# Allows one eviction, and only while every other node is ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: apus
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: apus}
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
# Resolves only while some pod is ready and not terminating. The nodes' preStop hook checks it.
apiVersion: v1
kind: Service
metadata:
  name: apus-ready
spec:
  clusterIP: None
  selector: {app: apus}
  ports:
    - {name: clients, port: 7420}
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
  updateStrategy: {type: RollingUpdate}
  # A drain that is waiting for the budget retries every five seconds, so it starts before the next update.
  minReadySeconds: 10
  selector:
    matchLabels: {app: apus}
  template:
    metadata:
      labels: {app: apus}
    spec:
      terminationGracePeriodSeconds: 780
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
          # A node becomes ready when its replicas are in sync, and stays ready while other nodes recover.
          readinessProbe:
            httpGet: {path: /readyz, port: clients, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    deadline=$(($(date +%s) + 600))
                    # The service sends new connections to a terminating pod for a few seconds.
                    sleep 5
                    # A rolling update ignores the disruption budget, so wait until the cluster can spare this
                    # node. If no pod serves clients, as during an uninstallation, waiting protects nothing.
                    while [ "$(date +%s)" -lt "$deadline" ] && getent hosts apus-ready; do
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
          resources: {"limits":{"cpu":"1","memory":"256Mi"},"requests":{"cpu":"50m","memory":"64Mi"}}
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: APUS_ACCESS_TOKEN
              valueFrom:
                secretKeyRef: {name: "apus-operator", key: token}
            # After a change of TLS or of the operator token, nodes respond only once they have been replaced.
            - {name: APUS_INIT_WAIT_SECONDS, value: "600"}

{{- $app := .Release.Name -}}
# Gives each node a name. Nodes must find each other before they can become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $app }}-nodes
  labels: {app: {{ $app }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $app }}}
  ports:
    - {name: clients, port: 7420}
    - {name: mesh, port: 7430}
---
# Resolves only while some pod is ready and not terminating. The nodes' preStop hook checks it.
apiVersion: v1
kind: Service
metadata:
  name: {{ $app }}-ready
spec:
  clusterIP: None
  selector: {app: {{ $app }}}
  ports:
    - {name: clients, port: 7420}
---
# The address for clients. Any node serves any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ $app }}
  labels: {app: {{ $app }}}
spec:
  selector: {app: {{ $app }}}
  ports:
    - {name: clients, port: 7420}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $app }}
spec:
  podSelector:
    matchLabels: {app: {{ $app }}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: {{ $app }}}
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

# The image must contain your program, `apus`, `cluster-init`, a shell and `getent`. The Dockerfile that
# `apus new` creates builds such an image.
image: apus:local
# A list such as [{name: registry}].
imagePullSecrets: []
# The node's command, such as [shop, serve]. The default is the image's command.
args: []
# More environment variables for the nodes, as a map from name to value.
env: {}
# The names of secrets whose keys become environment variables of the nodes, such as S3 credentials.
envSecrets: []
# A service account for the nodes. A web identity for S3 also needs AWS_ENDPOINT_URL_STS in `env`.
serviceAccount: ""
# A secret whose key `token` is the operator token. The default is RELEASE-operator.
operatorSecret: ""

# The number of nodes, at least 3. To lower it, follow "Scale down" in docs/operating/kubernetes.md.
replicas: 3
# Allows nodes to share a machine, as on kind or minikube. Losing that machine can then lose data.
oneMachine: false
# Spreads the nodes over zones, and the replicas of each partition with them. Kubernetes must copy the zone
# label to pods, which needs version 1.35 or the feature gate PodTopologyLabelsAdmission.
zones: false
# Listens on IPv6 as well as IPv4. Set it if IPv6 is the cluster's only or primary address family.
ipv6: false
# Options of `cluster-init`, such as [--partitions, 1024]. They apply only to a new cluster, which keeps
# three replicas of each partition by default.
initOptions: []

# How long a terminating node keeps running while the cluster would be unavailable without it.
stopDelaySeconds: 600
# The time that a node then has to stop. It can wait two minutes for a step before it hands a partition over.
gracePeriodSeconds: 180

resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 2Gi}
# The resources of the job that bootstraps the cluster.
initResources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {cpu: "1", memory: 256Mi}
# Kubernetes rejects changes to these values after the installation. To add space, resize each claim.
storage:
  size: 20Gi
  class: ""

tls:
  # A secret with tls.crt, tls.key and ca.crt, which makes the client port serve only TLS. The certificate
  # must be valid for RELEASE.NAMESPACE.svc and *.RELEASE-nodes.NAMESPACE.svc.
  secret: ""

backup:
  # The location of the continuous backup, as s3://bucket/prefix. The pods have no shared folder.
  to: ""
  # A secret whose key `key` encrypts the backups.
  keySecret: ""

restore:
  # The arguments of `apus backup restore` for a new release, such as
  # ["s3://bucket/prefix", "--resume"]. They must contain --hold or --resume.
  options: []

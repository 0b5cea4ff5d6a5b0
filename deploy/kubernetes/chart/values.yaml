# The image must contain your program, `apus`, `cluster-init` and a shell, as deploy/Dockerfile's does.
image: apus:local
imagePullSecrets: []
args: [announced, serve]
# More environment variables for the nodes, as a map from name to value.
env: {}
# The names of secrets whose keys become environment variables of the nodes, such as S3 credentials.
envSecrets: []
# A service account for the nodes, such as one with a web identity for S3.
serviceAccount: ""
# A secret whose key `token` is the operator token. The default is RELEASE-operator.
operatorSecret: ""

# Drain and remove the nodes with the highest ordinals before you lower this number.
replicas: 3
# Options of `cluster-init`, such as [--replication-factor, "3"]. They apply only to a new cluster.
initOptions: []
# A stopping node can wait two minutes for a step before it hands the step's partition over.
gracePeriodSeconds: 180
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 2Gi}
storage:
  size: 20Gi
  class: ""

# Spreads the nodes over zones, and the replicas of each partition with them. Kubernetes must copy the zone
# label to pods, which needs version 1.35 or the feature gate PodTopologyLabelsAdmission.
zones: false

tls:
  # A secret with tls.crt, tls.key and ca.crt, which makes the client port serve only TLS. The certificate
  # must be valid for RELEASE.NAMESPACE.svc and *.RELEASE-nodes.NAMESPACE.svc.
  secret: ""

backup:
  # The location of the continuous backup, such as s3://bucket/prefix.
  to: ""
  # A secret whose key `key` encrypts the backups.
  keySecret: ""

restore:
  # The arguments of `apus backup restore` for a new release, such as ["s3://bucket/prefix"].
  options: []

guard:
  # Any image with kubectl and a shell.
  kubectlImage: alpine/kubectl:1.34.1

# Number of nodes. Before you lower it, run NODE LEAVE for each node that will go.
replicas: 3

# Build the image from the Dockerfile and push it to your registry.
image:
  repository: kahuna
  tag: "" # the chart's appVersion by default
  pullPolicy: IfNotPresent
imagePullSecrets: []

auth:
  # Required. The name of a Secret with the keys "password" (of the default user) and
  # "cluster-secret" (at least 16 bytes; not needed with peer TLS).
  existingSecret: ""

# Each value names a Secret with the keys tls.crt and tls.key. Empty turns that TLS off.
tls:
  # For both client ports.
  clientSecret: ""
  # For connections between nodes. It also needs ca.crt, and the certificate must be valid for
  # *.FULLNAME-peers.NAMESPACE.svc.CLUSTER_DOMAIN, for server and client use.
  peerSecret: ""

# The memory limit is required. A node keeps its own memory within 80% of it.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

persistence:
  size: 10Gi
  storageClass: "" # the cluster's default

# Further server settings by name, for example history-retention-ms: 12h.
settings: {}

clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
affinity: {} # by default, pods prefer different machines
podAnnotations: {}

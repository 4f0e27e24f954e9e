# Number of nodes. Before you lower it, run NODE LEAVE for each node that will go.
replicas: 3

# FULLNAME, which begins the names of all objects, is RELEASE-NAME, or RELEASE if that contains NAME.
# Set these only at installation, because the claims and the nodes' addresses contain it.
nameOverride: "" # NAME, which is kahuna by default
fullnameOverride: ""
commonLabels: {} # for all objects and pods
commonAnnotations: {} # for all objects

# Build the image from the Dockerfile and push it to your registry.
image:
  repository: kahuna
  tag: "" # the chart's appVersion by default
  pullPolicy: IfNotPresent
imagePullSecrets: []

auth:
  # Required. The name of a Secret with the keys "password" (of the default user) and
  # "cluster-secret" (at least 16 bytes; not needed with peer TLS). During a rotation it also has
  # "cluster-secret-alternate".
  existingSecret: ""

# Each value names a Secret with the keys tls.crt and tls.key. Empty turns that TLS off.
tls:
  # For all client ports, and for the admin port with settings.admin-listen-tls. Without that setting,
  # the console then needs kubectl port-forward, or an ingress that ends TLS.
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
  name: data # the claims are named NAME-FULLNAME-ORDINAL
  size: 10Gi # to change it, see "Enlarge the volumes" in docs/operations/containers.md
  storageClass: "" # the cluster's default

# Makes the pods and the service answer as a Redis Sentinel on port 26379, for the master name kahuna. The port needs
# no login. It names pods, so its clients must run in the Kubernetes cluster.
sentinel:
  enabled: false

# Further server settings by name. Pass secret ones in extraEnv. For example:
#   settings:
#     cut-off-closes-clients: true # recommended, because the service does not close connections to an unready pod
#     history-retention-ms: 12h
settings: {}

# Additions to the server's container, in the forms of the Kubernetes API. For example:
#   extraEnv:
#     - name: KAHUNA_BACKUP_S3_SECRET_KEY
#       valueFrom: {secretKeyRef: {name: s3, key: secret-key}}
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# The service for clients. It also takes loadBalancerClass, loadBalancerSourceRanges and externalTrafficPolicy.
service:
  type: ClusterIP
  labels: {}
  annotations: {}

# For the nodes and the Jobs. Set a field to null to remove it, for example the three IDs on OpenShift.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# The identity of the nodes, for example for a cloud role. They do not use the Kubernetes API.
serviceAccount:
  create: true
  name: "" # FULLNAME if it is created, else the namespace's default
  annotations: {}

zones:
  # The machines' label over whose values the pods are spread. Each node takes its zone setting from its
  # pod's label of this name, if the pod has one. Empty turns both off. Kubernetes copies only its standard
  # zone and region labels to pods, and only with PodTopologyLabelsAdmission, by default from 1.35. Without a
  # zone, two replicas of a partition may share a zone once there are more than three pods.
  label: topology.kubernetes.io/zone
  whenUnsatisfiable: ScheduleAnyway # or DoNotSchedule
topologySpreadConstraints: [] # replaces the constraint that zones defines

# Needs the Prometheus operator.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 15s
  tlsConfig: {} # with settings.admin-listen-tls

# The shipped alerts, for the Prometheus operator. They cover every cluster that a Prometheus scrapes, so enable
# them in only one of its releases.
prometheusRule:
  enabled: false
  labels: {}

# Admits only the nodes to the peer port. Each list has NetworkPolicy peers; an empty one admits everybody.
networkPolicy:
  enabled: false
  clients: [] # for all client ports
  admins: [] # for the console and the metrics

updateStrategy:
  type: RollingUpdate # or OnDelete, with which a Job replaces the pods in a strict order
# How long a new pod must be ready before a rolling update continues. Older versions of Kubernetes ignore it.
minReadySeconds: 10
# A node that its cluster cannot lose keeps running for this long, less 30 seconds.
terminationGracePeriodSeconds: 300
# How long a deleted pod keeps accepting connections, while services stop sending them. Needs Kubernetes 1.30.
preStopSeconds: 5

# The Job that replaces the pods if updateStrategy.type is OnDelete. It continues after Helm's --timeout.
# Kubernetes deletes it 20 seconds after it ends, so that the same values can start it again.
rollout:
  imageTag: "" # image.tag by default
  activeDeadlineSeconds: 3600
  resources: {} # 10m of CPU and 64Mi of memory by default
  podLabels: {}
  podAnnotations: {}

# A Job that fills the first claim of a new release. No node runs while it is set.
bootstrap:
  job: "" # restore or recover
  args: [] # for kahuna restore or kahuna recover, which need --sequence-skip=N
  claims: [] # mounted read-only at /claims/NAME; recover reads them all

clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
affinity: {} # by default, pods prefer different machines
priorityClassName: ""
podAnnotations: {}
podLabels: {}

image:
  # Required: an image built from deploy/docker/Dockerfile.
  repository: ""
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

tls:
  # Required: a Secret with ca.crt, tls.crt and tls.key. docs/DEPLOY.md lists the names that the certificate needs.
  secretName: ""

admin:
  # The first user, who is created once, after the installation.
  name: admin
  # Required: a Secret with the key `password`.
  secretName: ""

# Peers. Those that a lower number leaves out are drained and removed from the grid; 0 only stops the grid.
replicas: 3
# Pins the partitions of a new grid. With null, the grid chooses their number.
partitions: null
# How long a peer may take to move its replicas away when the grid is scaled down.
drainSeconds: 3600

storage:
  size: 20Gi
  # By default the cluster's default class.
  className: ""

# Allow at least 1.25 times as much in `resources`. What is left serves as the page cache.
memoryLimit: 1GiB
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Peers that serve clients and batch queries but hold no partition. They have their own Service, and share every setting
# that is not listed here with the other peers.
noData:
  replicas: 0
  # The RAM for state, of which copies of replicated maps may take a quarter.
  memoryLimit: 256MiB
  # Allow `memoryLimit` plus 450 MiB.
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 1Gi}
  # By default they prefer different nodes.
  affinity: {}
  # Replaces `noData.replicas`. It needs the cluster's metrics server.
  autoscaling:
    enabled: false
    minReplicas: 1
    maxReplicas: 10
    # The mean use to aim for, as a share of the requested CPU.
    cpuPercent: 70

# Serve Redis clients on port 6379, and Postgres clients on port 5432.
redis: false
postgres: false
# text or json.
logFormat: json
# An OTLP/gRPC collector, as http://collector.monitoring:4317.
otlpEndpoint: ""

# Lets admins run code in the peers' containers with `keystead deploy`. Names an interpreter in your image that has the
# Python package keystead.
workerPython: ""
# The memory at which a deployed worker is replaced; 2GiB by default. Add it to `resources` for each app.
workerMemory: ""
# Workers that run beside each peer, in containers of their own. They need Kubernetes 1.29.
workers: []
#  - name: bank
#    image: registry.example.com/bank:1
#    # Runs `python3 -m keystead.worker FILE --only-endpoint`. For any other program, set `command` instead.
#    file: /app/bank.py
#    # The rest is optional.
#    args: []
#    # A Secret with an admin's token in the key `token`. Without it, the worker gets the peer's certificate and key.
#    tokenSecretName: ""
#    resources: {}
#    env: []
#    # Of `extraVolumes`.
#    volumeMounts: []

clusterDomain: cluster.local
# Further options of `keystead start`, as ["--allow-urls", "s3://backups"].
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
nodeSelector: {}
tolerations: []
# By default peers prefer different nodes.
affinity: {}

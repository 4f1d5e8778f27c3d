# docs/kubernetes.md explains how to install, upgrade, scale and restore a cluster.
#
# The chart installs nothing until you have chosen TLS (tls.secret), backups (backup.enabled or archive.enabled), and
# upgrade.finalize.

# Set these to run a cluster without TLS, or without backups.
unsafe:
  noTls: false
  noBackups: false

# The name of the StatefulSet and of the clients' Service. The default is the release's name, followed by "-synaxis"
# unless it contains that word.
fullnameOverride: ""

# The number of nodes. A change adds or removes members.
replicas: 3

image:
  repository: synaxis
  # The default is the chart's appVersion. "latest" is refused, because a restarted pod could get another version.
  tag: ""
  # A digest (sha256:...) takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # The names of the Secrets that hold the registry's credentials.
  pullSecrets: []

# Any of docs/settings.md, without the prefix SYNAXIS_. If you raise a memory limit, raise `resources` too.
settings:
  CACHE_MEMORY: 1gb

auth:
  # An existing Secret with the keys requirepass, peer-secret and metrics-password. The default is the StatefulSet's
  # name. All of its keys appear as files in /etc/synaxis/secrets.
  secret: ""
  # If true, the nodes also accept the keys requirepass-old and peer-secret-old.
  acceptOld: false
  # The user that the jobs and the archiver log in as, and the key of its password in the Secret.
  jobUser: default
  jobPasswordKey: requirepass

gateways:
  # If true, the nodes admit gateways that have the key gateway-secret of auth.secret. See deploy/gateway/sidecar.yaml.
  enabled: false
  # If true, they also accept the key gateway-secret-old.
  acceptOld: false

tls:
  # An existing Secret with the keys tls.crt, tls.key and ca.crt. Setting it turns TLS on.
  secret: ""
  # If true, clients need a certificate that ca.crt has signed.
  authClients: false
  # If true, clients and peers may still connect without TLS. Use it while a running cluster changes to or from TLS.
  allowPlain: false
  # Set this if the certificate also names each pod as POD.NAME-nodes.NAMESPACE.svc. Sentinel drivers are then given
  # those names, which resolve in other namespaces. Without TLS, they always are.
  namespacedNames: false

upgrade:
  # Either false, or a release as in image.tag. If the pods run that release, the job ends by raising the cluster
  # version, after which no earlier release can start. The value thus has no effect on the next release's upgrade.
  finalize: null
  # A pod must have been ready for this long before the next one is replaced.
  minReadySeconds: 10
  # The job fails after this long, and leaves the pods as they are.
  timeoutSeconds: 1800

# Kubernetes does not allow these two to change after the installation.
storage:
  size: 10Gi
  className: ""

backup:
  enabled: false
  schedule: "30 3 * * *"
  # The number of backups to keep.
  keep: 7
  timeoutSeconds: 3600
  # An existing claim for the backups. Without one, the chart creates NAME-backups, which `helm uninstall` keeps.
  claim: ""
  size: 50Gi
  className: ""

# A continuous archive, which can be restored to any second.
archive:
  enabled: false
  retain: 7d
  # Beyond this size, such as 80gb, the oldest history is deleted even within `retain`.
  maxSize: ""
  # The archiver pauses at this much free space. The default leaves room for a node, because claims may share a disk.
  minFree: ""
  # The archive's directory in its claim. A restored or reinstalled cluster needs a new one.
  directory: archive
  # An existing claim. Without one, the chart creates NAME-archive, which `helm uninstall` keeps.
  claim: ""
  size: 100Gi
  className: ""
  # The limit leaves room for the largest command.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}

restore:
  # A file in the backups' claim, or "latest". `helm install` then restores it, and starts no nodes.
  file: ""
  # A time, or "latest". If it is set, `file` names a directory in the archive's claim instead.
  until: ""
  # For how long the restored cluster grants no new lock, such as "2m" or "0s". The default is LOCK_TTL.
  lockPause: ""
  # For `helm template` only: the job checks that the restore would work, and uses no node's volume.
  check: false

networkPolicy:
  enabled: true
  # The NetworkPolicy peers that may reach the RESP, Sentinel and HTTP ports. An empty list admits all clients.
  clients: []
  # Further peers that may reach only the HTTP port, which serves /metrics.
  monitoring: []
  # The peers whose gateways may reach the peer port, besides this namespace's pods with the label NAME-gateway: "true".
  gateways: []

monitoring:
  # These two need the Prometheus operator.
  serviceMonitor: false
  rules: false
  # ConfigMaps with the label that Grafana's dashboard sidecar looks for.
  dashboards: false
  interval: 15s
  # The labels by which your Prometheus selects ServiceMonitors and rules.
  labels: {}

# The memory covers 1.3 times CACHE_MEMORY for catching up, and the other limits of docs/sizing.md, whose defaults follow
# it. The memory request equals the limit unless you set it, because Kubernetes may evict a pod that uses more than its
# request.
resources:
  requests: {cpu: 500m}
  limits: {memory: 3Gi}

# The resources of the upgrade and backup jobs. The restore job gets those of a node.
jobResources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}

# Spreads the nodes over machines. Use DoNotSchedule if there is a machine for every node.
spread:
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: ScheduleAnyway

# Spreads the nodes over zones, and gives each node the zone of its machine as NODE_ZONE.
zones:
  topologyKey: topology.kubernetes.io/zone
  # Use DoNotSchedule if every machine has that label.
  whenUnsatisfiable: ScheduleAnyway
  # If true, a pod reads the label from its Node, for which the chart creates a ClusterRole. That is needed before
  # Kubernetes 1.35, and for a label of your own.
  lookup: false

# The user of all pods. If you change it in an installed cluster, change fsGroup too, so that the volumes are handed over.
# Set the three IDs to null where the platform assigns them, as OpenShift does.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# The affinity of the nodes' pods. The pods of jobs get only its nodeAffinity.
affinity: {}
# Further labels for all pods.
podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []

# The guide is docs/deployment/helm.md.

image:
  # Required: the repository to which you have copied the image of etcd.c.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets with registry credentials.
  pullSecrets: []

# Number of voters. Three tolerate one failure, and five tolerate two.
replicaCount: 3

# More flags of etcd, such as --auto-compaction-retention=1h.
extraArgs: []

# Member URLs contain the domain, so it cannot change after the installation.
clusterDomain: cluster.local

# Kubernetes rejects changes to these. To enlarge a volume, edit its claim.
persistence:
  size: 8Gi
  # Empty selects the default StorageClass.
  storageClass: ""

# TLS for clients, and mutual TLS between members. Without existingSecret or certManager, the chart generates a CA and a
# certificate that are valid for ten years, and discards the CA's key.
tls:
  # This cannot change after the installation.
  enabled: true
  # A Secret with ca.crt, tls.crt and tls.key. The certificate must allow server and client authentication, and be valid for
  # *.NAME.NAMESPACE.svc.DOMAIN and for the names of the Service NAME-client that clients use.
  existingSecret: ""
  certManager:
    # An issuer that fills in ca.crt, such as {name: etcd-ca, kind: Issuer}. Do not share it: whoever can request
    # certificates from it can act as a member.
    issuerRef: {}
  # Requires clients to present a certificate from the same CA.
  clientCertAuth: false

auth:
  # This cannot change after the installation.
  enabled: true
  # A Secret with root's password under the key "password". Without it, the chart generates one.
  existingSecret: ""
  # Creates the user root after the bootstrap. Set it to false if that user exists already.
  createRoot: true

# Runs `etcdctl backup run` with a volume of its own.
backup:
  enabled: false
  # More flags, such as --keep=7d. The image has no shell, so --exec does not work.
  extraArgs: []
  persistence:
    size: 50Gi
    storageClass: ""
  # The jobs that set up the cluster get these too.
  resources:
    requests:
      cpu: 50m
      memory: 100Mi

# For `helm install` only: restores the backup volume to the first member, which the others then join.
restore:
  enabled: false
  # More flags of `etcdutl snapshot restore`, such as --to-revision=1234.
  extraArgs: []

# For `helm install` only: after quorum loss, runs the pod with this ordinal as a single-member cluster.
forceNewCluster: null

# These need the Prometheus Operator, and the labels by which your Prometheus selects them.
monitoring:
  podMonitor: false
  # The alerts of monitoring/etcd.rules.yml, limited to this release. They need podMonitor.
  alerts: false
  labels: {}

networkPolicy:
  enabled: true
  # Pods of this namespace with the label NAME-client=true may connect to the client port, and so may these
  # NetworkPolicy peers.
  clients: []
  # NetworkPolicy peers that may read metrics. With podMonitor, the default is every pod.
  scrapers: []

podDisruptionBudget:
  enabled: true

# These apply to the members.
resources:
  requests:
    cpu: 100m
    memory: 100Mi
# The default prefers a different node for each member.
affinity: {}
topologySpreadConstraints: []

# These apply to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise, every mount makes the data directory accessible to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

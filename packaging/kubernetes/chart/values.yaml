# docs/kubernetes.md explains the chart, and values.schema.json rejects unknown and malformed values.

# The number of voters. Use an odd number. 0 stops the ensemble and keeps its volumes.
replicaCount: 3

# The name of the StatefulSet and of the clients' Service. It cannot change after the installation. The default is the
# name of the release, followed by -quorate unless it contains that word.
fullnameOverride: ""
# Replaces the word quorate in that default, and in the label app.kubernetes.io/name.
nameOverride: ""

# For every object and pod, but not for the servers' claims.
commonLabels: {}
commonAnnotations: {}

# These are shared with a parent chart.
global:
  # Replaces the image's registry.
  imageRegistry: ""
  # In addition to image.pullSecrets.
  imagePullSecrets: []
  # For new claims without a storageClass of their own. defaultStorageClass has the same meaning.
  storageClass: ""

# The pods keep their volumes and configuration, but run no server and no backup. Follow docs/kubernetes-recovery.md.
maintenance:
  enabled: false

image:
  # Build it with packaging/image/build, and push it to your registry.
  registry: ""
  repository: quorate
  # The default is the chart's appVersion.
  tag: ""
  # A digest, as sha256:..., takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # The names of Secrets.
  pullSecrets: []

# Keys of zoo.cfg (docs/configuration.md). They override the chart's own, and are not secret.
config: {}
# These values of Bitnami's chart work too, and `config` overrides them: tickTime, initLimit, syncLimit, preAllocSize,
# snapCount, maxClientCnxns, maxSessionTimeout, fourlwCommandsWhitelist, autopurge.purgeInterval (24),
# autopurge.snapRetainCount, logLevel and jvmFlags.

resources:
  requests: {cpu: 100m, memory: 1Gi}
  # The tree may take up to 70% of this limit (docs/memory.md).
  limits: {memory: 1Gi}

# Kubernetes does not let these change after the installation. To grow volumes, see docs/kubernetes.md.
persistence:
  # Without a volume, the data is lost when all pods are replaced at once.
  enabled: true
  # Empty for the cluster's default, and "-" for volumes without a class.
  storageClass: ""
  size: 10Gi
  accessModes: [ReadWriteOnce]
  labels: {}
  annotations: {}
  selector: {}
  # For a single server. Several servers use the claims data-NAME-0, data-NAME-1 and so on, if those exist.
  existingClaim: ""

# Delete removes the claims together with the StatefulSet, or with their pods when it shrinks. replicaCount: 0 always
# keeps them, but `kubectl scale --replicas=0` does not.
persistentVolumeClaimRetentionPolicy: {}
#  whenDeleted: Retain
#  whenScaled: Retain

auth:
  # A Secret whose key `login` is super:PASSWORD, for `quorate members` and backups. The default is the Secret with the
  # StatefulSet's name, if it exists. With secure.enabled, the default is a generated password.
  existingSecret: ""
  # Requires every client to authenticate with SASL.
  client:
    enabled: false
    # The names of the users, separated by commas.
    serverUsers: ""
    # One of those users, as which the commands in the pods authenticate.
    clientUser: ""
    # Its key `server-password` has the users' passwords, separated by commas, and `client-password` that of clientUser.
    existingSecret: ""
  # Requires the servers to authenticate to each other, and so to join.
  quorum:
    enabled: false
    # Its key `quorum-password` has the password, without commas, semicolons or spaces.
    existingSecret: ""

# Issues certificates and a super user, as `quorate init` does, and closes every port to callers without a certificate,
# except for health probes and metrics. Clients use TLS on port 3181. See docs/kubernetes.md.
secure:
  enabled: false
  # Each name gets a certificate, in the Secret NAME-secure-client-THAT_NAME.
  clients: []

# For certificates of your own. Each Secret has the keys tls.crt, tls.key and ca.crt, as cert-manager writes them.
# Renewals need no restart.
tls:
  # Serves clients with TLS on port 3181.
  client:
    enabled: false
    existingSecret: ""
    # Whether clients present a certificate: need, want or none.
    auth: need
  # Uses TLS between the servers. The certificate needs the DNS name *.NAME-members, where NAME is that of the
  # StatefulSet. Give the ensemble its own CA.
  quorum:
    enabled: false
    existingSecret: ""

service:
  type: ClusterIP
  annotations: {}
  ports: {client: 2181, tls: 3181}
  nodePorts: {client: "", tls: ""}
  # These go into the Service as they are.
  clusterIP: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
  sessionAffinity: ""
  headless:
    annotations: {}
  # Leaves the plaintext port 2181 out of the Service, and closes it to clients in the network policy.
  disableBaseClientPort: false

pdb:
  create: true
  maxUnavailable: 1
  # Replaces maxUnavailable.
  minAvailable: ""

serviceAccount:
  create: true
  # The default is the StatefulSet's name, or `default` if the chart creates none.
  name: ""
  annotations: {}

rbac:
  # Without the chart's Role, the service account needs another that allows `get` on this StatefulSet's `scale`.
  create: true

# Opens the quorum, election and admin ports only to the servers and their backup.
networkPolicy:
  enabled: true
  # If false, clients need the label NAME-client: "true" and this namespace.
  allowExternal: true
  # More ingress rules, for example for the console on port 8080.
  extraIngress: []

# Serves /metrics on port 7000. The two objects need the Prometheus Operator.
metrics:
  enabled: true
  serviceMonitor:
    enabled: false
    namespace: ""
    interval: 30s
    scrapeTimeout: ""
    honorLabels: false
    additionalLabels: {}
    relabelings: []
    metricRelabelings: []
  # The rules cover all releases that one Prometheus scrapes, so enable them in only one.
  prometheusRule:
    enabled: false
    namespace: ""
    additionalLabels: {}

# Runs `quorate backup --follow` (docs/backup.md), which needs the super user of auth.existingSecret.
backup:
  enabled: false
  keepFor: 7d
  # An s3://, gs:// or az:// address, or a directory below /backup on a volume, which `helm uninstall` keeps. The
  # default is /backup/quorate.
  destination: ""
  # A Secret with the variables of docs/object-storage.md. The default is NAME-backup-s3, if it exists.
  existingSecret: ""
  # For a workload identity.
  serviceAccountName: ""
  persistence:
    storageClass: ""
    size: 20Gi
    existingClaim: ""
  podLabels: {}
  podAnnotations: {}
  # Without a request for memory, it gets 70% of the servers' limit, which suffices for any tree (docs/backup.md#memory).
  resources:
    requests: {cpu: 50m}

# hard requires a node for each server. soft lets servers share a node, whose failure can then cost the quorum. The
# default is hard, except that `helm upgrade` keeps soft for a StatefulSet that has no such requirement.
# podAntiAffinityPreset: hard

# It is merged with the preset, unless it has a podAntiAffinity, which may be empty.
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
schedulerName: ""
hostAliases: []
dnsPolicy: ""
dnsConfig: {}
updateStrategy: {type: RollingUpdate}
podLabels: {}
podAnnotations: {}
# Each probe takes `enabled`, and the delay, period, timeout and thresholds of a Kubernetes probe.
livenessProbe: {}
readinessProbe: {}
startupProbe: {enabled: false}
# On OpenShift, set the three ids to null. `enabled: false` omits a security context.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Otherwise every start would make all files readable by the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# In addition to a read-only root, no capabilities and no privilege escalation.
containerSecurityContext: {}
extraEnvVars: []
# The names of a ConfigMap and of a Secret with more variables.
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
extraVolumes: []
extraVolumeMounts: []
# More containers for the servers' pods, and more objects. Helm evaluates templates in them.
initContainers: []
sidecars: []
extraDeploy: []

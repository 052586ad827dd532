# For the condition of a parent chart's dependency. The chart itself does not read it.
enabled: true

# Replaces "streambus" in names and in the label app.kubernetes.io/name. Like fullnameOverride, it cannot be changed after installation.
nameOverride: ""
# The name of the StatefulSet and the bootstrap Service, and the prefix of other names.
fullnameOverride: ""
# Labels of all objects and pods.
commonLabels: {}

# Number of quorum voters: 1, 3 or 5. They are brokers too, unless controllers.dedicated is set. It cannot be changed after installation.
replicas: 3

# Broker-only nodes, with the IDs after the voters. Drain a node before you scale it away.
brokers:
  replicas: 0

controllers:
  # Run the voters as controllers only, with the IDs from 1000. brokers.replicas is then the number of brokers: at least 3,
  # or 1 with a single voter. It cannot be changed after installation.
  dedicated: false
  # size and storageClass. Empty: 10Gi of the brokers' class.
  storage: {}
  # Empty: those of the brokers.
  resources: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

image:
  repository: streambus/streambus
  # Empty: the chart's appVersion.
  tag: ""
  # Overrides the tag: sha256:...
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Broker properties, as in server.properties. The chart's node IDs, roles, listeners and voters take precedence.
config: {}

# The volume of each node. A rolling update cannot change it.
storage:
  size: 10Gi
  # Empty: the default storage class.
  storageClass: ""
  annotations: {}
  labels: {}

resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 2Gi

# The secret that nodes use to authenticate each other.
clusterSecret:
  # A Secret with one line of text in the key "secret". Empty: the preflight hook generates it once.
  secretName: ""

# A hook that runs before each installation and upgrade. It creates the cluster secret and rejects unsafe changes.
# Disable it if you may not create Roles; clusterSecret.secretName is then required.
preflight:
  enabled: true
  # Checks to override, for one upgrade: config, compatibility, health.
  skipChecks: []

# Start the pods with their volumes and settings, but without StreamBus, to recover the quorum or restore a backup.
maintenance:
  enabled: false

# TLS for clients, between nodes, and on the admin and schema registry ports.
tls:
  # A Secret with two PEM files: the private key and certificate chain (keystore), and the CA certificates (truststore).
  secretName: ""
  keystore: tls-combined.pem
  truststore: ca.crt
  # Have cert-manager 1.15 or later issue the certificate.
  certManager:
    enabled: false
    # name and kind of a private CA's issuer. Empty: a self-signed CA.
    issuerRef: {}
    extraDnsNames: []

# The security of each Kafka listener, and more listeners for clients inside Kubernetes.
#   listeners:
#     clients: {tls: false, authentication: none}
#     apps: {port: 9096, tls: true, authentication: mtls}
# clients is port 9092, which nodes and hooks use too. gateway and external are the listeners of external.gateway and external.brokers.
# Any other name adds a listener, which needs a port and takes networkPolicyPeers in place of networkPolicy.clients.
# tls defaults to true if there is a certificate. authentication is none, sasl or mtls, and defaults to sasl if sasl.secretName is set.
listeners: {}

# SCRAM-SHA-512 authentication and ACLs.
sasl:
  # A Secret whose key "users" lists the initial users, one per line: SCRAM-SHA-512=[name=admin,password=...]
  # They are created at installation only: later edits of the list have no effect.
  # cli.sh authenticates as the first super user, with the key "password" if it exists. If that fails, or port 9092 has no SASL, it uses
  # the cluster secret, as hooks do.
  secretName: ""
  superUsers: [admin]
  # Groups from oidc or ldap whose members bypass ACLs.
  superGroups: []

# Single sign-on with OpenID Connect. It needs sasl.secretName and TLS.
oidc:
  issuerUrl: ""
  clientId: ""
  # A Secret with the key "clientSecret". Empty: a public client.
  secretName: ""
  # https://HOST/oidc/callback, with the console's public host name.
  redirectUrl: ""
  scopes: [profile, email]
  userClaim: sub
  groupsClaim: groups
  # The audience of bearer tokens. Setting it also enables OAUTHBEARER for Kafka clients and streambus login.
  audience: ""
  requiredScope: ""
  # Who may log in: a token must match one of these CLAIM=VALUE, such as groups=kafka-users. Empty: every user of the issuers.
  requiredClaim: []
  # More issuers for OAUTHBEARER, as URL or LABEL=URL.
  otherIssuers: []
  # A Secret with the issuers' CA in the key "ca.crt". Empty: public CAs.
  caSecretName: ""

# LDAP or Active Directory passwords, for SASL/PLAIN and HTTP. It needs sasl.secretName and TLS.
ldap:
  # ldaps://HOST, or ldap://HOST for StartTLS.
  urls: []
  bindDn: ""
  # A Secret with the password of bindDn in the key "password".
  secretName: ""
  # A Secret with the directory's CA in the key "ca.crt". Empty: public CAs.
  caSecretName: ""
  userBase: ""
  groupBase: ""
  # Empty: the defaults of sasl.ldap.*, which suit OpenLDAP.
  userFilter: ""
  userAttribute: ""
  groupFilter: ""
  groupAttribute: ""
  # direct, nested, or tokenGroups for Active Directory. Empty: direct.
  groupLookup: ""
  # A user must be in one of these groups to log in. Empty: every user may.
  requiredGroups: []

# The bootstrap Service for clients inside Kubernetes. For other clients, see external.
service:
  type: ClusterIP
  # Also include the admin port, as long as the type is ClusterIP.
  admin: true
  annotations: {}

# The API, console and metrics.
admin:
  # Use HTTPS if TLS is enabled.
  tls: true
  # Accept passwords on the admin and schema registry ports.
  passwordLogin: true
  # Additional host names, such as that of an Ingress.
  hosts: []
  service:
    type: ClusterIP
    annotations: {}
    # Keeps the console reachable while no pod is ready. Some requests then fail during a rolling update.
    publishNotReadyAddresses: true

# The schema registry, on port 8081 of the Service NAME-registry. Add other host names to admin.hosts.
schemaRegistry:
  enabled: false
  # Use HTTPS if TLS is enabled.
  tls: true
  service:
    annotations: {}

# Access from outside Kubernetes.
external:
  # Allow external access without SASL or mutual TLS.
  allowUnauthenticated: false
  loadBalancerSourceRanges: []
  # One address for the whole cluster.
  gateway:
    enabled: false
    # LoadBalancer, NodePort, or ClusterIP for your own proxy or kubectl port-forward.
    type: LoadBalancer
    # The address that clients connect to. With NodePort, port is the node port.
    host: ""
    port: 9094
    annotations: {}
    externalTrafficPolicy: ""
    loadBalancerClass: ""
  # One address per broker. In host and annotations, {id} stands for the node ID.
  brokers:
    enabled: false
    type: LoadBalancer
    # For example "kafka-{id}.example.com". Empty with NodePort: the IP address of the pod's Kubernetes node.
    host: ""
    # With NodePort, node N uses port + N.
    port: 9095
    annotations: {}
    externalTrafficPolicy: ""
    loadBalancerClass: ""

# Set broker.rack from a label of the Kubernetes node, spread pods evenly over its values, and enable fetch from follower.
rack:
  enabled: false
  nodeLabel: topology.kubernetes.io/zone

networkPolicy:
  enabled: false
  # NetworkPolicy peers that may reach the Kafka and schema registry ports, and the admin port. Empty: pods in this namespace.
  clients: []
  admin: []

# The object store for tiered storage and backup.
objectStore:
  # s3://bucket/prefix, gs://... or azblob://...
  url: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID. Not needed with a workload identity.
  secretName: ""
tieredStorage:
  enabled: false
backup:
  enabled: false
  # A Secret with the encryption key in the key "key". A backup needs this or omitCredentials.
  keySecretName: ""
  # Back up without a key: unencrypted, and without SCRAM users and other credentials.
  omitCredentials: false

# Created after each installation and upgrade, if missing. Existing topics and ACLs are never changed or deleted.
#   topics: [{name: orders, partitions: 12, replicationFactor: 3, config: {retention.ms: 86400000}}]
#   acls: [{principal: "User:app", resource: topic, name: orders, operations: [read, write]}]
# An ACL also takes patternType (literal, prefixed), permission (allow, deny) and host.
topics: []
acls: []

# Restarts pods only when it is safe, moves replicas when brokers.replicas changes, and grows volumes. See docs/kubernetes-operations.md.
operator:
  enabled: false
  image:
    repository: streambus/streambus-operator
    # Empty: the chart's appVersion.
    tag: ""
    # Overrides the tag: sha256:...
    digest: ""
    pullPolicy: IfNotPresent
  # Also restart a node that some partition cannot do without, such as the only replica of a topic. With false, such a partition
  # stops the rollout, unless replicas is 1.
  acceptDowntime: true
  # Argo CD, Flux and kubectl report a rollout that takes longer as failed. The operator continues it.
  rolloutDeadlineSeconds: 3600
  # Expand the volumes of the brokers, and of the dedicated controllers, to this size. storage.size cannot change.
  volumeSize: ""
  controllerVolumeSize: ""
  # Reconcile KafkaTopic and KafkaUser resources. See docs/kubernetes-resources.md.
  topics:
    enabled: true
    # Delete a topic, with its records, when the resource that owns it is deleted.
    delete: false
    # The time from the deletion of a resource to that of its topic. A resource that names the topic meanwhile keeps it.
    gracePeriodSeconds: 60
  users:
    # The operator can then read and write all Secrets in the namespace.
    enabled: true
    # The same for users. They can log in until it ends.
    gracePeriodSeconds: 15
  # Make the deletion of a resource wait for the operator. With false, it misses deletions while it is down, but never blocks that of a namespace.
  finalizers: true
  # Also reconcile Strimzi's resources that have this value in the label strimzi.io/cluster.
  strimzi:
    enabled: true
    # Empty: the name of the StatefulSet.
    cluster: ""
  # Install the CRDs of streambus.io, unless another release or tool has. It needs cluster-wide permissions.
  installCRDs: true
  resources:
    requests:
      cpu: 20m
      memory: 64Mi
    limits:
      memory: 512Mi
  podLabels: {}
  podAnnotations: {}

# Allow one node at a time to be evicted.
podDisruptionBudget:
  enabled: true

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  # As in a ServiceMonitor endpoint. Empty: trust the CA of tls.
  tlsConfig: {}
  # As in a ServiceMonitor endpoint: a user with DESCRIBE on the cluster. A secured cluster needs this or a client certificate in tlsConfig,
  # unless config has admin.metrics.authentication: none.
  basicAuth: {}
  labels: {}
  # The value of the target label `cluster`. Empty: NAMESPACE/NAME.
  cluster: ""
  # strimzi or confluent: also scrape Kafka's metric names, with the labels that those dashboards and alerts need.
  names: ""
  # Applied to every endpoint, after the chart's own.
  relabelings: []
  metricRelabelings: []
prometheusRule:
  enabled: false
  labels: {}
  # Added to every alert.
  alertLabels: {}
  # By alert name: enabled, expr, for, labels, annotations. Example: {StreambusGroupBehind: {for: 30m, labels: {severity: info}}}
  overrides: {}
  # Label matchers for this release's series, such as 'cluster="orders"'. Empty: the targets of serviceMonitor, or all series without it.
  selector: ""
# A ConfigMap for Grafana's sidecar. The dashboard shows every cluster, so enable it in one release.
grafanaDashboard:
  enabled: false
  # Empty: the release's.
  namespace: ""
  labels: {grafana_dashboard: "1"}
  annotations: {}

serviceAccount:
  # rack.enabled needs create or name.
  create: false
  # Empty: the release's name if create is true, else the namespace's default.
  name: ""
  annotations: {}

extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
# More containers in each node's pod. The volume of the logs is called data.
initContainers: []
sidecars: []

# Omit the user, group and fsGroup 1000, so that OpenShift can assign them.
openShift: false
# Fields that replace those of the defaults, which meet the restricted Pod Security Standard. They apply to hooks too.
podSecurityContext: {}
containerSecurityContext: {}

# initialDelaySeconds, periodSeconds, timeoutSeconds and failureThreshold. By default a node has 30 minutes to start.
startupProbe: {}
livenessProbe: {}
readinessProbe: {}

# As in a StatefulSet. Empty: a rolling update.
updateStrategy: {}
minReadySeconds: 0
statefulSetAnnotations: {}

# Of all Services: SingleStack, PreferDualStack or RequireDualStack.
ipFamilyPolicy: ""

clusterDomain: cluster.local
terminationGracePeriodSeconds: 60
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# For the hooks' pods, for example to disable a service mesh's sidecar.
hookPodAnnotations: {}
nodeSelector: {}
tolerations: []
# One broker per machine: preferred or required. With preferred, pods that a drain has moved together stay together.
podAntiAffinity: preferred
# Replaces podAntiAffinity.
affinity: {}
# Empty: spread over rack.nodeLabel, strictly if rack.enabled.
topologySpreadConstraints: []

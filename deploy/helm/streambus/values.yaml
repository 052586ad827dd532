# Number of nodes that are both brokers and quorum voters: 1, 3 or 5. It cannot be changed after installation.
replicas: 3

# Broker-only nodes, with the IDs after the voters. Drain a node before you scale it away.
brokers:
  replicas: 0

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

# The volume of each node.
storage:
  size: 10Gi
  # Empty: the default storage class.
  storageClass: ""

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

# A hook that runs before each installation and upgrade. It creates the cluster secret and rejects unsafe scaling.
# Disable it if you may not create Roles; clusterSecret.secretName is then required.
preflight:
  enabled: true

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

# SCRAM-SHA-512 authentication and ACLs.
sasl:
  # A Secret whose key "users" lists the initial users, one per line: SCRAM-SHA-512=[name=admin,password=...]
  # Hooks authenticate as the first super user. If you change its password, put the new one in the key "password".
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
  # One address per broker. In host and annotations, {id} stands for the node ID.
  brokers:
    enabled: false
    type: LoadBalancer
    # For example "kafka-{id}.example.com". Empty with NodePort: the IP address of the pod's Kubernetes node.
    host: ""
    # With NodePort, node N uses port + N.
    port: 9095
    annotations: {}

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
  # A Secret with the encryption key in the key "key". Without it, backups omit credentials.
  keySecretName: ""

# Created after each installation and upgrade, if missing. Existing topics and ACLs are never changed or deleted.
#   topics: [{name: orders, partitions: 12, replicationFactor: 3, config: {retention.ms: 86400000}}]
#   acls: [{principal: "User:app", resource: topic, name: orders, operations: [read, write]}]
# An ACL also takes patternType (literal, prefixed), permission (allow, deny) and host.
topics: []
acls: []

# Restarts pods only when it is safe, moves replicas when brokers.replicas changes, and grows volumes. See docs/operator.md.
operator:
  enabled: false
  image:
    repository: streambus/streambus-operator
    # Empty: the chart's appVersion.
    tag: ""
    # Overrides the tag: sha256:...
    digest: ""
    pullPolicy: IfNotPresent
  # Also restart a node that some partition cannot do without, such as the only replica of a topic. Implied by replicas: 1.
  acceptDowntime: false
  # Expand the volumes of the brokers, and of the dedicated controllers, to this size. storage.size cannot change.
  volumeSize: ""
  controllerVolumeSize: ""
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
  # For admin.metrics.authentication=required.
  basicAuth: {}
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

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

clusterDomain: cluster.local
terminationGracePeriodSeconds: 60
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# For the hooks' pods, for example to disable a service mesh's sidecar.
hookPodAnnotations: {}
nodeSelector: {}
tolerations: []
# Empty: prefer one pod per machine.
affinity: {}
# Empty: spread over rack.nodeLabel, strictly if rack.enabled.
topologySpreadConstraints: []

# How many nodes there are: 1, 3 or 5. All of them vote, and the number can't be changed later.
replicas: 3

image:
  repository: streambus/streambus
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# More properties of the brokers, as in server.properties. What the chart sets itself (addresses, ids, quorum) counts more.
config: {}

# The volume of each node.
storage:
  size: 10Gi
  # Empty: the cluster's default class.
  storageClass: ""

resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 2Gi

# The nodes prove to each other that they know a secret. Empty: the chart makes one at the installation and keeps it.
clusterSecret:
  # A Secret with a line of text in its key "secret".
  secretName: ""

# TLS for clients and between nodes.
tls:
  # A Secret with a file in PEM that has the key and the certificates, and one with those who signed them. Empty: no TLS.
  # cert-manager writes it if the Certificate asks for the output format CombinedPEM.
  secretName: ""
  keystore: tls-combined.pem
  truststore: ca.crt

# Clients log in with SCRAM-SHA-512, and ACLs decide what they may do.
sasl:
  # A Secret whose key "users" has the first users, a line for each: SCRAM-SHA-512=[name=admin,password=...]. Empty: nobody logs in.
  secretName: ""
  superUsers: [admin]

service:
  type: ClusterIP
  # Include the admin port (API, console, metrics). Set it to false if the Service is reachable from outside.
  admin: true
  annotations: {}

# One node at a time may be down for maintenance.
podDisruptionBudget:
  enabled: true

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  # As in a ServiceMonitor endpoint: for an admin listener with TLS, and for admin.metrics.authentication=required.
  tlsConfig: {}
  basicAuth: {}
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

clusterDomain: cluster.local
terminationGracePeriodSeconds: 60
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Empty: nodes stand on different machines where that is possible.
affinity: {}

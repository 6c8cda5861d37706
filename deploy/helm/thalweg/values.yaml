# Replaces RELEASE in the names of all objects. Set it before the installation: the volumes belong to the name, so Helm refuses a change.
fullnameOverride: ""
# Nodes that are both broker and coordinator: 1, 3 or 5. They are the pods RELEASE-1 and up.
replicas: 3
# Further nodes that are only brokers. Their pods' numbers follow those above.
brokers: 0
# How long the removal of nodes may take when either number is lowered.
scaleDownTimeout: 24h
# Refuse `kubectl scale` to fewer pods, other than 0. It creates a ValidatingAdmissionPolicy, which needs cluster-wide rights.
scaleGuard: false
# Run the pods without their nodes, so that `kubectl exec` can recover or restore a volume.
maintenance: false

image:
  repository: thalweg
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# Such as [{name: registry}].
imagePullSecrets: []

storage:
  # Any Kubernetes quantity. An upgrade does not resize volumes. Its notes print the commands that do.
  size: 20Gi
  # Empty: the cluster's default.
  className: ""
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 2Gi}

# Broker properties under Kafka's names: texts, numbers, booleans or lists. $(NAME) stands for a variable of `env`.
properties:
  min.insync.replicas: "2"
logLevel: info,openraft=error
# Seconds for a node to hand over its lead and close its logs.
terminationGracePeriodSeconds: 120

# A listener for clients outside Kubernetes, with one Service for each broker. It needs security.secretName, a load balancer's
# sourceRanges, or allowAnonymous.
external:
  enabled: false
  # Let everyone who reaches the Services read and delete all data without a login.
  allowAnonymous: false
  # NodePort or LoadBalancer.
  type: NodePort
  # The host that broker {id} advertises, such as kafka-{id}.example.com. Empty, for NodePort: the IP address of its Kubernetes node.
  host: ""
  # Instead of `host`: one name or IP address for each broker, in the order of their ids.
  hosts: []
  # NodePort: the port of broker 1. Each further broker has the next port.
  firstNodePort: 30001
  # LoadBalancer: the port of every broker, and the networks that may connect. Empty: all.
  port: 9094
  sourceRanges: []
  # For each Service. {id} and {host} are replaced.
  annotations: {}

# Tiered storage. The cluster takes these settings once; later, change them with `thalweg cluster config set`.
bucket:
  # Such as s3://archive/prod?region=eu-west-1.
  url: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secretName: ""
  # Tier every topic. Otherwise only those with remote.storage.enable=true.
  allTopics: false

console:
  # Left out: on with security.secretName. Without that Secret it has no login, and is open to networkPolicy.clients and monitoring.
  # enabled: true
  # Host names that browsers may use over plain HTTP, besides localhost and IP addresses.
  hosts: []

schemaRegistry:
  # Serve it on port 8081 of the bootstrap Service. It needs TLS and a login with security.secretName.
  enabled: false

# Topics that are kept as Iceberg tables, each by a Deployment RELEASE-export-NAME.
exports: {}
#  orders:
#    topic: orders
#    table: kafka.orders
#    catalog: https://catalog.example.com
#    # Further flags of `thalweg export`. --decode needs schemaRegistry.enabled or --schema-registry.
#    args: [--decode, --interval=1m]
#    # A Secret whose keys become variables, such as THALWEG_CATALOG_TOKEN and AWS_ACCESS_KEY_ID.
#    # With security.secretName, it also needs THALWEG_SASL_USER and THALWEG_SASL_PASSWORD.
#    secretName: lake
#    serviceAccountName: ""
#    resources: {requests: {cpu: 250m, memory: 512Mi}}

security:
  # A Secret with ca.pem, ca.key, admin.password and metrics.pem from `thalweg security init`. It turns on node certificates,
  # SASL_SSL, ACLs and HTTPS. Empty: no authentication.
  secretName: ""
  # That Secret also has admin.pem and admin.key, which last a year. The scale-down Job then does not get ca.key.
  hasAdminCertificate: false
networkPolicy:
  # Left out: on, but the upgrade of a release without logins and without a policy fails until this is set or `clients` is changed.
  # Only the nodes reach the gRPC port.
  # enabled: true
  # NetworkPolicy peers that reach the Kafka port; by default, the pods of this namespace.
  clients: [{podSelector: {}}]
  # Those that reach the HTTP port; by default, the pods of all namespaces. Without logins, `clients` reach it and this default
  # does not apply; {namespaceSelector: {}, podSelector: {}} then admits all pods.
  monitoring: [{namespaceSelector: {}}]

# Create a PodMonitor for the Prometheus Operator, with the labels that your Prometheus selects monitors by.
podMonitor: false
podMonitorLabels: {}

# Fields that replace those of the pods' security context, whose runAsUser, runAsGroup and fsGroup are 65532. Any ids work.
podSecurityContext: {}
# Leave those three ids out, for a platform that assigns them, such as OpenShift.
platformAssignsIds: false
# For the scale-down Job and its pod, where they replace podAnnotations of the same names. A sidecar that never ends would hang the Job.
jobAnnotations: {}

# These go into the pods as they are.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# Empty: prefer a machine for each pod, and a zone for each coordinator.
affinity: {}
priorityClassName: ""
# An existing account, for example for a bucket's workload identity.
serviceAccountName: ""
env: []
extraVolumes: []
extraVolumeMounts: []
# For the Service RELEASE-bootstrap.
serviceAnnotations: {}

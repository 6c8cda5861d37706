# Nodes, each broker and coordinator: 1, 3 or 5.
replicas: 3
image:
  repository: thalweg
  tag: latest
  pullPolicy: IfNotPresent
storage:
  size: 20Gi
  # Empty: the cluster's default.
  className: ""
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 2Gi}
# Broker properties under Kafka's names.
properties:
  min.insync.replicas: "2"
logLevel: info,openraft=error
# Seconds for a node to hand over its lead and close its logs.
terminationGracePeriodSeconds: 120
# Create a PodMonitor for the Prometheus Operator, with the labels that your Prometheus selects monitors by.
podMonitor: false
podMonitorLabels: {}
security:
  # A Secret with ca.pem, ca.key, admin.password and metrics.pem from `thalweg security init`. It turns on node certificates,
  # SASL_SSL, ACLs and HTTPS. Empty: no authentication.
  secretName: ""
networkPolicy:
  # Left out: on with security.secretName. Only the nodes reach the gRPC port.
  # enabled: true
  # NetworkPolicy peers that reach the Kafka port; by default, the pods of this namespace.
  clients: [{podSelector: {}}]
  # Those that reach the HTTP port; by default, the pods of all namespaces.
  monitoring: [{namespaceSelector: {}}]

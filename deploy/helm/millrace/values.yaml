# docs/operate/kubernetes.md explains these values.

image:
  # Required: the repository to which you have pushed the image.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Nodes. A node's id is the ordinal of its pod. Remove a node from the cluster before lowering this.
replicas: 3
# The first pods, up to this many, are the metadata voters.
voters: 3
# Shards of each node. Request one CPU and 1 GiB for each.
shards: 2

resources:
  requests:
    cpu: 2
    memory: 2Gi
  limits:
    # A node's memory budget is 70% of this, and allows one partition replica per 25 KiB.
    memory: 4Gi

storage:
  # Raising this takes two further commands, which the upgrade prints.
  size: 100Gi
  # Default: the cluster's default class.
  className: ""

rack:
  # The label of the Kubernetes node that becomes broker.rack, such as topology.kubernetes.io/zone.
  # Needs a service account, and creates a ClusterRole that lets it read nodes.
  nodeLabel: ""

# Without `create` or `name`, the pods run as the namespace's default account.
serviceAccount:
  create: false
  # Default with `create`: the name of the StatefulSet.
  name: ""
  # Of the created account, such as a cloud role for tiered storage.
  annotations: {}

maintenance:
  # Whether a node is in maintenance mode from before its pod stops until it has caught up again.
  enabled: true
  # How long a pod delays its stop while the cluster cannot spare its node.
  waitSeconds: 120

scaleCheck:
  # Whether to reject lowering `replicas` below `voters`, or past a node that has replicas or a vote.
  enabled: true

# Further keys of server.properties, such as `log.retention.hours: 72`.
config: {}
# Further variables, such as KAFKA_* keys whose values come from a Secret.
extraEnv: []
# Further ports of the pods and the bootstrap Service, as {name, port}.
extraPorts: []

tls:
  # A Secret with tls.crt, tls.key and ca.crt. Turns on TLS for clients and between nodes.
  secretName: ""
  # An entry of that Secret with both the key and the chain. Nodes reload it without a restart.
  combinedPemKey: ""

scram:
  # A Secret with admin-password and node-password. Turns on SCRAM for clients and between nodes.
  secretName: ""
  # Whether users other than `admin` need ACLs.
  acls: true

# A listener for clients outside Kubernetes, with one Service per pod.
external:
  # The host:port at which clients reach each pod's Service, in the order of the pods.
  addresses: []
  # With NodePort, the port of each address is the node port.
  serviceType: LoadBalancer
  annotations: {}

# The HTTP gateway on every node, behind a Service of its own. It has the TLS and the users of clients.
gateway:
  enabled: false
  port: 8082
  serviceType: ClusterIP
  annotations: {}
  # ClientIP keeps each client on one node, which the REST Proxy's consumer instances need.
  sessionAffinity: None
  # The origins of pages that may call the gateway from a browser.
  origins: []

serviceMonitor:
  # Needs the Prometheus operator.
  enabled: false
  interval: 30s
  labels: {}

clusterDomain: cluster.local
# hard: never two nodes on one Kubernetes node. soft: only if there is no other place.
antiAffinity: soft
# RuntimeDefault denies io_uring, so nodes run on epoll.
seccompProfile:
  type: RuntimeDefault
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}

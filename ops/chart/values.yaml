# The number of servers. Three may lose one, and five may lose two.
replicas: 3

image:
  # Copy the image of the release to your registry, and name it here.
  repository: liftbridge
  # Empty = the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Settings of the server, as in its YAML file. `liftbridged --settings` lists them. A change restarts the servers one
# at a time. The chart sets addresses, the data directory and the members of the cluster itself.
config: {}

# The name of a Secret whose key `secret` holds `clustering.secret`. Empty = the chart makes one and keeps it over
# upgrades. Set this if you use `helm template`: without a cluster to ask, each run makes another secret.
existingSecret: ""

# The volume of each server. Kubernetes does not let an upgrade change these values.
storage:
  size: 10Gi
  # Empty = the default class.
  className: ""

# Keep this above `shutdown.timeout`, or Kubernetes kills a server while it hands over leaderships.
terminationGracePeriodSeconds: 90

# The pause of an upgrade between two servers.
minReadySeconds: 30

# A server that has started is not ready until its replicas are in sync, for at most this long. An upgrade waits for it.
catchUpSeconds: 600

# An upgrade that finds a server down restarts no other one, and says so. `true` = it restarts them anyway.
restartWhileDown: false

# The identity of the pods, to which a cloud binds the role for an object store.
serviceAccount:
  # Whether the chart makes the account. With annotations, it always does.
  create: false
  # Empty = the name of the servers if the chart makes the account, and otherwise the namespace's `default`.
  name: ""
  annotations: {}

# How probes and Prometheus reach the HTTP port. It must be `https` if `config` turns TLS on for HTTP.
httpScheme: http

# More ports of the Services for clients, such as {name: kafka, port: 9092}.
extraPorts: []

# These have the form of the same fields of a pod or a container.
resources: {}
env: []
volumes: []
volumeMounts: []
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# Empty = the servers prefer different nodes.
affinity: {}

# Both need the Prometheus Operator. It selects them by their labels.
serviceMonitor:
  enabled: false
  labels: {}
  # More fields of the endpoint, such as `interval`, `tlsConfig` or `authorization`.
  endpoint: {}
prometheusRule:
  enabled: false
  labels: {}

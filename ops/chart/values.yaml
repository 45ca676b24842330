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

# The pause of an upgrade between two servers. Raise it if replicas need longer to catch up after a restart.
minReadySeconds: 30

# How probes and Prometheus reach the HTTP port. It must be `https` if `config` turns TLS on for HTTP.
httpScheme: http

# More ports of the Service for clients, such as {name: kafka, port: 9092}.
extraPorts: []

# These have the form of the same fields of a pod or a container.
resources: {}
env: []
volumes: []
volumeMounts: []
podAnnotations: {}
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

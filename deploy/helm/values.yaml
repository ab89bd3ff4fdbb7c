# docs/kubernetes.md shows how to install this chart.

# Required: the image, with its tag. Build it from deploy/Dockerfile, and push it to your registry.
image: ""
# The names of secrets for this registry.
imagePullSecrets: []

# Required: the name of the cluster as an issuer of tokens. It can never change.
issuer: ""

# The number of nodes, 3 or 5. A cluster can grow, but not shrink. If a rollback or an applied manifest has removed two of
# five pods, upgrade with nodes=5 at once: the cluster still counts their votes.
nodes: 3

# The pods of a new cluster become ready only after `fencepost cluster form`. For `helm install --wait`, a Job can run it.
formJob:
  # The secret with tls.crt, tls.key and ca.crt of a caller that may operate. If it is set, `helm install` adds the Job, which
  # forms a cluster only within an hour. Every installation on empty volumes then forms one, so do not keep this in values that
  # a tool installs again by itself. `helm upgrade`, `helm template` and Argo CD add no Job.
  secretName: ""

# RollingUpdate restarts one pod at a time. `helm upgrade` refuses this if a pod is down and the restart would stop a
# majority. `helm rollback`, `helm template` and Argo CD cannot check: see first that all pods are ready. With OnDelete, a pod
# changes only when you delete it.
updateStrategy: RollingUpdate

# The label `app` of the pods and claims. The default is the name of the release. Choose another one if an application in the
# namespace selects its pods by this label. Set it only for a new installation: it can never change.
appLabel: ""

# Gives each pod a service with a fixed IP address, so that no DNS cache can hide a pod after its restart. The pods are then
# called RELEASE-1.NAMESPACE.svc and so on, also in the certificate. Set it only for a new cluster: it can never change.
stableAddresses: false

# "::" for IPv6 and IPv4, or "0.0.0.0" for only IPv4. If it is empty, `helm install` uses
# "::", and `helm upgrade` keeps the address unless the service has IPv6. `helm template` and Argo CD use "0.0.0.0".
listenAddress: ""

# The text of the access file: --set-file access=access.toml. Without it, create the ConfigMap RELEASE-access yourself,
# with the key access.toml.
access: ""

tls:
  # The secret with tls.crt, tls.key and ca.crt. The default is RELEASE-node.
  secretName: ""
  # The DNS name by which the nodes recognize each other. Clusters with a common CA need different names.
  peerName: node.fencepost.internal
  # Further DNS names and IP addresses for the certificate of cert-manager, as in [fencepost.locks.svc.cluster.local].
  extraNames: []
  certManager:
    # Lets cert-manager create and renew the secret, as in {name: fencepost-ca, kind: Issuer}. The issuer must also
    # write ca.crt, as those of the types CA and Vault do.
    issuerRef: {}

# Further settings of the nodes, by their keys in the configuration file, as in {log_format: json}.
settings: {}

# These values can never change. A local disk is fastest. A network file system does not work.
storage:
  size: 10Gi
  # Empty for the default class.
  className: ""
  # Use ReadWriteOnce if the class does not support this mode.
  accessMode: ReadWriteOncePod

# Each node needs at least a quarter of a core. Prefer a request without a CPU limit: a node that reaches its limit stops
# completely for the rest of each period of 100 ms, and so do its heartbeats and renewals. With less than 250m, add
# {heartbeat: 200ms, election_min: 1s, election_max: 2s} to `settings`.
resources:
  requests:
    cpu: 250m
    memory: 256Mi
  # For a snapshot of the largest possible state.
  limits:
    memory: 4Gi

# No two pods run on machines with the same value of this label. Use topology.kubernetes.io/zone to tolerate the loss
# of a zone, or `none` to try the chart on one machine.
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# Further labels of the pods. They cannot replace those of the chart.
podLabels: {}

# Fields that replace or extend the security context of the pods, as in {runAsUser: 2000, fsGroup: 2000}. By default, the
# pods meet the `restricted` standard, and runAsUser, runAsGroup and fsGroup are 10001.
podSecurityContext: {}
# Leaves out these three, for a platform that assigns runAsUser and fsGroup itself, as OpenShift does.
platformAssignsUser: false

# Only the nodes may connect to port 7200. The lists are the `from` of a NetworkPolicy, so an empty one admits everyone.
networkPolicy:
  enabled: true
  # Who may connect to port 7100.
  clients: []
  # Who may connect to port 7300, for metrics.
  monitoring: []

# The first two need the Prometheus Operator. The rules and the dashboard cover all clusters that a Prometheus scrapes, so
# turn them on in one release only.
monitoring:
  # Lets Prometheus scrape the pods, with the label fencepost_cluster="NAMESPACE/RELEASE".
  podMonitor: false
  # A PrometheusRule with the alerts.
  rules: false
  # The labels by which your Prometheus selects these two, as in {release: kube-prometheus-stack}.
  labels: {}
  # The URL of the directory `docs`, for the links in alerts.
  docsUrl: ""
  # A ConfigMap with the dashboard, for the sidecar of Grafana's chart.
  dashboard: false

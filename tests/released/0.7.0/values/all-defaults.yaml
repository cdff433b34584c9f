# Values of the Felix chart. Each is checked by values.schema.json; an unknown key is refused.

# Replaces the chart's part of object names.
nameOverride: ""
# Replaces the whole prefix of object names.
fullnameOverride: ""

# Prefix of every repository below: the only value to change for a private registry. Empty adds no prefix.
imageRegistry: localhost
# Secrets for pulling the operator's and the node tuner's image. Brokers and benchmark Jobs take theirs from the
# FelixCluster, because a pull secret is read from the pod's own namespace.
imagePullSecrets: []

# Labels for the pods and objects of this chart except the CRDs, for example those that an admission policy demands.
# Keys that begin with app.kubernetes.io/ or helm.sh/ are reserved. The objects of a FelixCluster get its
# spec.commonLabels instead.
commonLabels: {}

# A digest wins over a tag; an empty tag is the chart's appVersion.
images:
  # The operator, and the node tuner.
  operator:
    repository: felix-operator
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent
  # Image of a FelixCluster without spec.image. The cluster stores it in its status, so an upgrade of this chart does
  # not change it.
  broker:
    repository: felix-broker
    tag: ""
    digest: ""
  # Image of the Job of a FelixBenchmark.
  bench:
    repository: felix-bench
    tag: ""
    digest: ""

# Namespaces whose Felix resources this operator watches: a list of names, or the word all. An empty list is the
# release's own namespace. For each name the chart creates a Role there (the namespace must exist). The word all creates
# a ClusterRole instead, with access to the Secrets of every namespace. Two operators must not watch the same namespace.
watchNamespaces: []

teams:
  # Names of the FelixClusters that other namespaces may use (spec.teams), such as [demo]. The chart then creates a ClusterRole
  # for FelixStreams, Namespaces, Events and the ConfigMaps named CLUSTER-ca. It gives no access to Secrets or pods.
  clusters: []

# Install and upgrade the CRDs with the release. They carry helm.sh/resource-policy: keep, so an uninstall leaves them
# and every FelixCluster in place. A release of another name adopts them with helm install --take-ownership (Helm 3.17
# or later). If another release still owns them, set this to false.
crds:
  enabled: true

# After an uninstall, run a Job that removes the operator's finalizers, so that no namespace waits for it. The Job deletes
# nothing, and needs rbac.create. By default it runs only with teams.clusters, because a team cannot remove a finalizer once the
# chart's roles are gone. Set it to false if your tool deletes the release's namespace first, or ignores Helm's hooks.
removeFinalizers: null

rbac:
  # Create the operator's Roles and bindings; otherwise you have to. With the CRDs or teams, the chart also creates two
  # ClusterRoles that add Felix's resources to Kubernetes' roles view, edit and admin.
  create: true
  # Also create a ClusterRole to read Nodes, PersistentVolumes and StorageClasses. With it the operator knows the brokers' zones,
  # and can replace lost local volumes (spec.storage.replaceLostVolumes).
  readNodes: false
  # Namespaces in which the operator may keep the CA of these FelixClusters (spec.tls.caNamespaces), such as {shop: [demo]}.
  # Each must exist, and gets a Role to create ConfigMaps and to change the one named CLUSTER-ca.
  caNamespaces: {}

serviceAccount:
  create: true
  # Name to create or, with create: false, to use. Empty derives it from the release's name.
  name: ""
  annotations: {}

operator:
  # One pod is the leader, elected through a Lease that is named after the release. Further replicas stand by.
  replicas: 1
  # One of error, warn, info, debug, trace, or a filter such as info,kube=debug.
  logLevel: info
  # json or text.
  logFormat: json
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      cpu: 500m
      memory: 256Mi
  # Time for running reconciles to finish when the pod is asked to stop.
  terminationGracePeriodSeconds: 30
  podLabels: {}
  podAnnotations: {}
  # By default user, group and fsGroup are 65532. What you set replaces all three, so {} lets OpenShift choose them.
  # podSecurityContext: {}
  # Makes a NetworkPolicy that closes all ports of the pod except 8080. The list metrics says who may connect there, like
  # from in a NetworkPolicy. Without the list everybody may, and with an empty one nobody.
  # networkPolicy:
  #   metrics:
  #     - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  nodeSelector: {}
  # The pod leaves a failed node after 10 s, unless an entry names the taint node.kubernetes.io/not-ready or unreachable.
  tolerations: []
  affinity: {}
  priorityClassName: ""

# Prometheus monitors and alerts. They need the Prometheus operator's API and are left out if it is absent.
# kube-prometheus-stack only uses monitors with the label release: NAME, the name of its own Helm release; add it to
# labels.
monitoring:
  # Scrapes the operator, which also exports which clusters and streams are ready, and the results of finished benchmarks.
  serviceMonitor:
    enabled: false
    interval: 30s
    # At most the interval. Empty is Prometheus' own default.
    scrapeTimeout: ""
    labels: {}
    # In the Prometheus operator's format: relabelings of the target, and of the samples.
    relabelings: []
    metricRelabelings: []
  # Scrapes the brokers and the running benchmark Jobs in the watched namespaces.
  podMonitor:
    enabled: false
    interval: 15s
    # At most the interval. Empty is Prometheus' own default.
    scrapeTimeout: ""
    labels: {}
    # In the Prometheus operator's format: relabelings of the target, and of the samples.
    relabelings: []
    metricRelabelings: []
  # Alerts: clusters or streams that are down or not ready, lost records, full or failing volumes, refused clients, an
  # expiring certificate, an operator that is gone, fails, or cannot read a namespace. They need both monitors.
  prometheusRule:
    enabled: false
    labels: {}
    # Address of the manual's page of alerts: docs/src/alerts.md on your Git server, or alerts.html of the book that dev/check/book builds.
    # Each alert's runbook_url links to its section there. Empty gives the page's path in the checkout.
    runbookUrl: ""

# Grafana dashboards as ConfigMaps for the usual sidecar.
dashboards:
  enabled: true
  # Namespace to put them into. Empty is the release's own. The sidecar of Grafana's own chart looks only where Grafana runs, unless its
  # value sidecar.dashboards.searchNamespace is ALL.
  namespace: ""
  labels:
    grafana_dashboard: "1"
  annotations: {}

# A privileged DaemonSet, in its own namespace, that raises net.core.rmem_max and net.core.wmem_max on the nodes to what
# the FelixClusters request in spec.udpBuffers. It never lowers them. It is off by default, because it changes nodes.
nodeTuner:
  enabled: false
  # Namespace that the chart creates for it, labelled for privileged pods. Empty derives it from the release's namespace
  # and name.
  namespace: ""
  # false: the namespace exists already, for example because it has to hold the image pull secret. It needs the label
  # pod-security.kubernetes.io/enforce: privileged.
  createNamespace: true
  # Maximum in bytes to which it raises a limit. Anybody who may create a FelixCluster in a watched namespace can
  # request any size.
  maxBytes: 33554432
  # Path on the node of the network namespace whose limits are raised. Empty is the node's own (host network). For a
  # node that does not run in the machine's initial network namespace, name a file that is bound to that namespace.
  netns: ""
  resources:
    requests:
      cpu: 5m
      memory: 16Mi
    limits:
      cpu: 100m
      memory: 64Mi
  nodeSelector: {}
  tolerations:
    - operator: Exists
  priorityClassName: ""

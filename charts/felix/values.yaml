# Values of the Felix chart. Each is checked by values.schema.json; an unknown key is refused.

# Replaces the chart's part of object names.
nameOverride: ""
# Replaces the whole prefix of object names.
fullnameOverride: ""

# Put before every repository below: the one value to change for a private registry. Empty leaves the repositories alone.
imageRegistry: localhost
# Secrets for pulling the operator's and the node tuner's image. Brokers and benchmark Jobs take theirs from the
# FelixCluster, because a pull secret is read from the pod's own namespace.
imagePullSecrets: []

# Labels for every object of this chart and its pods, the definitions apart, for example those that an admission policy demands.
# Keys that begin with app.kubernetes.io/ or helm.sh/ are the chart's own. What the operator makes for a FelixCluster gets
# spec.commonLabels of that.
commonLabels: {}

# A digest wins over a tag; an empty tag is the chart's appVersion.
images:
  # The operator, and the node tuner.
  operator:
    repository: felix-operator
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent
  # What a FelixCluster without spec.image runs. The choice is stored in its status; an upgrade of this chart does not move it.
  broker:
    repository: felix-broker
    tag: ""
    digest: ""
  # What the Job of a FelixBenchmark runs.
  bench:
    repository: felix-bench
    tag: ""
    digest: ""

# Namespaces whose Felix resources this operator serves: a list of names, or the word all. An empty list is the release's
# own namespace. For each name the chart makes a Role there (the namespace must exist). The word all makes a ClusterRole
# instead, with rights on the Secrets of every namespace. Two operators must not watch the same namespace.
watchNamespaces: []

# Install and upgrade the resource definitions with the release. They carry helm.sh/resource-policy: keep, so an uninstall
# leaves them and every FelixCluster in place. A release of another name takes over what another one left with
# helm install --take-ownership (Helm 3.17 or later); beside a release that owns them, set this to false.
crds:
  enabled: true

rbac:
  # Make the operator's Roles and bindings. Without them, somebody else has to. With the resource definitions come two
  # ClusterRoles as well, by which Kubernetes' own roles view, edit and admin cover Felix's resources.
  create: true

serviceAccount:
  create: true
  # Name to make or, with create: false, to use. Empty is made from the release's name.
  name: ""
  annotations: {}

operator:
  # One pod works, elected by a Lease that is named after the release; further replicas stand by.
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
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# What the chart tells Prometheus. The monitors need the Prometheus operator's API and are left out where it is absent.
# kube-prometheus-stack only uses monitors with the label release: NAME, the name of its own Helm release; add it to labels.
monitoring:
  # Scrapes the operator, which also exports which clusters and streams are ready, and the results of finished benchmarks.
  serviceMonitor:
    enabled: false
    interval: 30s
    # At most the interval. Empty is Prometheus' own default.
    scrapeTimeout: ""
    labels: {}
    # As the Prometheus operator has them: for the labels of what is scraped, and for the samples.
    relabelings: []
    metricRelabelings: []
  # Scrapes the brokers and the running benchmark Jobs in the watched namespaces.
  podMonitor:
    enabled: false
    interval: 15s
    # At most the interval. Empty is Prometheus' own default.
    scrapeTimeout: ""
    labels: {}
    # As the Prometheus operator has them: for the labels of what is scraped, and for the samples.
    relabelings: []
    metricRelabelings: []
  # Alerts: clusters or streams that are down or not ready, lost records, full or failing volumes, refused clients, an
  # expiring certificate, an operator that is gone, fails, or cannot read a namespace. They need both monitors.
  prometheusRule:
    enabled: false
    labels: {}
    # Address of the manual's page of alerts: docs/src/alerts.md on your Git server, or alerts.html of the book that dev/book builds.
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

# A privileged DaemonSet, in a namespace of its own, that raises net.core.rmem_max and net.core.wmem_max on the nodes to
# what the FelixClusters ask for in spec.udpBuffers. It never lowers them. Off unless asked for: it changes nodes.
nodeTuner:
  enabled: false
  # Namespace that the chart makes for it, labelled for privileged pods. Empty is made from the release's namespace and name.
  namespace: ""
  # false: the namespace is there already, for example because the Secret to pull the image with had to be put into it. It
  # needs the label pod-security.kubernetes.io/enforce: privileged.
  createNamespace: true
  # The most bytes to which it raises a limit. Who may make a FelixCluster in a watched namespace asks for as much as he likes.
  maxBytes: 33554432
  # Path on the node of the network namespace whose limits are raised. Empty is the node's own (host network). Another path
  # is for nodes that do not live in the machine's first network namespace, and names a file bound to that namespace.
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

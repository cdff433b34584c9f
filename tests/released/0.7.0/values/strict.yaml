# An arbitrary user, and a NetworkPolicy that admits only Prometheus.
rbac: {create: false}
dashboards: {enabled: false}
operator:
  podSecurityContext: {runAsUser: 1000660000}
  networkPolicy:
    metrics:
      - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}

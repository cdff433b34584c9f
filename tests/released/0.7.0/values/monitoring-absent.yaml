# Monitors are enabled, but the Prometheus operator's API is absent: they are left out.
monitoring:
  serviceMonitor: {enabled: true}
  podMonitor: {enabled: true}
  prometheusRule: {enabled: true}
dashboards: {enabled: false}

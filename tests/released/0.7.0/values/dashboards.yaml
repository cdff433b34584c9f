# The dashboards, with the labels and annotations of a sidecar that wants a folder.
dashboards:
  labels: {grafana_dashboard: "1", team: brokers}
  annotations: {grafana_folder: Felix}
  namespace: grafana

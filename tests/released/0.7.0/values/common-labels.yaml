# helm: --api-versions monitoring.coreos.com/v1/ServiceMonitor --api-versions monitoring.coreos.com/v1/PodMonitor
# Labels on every object and pod, once where an object has a label of the same key, and in no selector.
commonLabels: {cost-centre: "7", team: a}
operator: {replicas: 2, podLabels: {team: b, tier: control}}
nodeTuner: {enabled: true}
monitoring:
  serviceMonitor: {enabled: true, labels: {team: b}}
  podMonitor:
    enabled: true
    scrapeTimeout: 5s
    relabelings: [{sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}]
    metricRelabelings: [{action: labeldrop, regex: pod}]
dashboards: {enabled: false}

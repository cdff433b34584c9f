# The tuner enters another network namespace than the node's.
nodeTuner:
  enabled: true
  namespace: felix-tuning
  netns: /run/netns/machine
  nodeSelector: {felix.dev/tune: "true"}
dashboards: {enabled: false}

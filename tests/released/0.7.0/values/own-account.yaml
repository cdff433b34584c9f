# ServiceAccount and RBAC are managed elsewhere. Every setting of the pod is set, including numbers from a file.
serviceAccount: {create: false, name: felix-account}
rbac: {create: false}
fullnameOverride: broker-team
operator:
  logLevel: debug
  logFormat: text
  terminationGracePeriodSeconds: 90
  resources: {requests: {cpu: 0.5, memory: 134217728}, limits: {memory: 268435456}}
  podLabels: {team: brokers}
  podAnnotations: {example.com/note: "yes"}
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{key: dedicated, operator: Exists}, {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 60}]
  affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: In, values: [system]}]}]}}}
  priorityClassName: system-cluster-critical
dashboards: {enabled: false}

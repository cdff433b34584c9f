# Where the demo lives: only restricted pods, within a quota. It says nothing of limits.cpu: then a pod without such a limit
# would be refused. A broker has one by default, and none if its FelixCluster writes `resources` without it.
apiVersion: v1
kind: Namespace
metadata:
  name: felix
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: demo, namespace: felix}
spec:
  hard: {pods: "20", requests.cpu: "4", requests.memory: 8Gi, limits.memory: 16Gi, persistentvolumeclaims: "9"}

# The demo's namespace: only restricted pods, within a quota. The quota leaves out limits.cpu, or it would refuse pods without that
# limit. A broker has one by default, but none if its FelixCluster sets it to `unlimited`.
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

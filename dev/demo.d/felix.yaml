# A cluster of three brokers, each on its own volume, and two streams in it.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata: {name: demo, namespace: felix}
spec:
  replicas: 3
  kafka: {}
  storage: {size: 1Gi}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata: {name: orders, namespace: felix}
spec:
  clusterRef: {name: demo}
  class: memory
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata: {name: payments, namespace: felix}
spec:
  clusterRef: {name: demo}
  shards: 3
  retention: {bytes: 200Mi}

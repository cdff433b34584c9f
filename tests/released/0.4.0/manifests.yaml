# Manifests of version 0.4.0 with what is new in it.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: shop
spec:
  replicas: 3
  holdFormatsAt: 0.4.0
  storage: {size: 10Gi}
  authentication:
    type: Token
    users:
      - name: connect
        passwordSecret: {name: connect, key: password}
  backup:
    url: s3://bucket/felix
    secretName: bucket
    podLabels: {team: shop}
    serviceAccountAnnotations: {note: a}
  config: {catchUpBytesPerSecond: 33554432}
  kafka: {}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: menu
spec:
  clusterRef: {name: shop}
  class: quorum
  compacted: true
  deletionRetention: 7d
  deduplicationWindow: 50000
  partitioner: kafka

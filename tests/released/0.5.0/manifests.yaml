# Manifests of version 0.5.0 with what is new in it.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: shop
spec:
  replicas: 3
  holdFormatsAt: 0.5.0
  storage: {size: 10Gi}
  authentication:
    type: Token
    access:
      - {serviceAccount: shop/connect, prefix: shop-, may: [publish, subscribe, manage]}
  backup:
    url: s3://bucket/felix
    suspend: true
    verifySchedule: never
    caConfigMap: bucket-ca
    env: [{name: AWS_REGION, value: eu-west-1}]
    resources:
      requests: {cpu: 100m, memory: 256Mi}
      limits: {cpu: 500m, memory: 512Mi}
  recovery:
    url: s3://bucket/former
    secretName: bucket
    caConfigMap: bucket-ca
    env: [{name: AWS_REGION, value: eu-west-1}]
    podLabels: {team: shop}
    serviceAccountAnnotations: {note: a}
    resources:
      limits: {memory: 512Mi}
    retentionAge: 30d
    skipDamaged: true
    until: "2026-05-04T12:00:00Z"
    writer: 1d7e6f6c
  config: {manyConnections: true}
  kafka: {autoCreateTopics: true}
  external:
    type: LoadBalancer
    names: [felix.example.com]
    kafka: {domain: kafka.example.com, port: 9094}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: defaults
spec:
  storage: {size: 10Gi}
  backup: {url: s3://bucket/felix}
  recovery: {url: s3://bucket/former}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: events
spec:
  clusterRef: {name: shop}
  streamName: _events
  class: quorum
  shards: 256
  compression: zstd

# A cluster for production, and its first stream. docs/src/operations.md explains it.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: prod
spec:
  replicas: 3
  scheduling:
    spread: {nodes: Required, zones: Required}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {cpu: "2", memory: 1Gi}
  storage:
    size: 20Gi # for each broker; add className unless the default class encrypts and can expand
  authentication:
    type: Token
  networkPolicy: # admits the clients of this namespace
    metrics:
      - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  kafka: {} # leave it out if no client speaks Kafka's protocol
  limits:
    defaultRetentionBytes: 1Gi
    connectionsPerIdentity: 200
  backup: {url: s3://backups/prod, secretName: s3}
  recovery: {url: s3://backups/prod, secretName: s3}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: invoices
spec:
  clusterRef:
    name: prod
  class: quorum
  shards: 3
  partitioner: kafka
  compression: zstd
  retention:
    age: 7d
    bytes: 2Gi # for each replica of a shard

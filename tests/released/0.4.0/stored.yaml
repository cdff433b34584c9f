# The same objects with the defaults of the definitions of 0.4.0, as an API server stores them.
# Quantities of bytes are written as the numbers that they mean.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: shop
spec:
  replicas: 3
  holdFormatsAt: 0.4.0
  storage:
    size: 10Gi
    deletionPolicy: Retain
  authentication:
    type: Token
    users:
    - name: connect
      passwordSecret:
        name: connect
        key: password
  backup:
    url: s3://bucket/felix
    secretName: bucket
    podLabels:
      team: shop
    serviceAccountAnnotations:
      note: a
    keepDays: 7
    maxAge: 1h
    schedule: '*/5 * * * *'
  config:
    catchUpBytesPerSecond: 33554432
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  kafka:
    manageTopics: false
    plaintext: false
  paused: false
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: menu
spec:
  clusterRef:
    name: shop
  class: quorum
  compacted: true
  deletionRetention: 7d
  deduplicationWindow: 50000
  partitioner: kafka
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608

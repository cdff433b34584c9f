# The same objects with the defaults of the definitions of 0.5.0, as an API server stores them.
# Quantities of bytes are written as the numbers that they mean.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: shop
spec:
  replicas: 3
  holdFormatsAt: 0.5.0
  storage:
    size: 10Gi
    deletionPolicy: Retain
  authentication:
    type: Token
    access:
    - serviceAccount: shop/connect
      prefix: shop-
      may:
      - publish
      - subscribe
      - manage
  backup:
    url: s3://bucket/felix
    suspend: true
    verifySchedule: never
    caConfigMap: bucket-ca
    env:
    - name: AWS_REGION
      value: eu-west-1
    resources:
      requests:
        cpu: 100m
        memory: 256Mi
      limits:
        cpu: 500m
        memory: 512Mi
    keepDays: 7
    maxAge: 1h
    schedule: '*/5 * * * *'
  recovery:
    url: s3://bucket/former
    secretName: bucket
    caConfigMap: bucket-ca
    env:
    - name: AWS_REGION
      value: eu-west-1
    podLabels:
      team: shop
    serviceAccountAnnotations:
      note: a
    resources:
      limits:
        memory: 512Mi
    retentionAge: 30d
    skipDamaged: true
    until: '2026-05-04T12:00:00Z'
    writer: 1d7e6f6c
  config:
    manyConnections: true
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  kafka:
    autoCreateTopics: true
    manageTopics: false
    plaintext: false
  external:
    type: LoadBalancer
    names:
    - felix.example.com
    kafka:
      domain: kafka.example.com
      port: 9094
    transport: udp
  paused: false
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: defaults
spec:
  storage:
    size: 10Gi
    deletionPolicy: Retain
  backup:
    url: s3://bucket/felix
    keepDays: 7
    maxAge: 1h
    schedule: '*/5 * * * *'
    suspend: false
    verifySchedule: 17 3 * * 0
  recovery:
    url: s3://bucket/former
    skipDamaged: false
  authentication:
    type: None
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  paused: false
  replicas: 1
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: events
spec:
  clusterRef:
    name: shop
  streamName: _events
  class: quorum
  shards: 256
  compression: zstd
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608

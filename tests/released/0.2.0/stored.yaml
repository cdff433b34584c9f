# The same objects with the defaults of the definitions of 0.2.0, as an API server stores them. One of each kind has a status.
# Quantities of bytes are written as the numbers that they mean.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: three
spec:
  replicas: 3
  storage:
    size: 10Gi
    deletionPolicy: Retain
  authentication:
    type: Token
    access:
    - serviceAccount: shop/*
      may:
      - publish
      - subscribe
    - user: company:ann
      may:
      - publish
    - group: company:platform
      may:
      - subscribe
    issuers:
    - name: company
      url: https://login.example.com
      audience: felix
      userClaim: email
      groupsClaim: roles
      caConfigMap: company-ca
  external:
    type: LoadBalancer
    names:
    - felix.example.com
    - 192.0.2.1
    annotations:
      note: b
  udpBuffers:
    receiveBytes: 4194304
    sendBytes: 2097152
  config:
    maxRecordBytes: 65536
    memoryBudgetBytes: 268435456
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
  paused: false
  tls:
    managed: {}
status:
  observedGeneration: 1
  conditions:
  - type: Ready
    status: 'True'
    observedGeneration: 1
    lastTransitionTime: '2026-01-02T03:04:05Z'
    reason: AsWanted
    message: Everything is as wanted.
  - type: Progressing
    status: 'False'
    observedGeneration: 1
    lastTransitionTime: '2026-01-02T03:04:05Z'
    reason: AsWanted
    message: Everything is as wanted.
  - type: StorageBound
    status: 'True'
    observedGeneration: 1
    lastTransitionTime: '2026-01-02T03:04:05Z'
    reason: AsWanted
    message: Everything is as wanted.
  - type: UdpBuffersGranted
    status: 'False'
    observedGeneration: 1
    lastTransitionTime: '2026-01-02T03:04:05Z'
    reason: Clamped
    message: Everything is as wanted.
  clusterID: 8d2b8f4e-4a53-4a8e-9c5e-0f8f5a6f0d11
  image: localhost/felix-broker:0.2.0
  defaultImage: localhost/felix-broker:0.2.0
  replicas: 1
  readyReplicas: 1
  selector: felix.dev/cluster=three
  address: three.felix.svc:5000
  brokers:
  - id: 01514b5e-4e30-4d5d-90d3-967fc1cd233b
    pod: three-0
    version: 0.2.0
    udpBuffers:
      receive:
        askedBytes: 8388608
        grantedBytes: 4194304
      send:
        askedBytes: 8388608
        grantedBytes: 4194304
  authentication: Token
  externalAddress: felix.example.com:5000
  keptStreamCount: 1
  keptStreams:
  - former
  minReplicas: 3
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: node-port
spec:
  replicas: 9
  storage:
    size: 16Mi
    className: ''
    deletionPolicy: Retain
  authentication:
    type: Token
  external:
    type: NodePort
    nodePort: 30500
    names:
    - felix.example.com
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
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
  name: stopped
spec:
  replicas: 0
  storage:
    size: 1Gi
    deletionPolicy: Retain
  authentication:
    type: Audit
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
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
  name: payments
spec:
  clusterRef:
    name: three
  class: durable
  shards: 64
  ringBytes: 16777216
  retention:
    age: 1d12h
    bytes: 1073741824
  access:
  - serviceAccount: shop/checkout
    may:
    - publish
  - user: company:ann
    may:
    - subscribe
  - group: company:platform
    may:
    - publish
    - subscribe
  deletionPolicy: Retain
  overload: pace
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 1
  conditions:
  - type: Ready
    status: 'True'
    observedGeneration: 1
    lastTransitionTime: '2026-01-02T03:04:05Z'
    reason: AsWanted
    message: Everything is as wanted.
  streamName: payments
  incarnation: 04529a398bb7861fa24dc32a9145c22d
  lostIncarnation: 01390228b498706afdcd6924bb3d6e16
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: ledger
spec:
  clusterRef:
    name: three
  class: quorum
  retention:
    bytes: 1048576
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: prices
spec:
  clusterRef:
    name: three
  slowSubscriber:
    policy: drop_old
    windowBytes: 65536
    allowBlock: false
  class: memory
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  shards: 1

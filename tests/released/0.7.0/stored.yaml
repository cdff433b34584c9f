# The same objects with the defaults of the definitions of 0.7.0, as the API server of Kubernetes 1.34 has returned them.
# Quantities of bytes are written as the numbers that they mean.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: demo
  namespace: default
spec:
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
  storage:
    deletionPolicy: Retain
    size: 1Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: orders
  namespace: default
spec:
  class: memory
  clusterRef:
    name: demo
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: benchmark
  namespace: default
spec:
  class: memory
  clusterRef:
    name: demo
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: true
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: orders
  namespace: felix
spec:
  class: memory
  clusterRef:
    name: demo
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: true
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  generation: 1
  name: first
  namespace: default
spec:
  clusterRef:
    name: demo
  deadline: 30m
  latency:
    preset: quick
  pods: 1
  resources:
    limits:
      cpu: '2'
      memory: 1Gi
    requests:
      cpu: 250m
      memory: 512Mi
  streamRef:
    name: benchmark
  suspend: false
  transport: auto
  trials: 1
status:
  message: no operator has taken this FelixBenchmark yet. It runs only in the namespace of its FelixCluster, so a team has to ask the cluster's owner. Otherwise
    check that the operator runs and watches this namespace
  observedGeneration: 0
  reason: NoOperator
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  generation: 1
  name: nightly
  namespace: default
spec:
  clusterRef:
    name: demo
  deadline: 10m
  latency:
    rows:
    - batch: 1
      fanout: 1
      payloadBytes: 0
      records: 10000
    - batch: 1
      fanout: 10
      payloadBytes: 1024
      records: 10000
  pods: 1
  resources:
    limits:
      cpu: '2'
      memory: 1Gi
    requests:
      cpu: 250m
      memory: 512Mi
  streamRef:
    name: benchmark
  suspend: false
  transport: auto
  trials: 1
status:
  message: no operator has taken this FelixBenchmark yet. It runs only in the namespace of its FelixCluster, so a team has to ask the cluster's owner. Otherwise
    check that the operator runs and watches this namespace
  observedGeneration: 0
  reason: NoOperator
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: small
  namespace: default
spec:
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
  resources:
    limits:
      cpu: '1'
      memory: 256Mi
    requests:
      cpu: 50m
      memory: 128Mi
  storage:
    className: felix-local
    deletionPolicy: Retain
    size: 64Mi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  labels:
    team: a
  name: full
  namespace: default
spec:
  authentication:
    type: None
  clientService:
    annotations:
      note: b
    labels:
      team: a
  commonLabels:
    example.com/cost-centre: '7'
    team: a
  config:
    ackElicitingThreshold: 10
    drainTimeoutSeconds: 30
    initialMtu: 1200
    lanes: 2
    logFormat: text
    logLevel: debug
    maxConnections: 500
    maxRecordBytes: 65536
    memoryBudgetBytes: 67108864
    mtuUpperBound: 1400
  image:
    pullPolicy: Always
    repository: localhost:5000/felix-broker
    tag: 0.7.0
  imagePullSecrets:
  - name: registry
  paused: true
  podAnnotations:
    note: b
  podLabels:
    team: a
  replicas: 1
  resources:
    limits:
      cpu: '2'
      memory: 2048Mi
    requests:
      cpu: '0.5'
      memory: 1Gi
  scheduling:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - preference:
          matchExpressions:
          - key: disk
            operator: Exists
        weight: 1
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions:
          - key: topology.kubernetes.io/zone
            operator: In
            values:
            - a
            - b
          - key: cores
            operator: Gt
            values:
            - '3'
          - key: spot
            operator: DoesNotExist
    nodeSelector:
      disk: nvme
    priorityClassName: high
    tolerations:
    - key: a
      operator: Exists
    - effect: NoExecute
      key: b
      tolerationSeconds: 60
      value: c
  storage:
    className: fast
    deletionPolicy: Delete
    size: 1.5Gi
  tls:
    extraNames:
    - felix.example.com
    - '*.felix.example.com'
    - 10.0.0.1
    - fd00::1
    managed: {}
  udpBuffers:
    receiveBytes: 1048576
    sendBytes: 2097152
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: by-digest
  namespace: default
spec:
  authentication:
    type: None
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  image:
    digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    pullPolicy: IfNotPresent
    repository: registry.example.com/felix/felix-broker
  paused: false
  replicas: 1
  storage:
    deletionPolicy: Retain
    size: 10Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: full
  namespace: default
spec:
  class: memory
  clusterRef:
    name: full
  deletionPolicy: Delete
  overload: shed
  ringBytes: 1048576
  shards: 8
  slowSubscriber:
    allowBlock: true
    policy: block
    windowBytes: 65536
  streamName: Orders_2026.eu
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  generation: 1
  name: full
  namespace: default
spec:
  clusterRef:
    name: full
  deadline: 1h
  latency:
    rows:
    - batch: 1
      fanout: 1
      payloadBytes: 0
      records: 10
      warmupRecords: 0
    - batch: 64
      fanout: 10
      payloadBytes: 1024
  pods: 1
  resources:
    limits:
      cpu: '2'
      memory: 1Gi
    requests:
      cpu: '1'
      memory: 512Mi
  streamRef:
    name: full
  suspend: true
  transport: auto
  trials: 1
status:
  message: no operator has taken this FelixBenchmark yet. It runs only in the namespace of its FelixCluster, so a team has to ask the cluster's owner. Otherwise
    check that the operator runs and watches this namespace
  observedGeneration: 0
  reason: NoOperator
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: three
  namespace: default
spec:
  authentication:
    access:
    - may:
      - publish
      - subscribe
      serviceAccount: shop/*
    - may:
      - publish
      user: company:ann
    - group: company:platform
      may:
      - subscribe
    issuers:
    - audience: felix
      caConfigMap: company-ca
      groupsClaim: roles
      name: company
      url: https://login.example.com
      userClaim: email
    type: Token
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 65536
    memoryBudgetBytes: 268435456
  external:
    annotations:
      note: b
    names:
    - felix.example.com
    - 192.0.2.1
    transport: udp
    type: LoadBalancer
  paused: false
  replicas: 3
  storage:
    deletionPolicy: Retain
    size: 10Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 4194304
    sendBytes: 2097152
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: node-port
  namespace: default
spec:
  authentication:
    type: Token
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  external:
    names:
    - felix.example.com
    nodePort: 30500
    transport: udp
    type: NodePort
  paused: false
  replicas: 9
  storage:
    className: ''
    deletionPolicy: Retain
    size: 16Mi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: stopped
  namespace: default
spec:
  authentication:
    type: Audit
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  paused: false
  replicas: 0
  storage:
    deletionPolicy: Retain
    size: 1Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: payments
  namespace: default
spec:
  access:
  - may:
    - publish
    serviceAccount: shop/checkout
  - may:
    - subscribe
    user: company:ann
  - group: company:platform
    may:
    - publish
    - subscribe
  class: durable
  clusterRef:
    name: three
  deletionPolicy: Retain
  overload: pace
  retention:
    age: 1d12h
    bytes: 1073741824
  ringBytes: 16777216
  shards: 64
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: ledger
  namespace: default
spec:
  class: quorum
  clusterRef:
    name: three
  deletionPolicy: Retain
  overload: pace
  retention:
    bytes: 1048576
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: prices
  namespace: default
spec:
  class: memory
  clusterRef:
    name: three
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: false
    policy: drop_old
    windowBytes: 65536
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: local
  namespace: default
spec:
  authentication:
    type: Token
  config:
    busyPollMicroseconds: 200
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  external:
    className: example.com/balancer
    names:
    - felix.example.com
    sourceRanges:
    - 192.0.2.0/24
    transport: both
    type: LoadBalancer
  holdFormatsAt: 0.7.0
  limits:
    connectionsPerIdentity: 50
    defaultRetentionBytes: 1073741824
  networkPolicy:
    clients:
    - namespaceSelector:
        matchLabels:
          team: shop
    metrics: []
  paused: false
  podSecurityContext:
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 1000
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile:
      type: RuntimeDefault
    supplementalGroups:
    - 2000
  replicas: 3
  scheduling:
    spread:
      nodes: Required
      zones: Preferred
  serviceAccount:
    annotations:
      note: b
  storage:
    annotations:
      note: a
    className: local-nvme
    deletionPolicy: Retain
    replaceLostVolumes:
      after: 1h
      allowDurableLoss: true
    size: 10Gi
  tls:
    caNamespaces:
    - shop
    secretName: own-certificate
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: limited
  namespace: default
spec:
  class: durable
  clusterRef:
    name: local
  deletionPolicy: Retain
  overload: pace
  publishBytesPerSecond: 1048576
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  generation: 1
  name: payloads
  namespace: default
spec:
  clusterRef:
    name: local
  deadline: 30m
  pods: 3
  resources:
    limits:
      cpu: '2'
      memory: 1Gi
    requests:
      cpu: 250m
      memory: 512Mi
  streamRef:
    name: limited
  suspend: false
  sweep:
    name: payload
  transport: tcp
  trials: 3
status:
  message: no operator has taken this FelixBenchmark yet. It runs only in the namespace of its FelixCluster, so a team has to ask the cluster's owner. Otherwise
    check that the operator runs and watches this namespace
  observedGeneration: 0
  reason: NoOperator
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: shop
  namespace: default
spec:
  authentication:
    type: Token
    users:
    - name: connect
      passwordSecret:
        key: password
        name: connect
  backup:
    keepDays: 7
    maxAge: 1h
    podLabels:
      team: shop
    schedule: '*/5 * * * *'
    secretName: bucket
    serviceAccountAnnotations:
      note: a
    suspend: false
    url: s3://bucket/felix
    verifySchedule: 17 3 * * 0
  config:
    catchUpBytesPerSecond: 33554432
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  holdFormatsAt: 0.7.0
  kafka:
    manageTopics: false
    plaintext: false
  paused: false
  replicas: 3
  storage:
    deletionPolicy: Retain
    size: 10Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: menu
  namespace: default
spec:
  class: quorum
  clusterRef:
    name: shop
  compacted: true
  deduplicationWindow: 50000
  deletionPolicy: Retain
  deletionRetention: 7d
  overload: pace
  partitioner: kafka
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: shop
  namespace: default
spec:
  authentication:
    access:
    - may:
      - publish
      - subscribe
      - manage
      prefix: shop-
      serviceAccount: shop/connect
    type: Token
  backup:
    caConfigMap: bucket-ca
    env:
    - name: AWS_REGION
      value: eu-west-1
    keepDays: 7
    maxAge: 1h
    resources:
      limits:
        cpu: 500m
        memory: 512Mi
      requests:
        cpu: 100m
        memory: 256Mi
    schedule: '*/5 * * * *'
    suspend: true
    url: s3://bucket/felix
    verifySchedule: never
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    manyConnections: true
    maxConnections: 10000
    maxRecordBytes: 1048576
  external:
    kafka:
      domain: kafka.example.com
      port: 9094
    names:
    - felix.example.com
    transport: udp
    type: LoadBalancer
  holdFormatsAt: 0.7.0
  kafka:
    autoCreateTopics: true
    manageTopics: false
    plaintext: false
  paused: false
  recovery:
    caConfigMap: bucket-ca
    env:
    - name: AWS_REGION
      value: eu-west-1
    podLabels:
      team: shop
    resources:
      limits:
        memory: 512Mi
    retentionAge: 30d
    secretName: bucket
    serviceAccountAnnotations:
      note: a
    skipDamaged: true
    until: '2026-05-04T12:00:00Z'
    url: s3://bucket/former
    writer: 1d7e6f6c
  replicas: 3
  storage:
    deletionPolicy: Retain
    size: 10Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: defaults
  namespace: default
spec:
  authentication:
    type: None
  backup:
    keepDays: 7
    maxAge: 1h
    schedule: '*/5 * * * *'
    suspend: false
    url: s3://bucket/felix
    verifySchedule: 17 3 * * 0
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  paused: false
  recovery:
    skipDamaged: false
    url: s3://bucket/former
  replicas: 1
  storage:
    deletionPolicy: Retain
    size: 10Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: events
  namespace: default
spec:
  class: quorum
  clusterRef:
    name: shop
  compression: zstd
  deletionPolicy: Retain
  overload: pace
  ringBytes: 67108864
  shards: 256
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
  streamName: _events
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: shared
  namespace: default
spec:
  authentication:
    type: Token
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  holdFormatsAt: 0.7.0
  paused: false
  replicas: 3
  storage:
    deletionPolicy: Retain
    size: 100Gi
  teams:
  - budget:
      disk: 53687091200
      memory: 134217728
      shards: 40
    defaultMaxBytes: 2147483648
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: shop
  - budget:
      disk: 10737418240
      memory: 0
      shards: 4
    namespaceSelector:
      matchExpressions:
      - key: tier
        operator: In
        values:
        - small
        - trial
      - key: stage
        operator: NotIn
        values:
        - retired
      - key: team
        operator: Exists
      - key: locked
        operator: DoesNotExist
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: orders
  namespace: shop
spec:
  class: quorum
  clusterRef:
    name: shared
    namespace: felix
  deletionPolicy: Retain
  maxBytes: 1073741824
  overload: pace
  ringBytes: 67108864
  shards: 4
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
  streamName: shop.orders
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  generation: 1
  name: recovered
  namespace: default
spec:
  authentication:
    type: None
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  paused: false
  recovery:
    retentionAge: forever
    skipDamaged: false
    url: s3://bucket/former
  replicas: 1
  storage:
    deletionPolicy: Retain
    size: 10Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8388608
    sendBytes: 8388608
status:
  observedGeneration: 0
  readyReplicas: 0
  replicas: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  generation: 1
  name: archive
  namespace: default
spec:
  class: durable
  clusterRef:
    name: demo
  deletionPolicy: Retain
  overload: pace
  retention:
    age: forever
  ringBytes: 67108864
  shards: 1
  slowSubscriber:
    allowBlock: false
    policy: drop_new
    windowBytes: 8388608
status:
  observedGeneration: 0
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  generation: 1
  name: backlog
  namespace: default
spec:
  clusterRef:
    name: demo
  deadline: 30m
  pods: 1
  resources:
    limits:
      cpu: '2'
      memory: 1Gi
    requests:
      cpu: 250m
      memory: 512Mi
  streamRef:
    name: archive
  suspend: false
  sweep:
    backlogBytes: 1073741824
    consumers: 2
    keys: 1000
    name: backlog
    payloadBytes: 256
    publishers: 2
  transport: auto
  trials: 1
status:
  message: no operator has taken this FelixBenchmark yet. It runs only in the namespace of its FelixCluster, so a team has to ask the cluster's owner. Otherwise
    check that the operator runs and watches this namespace
  observedGeneration: 0
  reason: NoOperator

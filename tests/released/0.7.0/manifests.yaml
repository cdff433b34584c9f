# Manifests of version 0.7.0: the smallest of each kind, and others that together set its fields.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: orders
spec:
  clusterRef:
    name: demo
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: benchmark
spec:
  clusterRef:
    name: demo
  slowSubscriber:
    allowBlock: true
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata: {name: orders, namespace: felix}
spec:
  clusterRef: {name: demo}
  slowSubscriber: {policy: drop_new, allowBlock: true}
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  name: first
spec:
  clusterRef:
    name: demo
  streamRef:
    name: benchmark
  latency:
    preset: quick
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  name: nightly
spec:
  clusterRef:
    name: demo
  streamRef:
    name: benchmark
  deadline: 10m
  latency:
    rows:
      - payloadBytes: 0
        fanout: 1
        batch: 1
        records: 10000
      - payloadBytes: 1024
        fanout: 10
        batch: 1
        records: 10000
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: small
spec:
  storage: {size: 64Mi, className: felix-local}
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {cpu: "1", memory: 256Mi}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: full
  labels: {team: a}
spec:
  replicas: 1
  image: {repository: "localhost:5000/felix-broker", tag: 0.7.0, pullPolicy: Always}
  imagePullSecrets: [{name: registry}]
  resources:
    requests: {cpu: "0.5", memory: 1Gi}
    limits: {cpu: "2", memory: 2048Mi}
  storage: {size: 1.5Gi, className: fast, deletionPolicy: Delete}
  udpBuffers: {receiveBytes: 1048576, sendBytes: 2097152}
  tls:
    managed: {}
    extraNames: [felix.example.com, "*.felix.example.com", 10.0.0.1, "fd00::1"]
  authentication: {type: None}
  clientService:
    labels: {team: a}
    annotations: {note: b}
  podLabels: {team: a}
  podAnnotations: {note: b}
  scheduling:
    nodeSelector: {disk: nvme}
    tolerations:
      - {key: a, operator: Exists}
      - {key: b, value: c, effect: NoExecute, tolerationSeconds: 60}
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
          - matchExpressions:
              - {key: topology.kubernetes.io/zone, operator: In, values: [a, b]}
              - {key: cores, operator: Gt, values: ["3"]}
              - {key: spot, operator: DoesNotExist}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 1
          preference:
            matchExpressions: [{key: disk, operator: Exists}]
    priorityClassName: high
  commonLabels: {team: a, example.com/cost-centre: "7"}
  paused: true
  config:
    ackElicitingThreshold: 10
    drainTimeoutSeconds: 30
    initialMtu: 1200
    mtuUpperBound: 1400
    lanes: 2
    logFormat: text
    logLevel: debug
    maxConnections: 500
    maxRecordBytes: 65536
    memoryBudgetBytes: 67108864
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: by-digest
spec:
  image:
    repository: registry.example.com/felix/felix-broker
    digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  storage: {size: 10Gi}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: full
spec:
  clusterRef: {name: full}
  streamName: Orders_2026.eu
  class: memory
  shards: 8
  ringBytes: 1048576
  overload: shed
  deletionPolicy: Delete
  slowSubscriber: {policy: block, windowBytes: 65536, allowBlock: true}
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  name: full
spec:
  clusterRef: {name: full}
  streamRef: {name: full}
  deadline: 1h
  suspend: true
  resources:
    requests: {cpu: "1", memory: 512Mi}
    limits: {cpu: "2", memory: 1Gi}
  latency:
    rows:
      - {payloadBytes: 0, fanout: 1, batch: 1, records: 10, warmupRecords: 0}
      - {payloadBytes: 1024, fanout: 10, batch: 64}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: three
spec:
  replicas: 3
  storage: {size: 10Gi}
  authentication:
    type: Token
    access:
      - {serviceAccount: shop/*, may: [publish, subscribe]}
      - {user: "company:ann", may: [publish]}
      - {group: "company:platform", may: [subscribe]}
    issuers:
      - name: company
        url: https://login.example.com
        audience: felix
        userClaim: email
        groupsClaim: roles
        caConfigMap: company-ca
  external:
    type: LoadBalancer
    names: [felix.example.com, 192.0.2.1]
    annotations: {note: b}
  udpBuffers: {receiveBytes: 4Mi, sendBytes: 2Mi}
  config: {maxRecordBytes: 64Ki, memoryBudgetBytes: 256Mi}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: node-port
spec:
  replicas: 9
  storage: {size: 16Mi, className: ""}
  authentication: {type: Token}
  external: {type: NodePort, nodePort: 30500, names: [felix.example.com]}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: stopped
spec:
  replicas: 0
  storage: {size: 1Gi}
  authentication: {type: Audit}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: payments
spec:
  clusterRef: {name: three}
  class: durable
  shards: 64
  ringBytes: 16Mi
  retention: {age: 1d12h, bytes: 1Gi}
  access:
    - {serviceAccount: shop/checkout, may: [publish]}
    - {user: "company:ann", may: [subscribe]}
    - {group: "company:platform", may: [publish, subscribe]}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: ledger
spec:
  clusterRef: {name: three}
  class: quorum
  retention: {bytes: 1048576}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: prices
spec:
  clusterRef: {name: three}
  slowSubscriber: {policy: drop_old, windowBytes: 64Ki}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: local
spec:
  replicas: 3
  holdFormatsAt: 0.7.0
  storage:
    size: 10Gi
    className: local-nvme
    annotations: {note: a}
    replaceLostVolumes: {after: 1h, allowDurableLoss: true}
  authentication: {type: Token}
  limits: {connectionsPerIdentity: 50, defaultRetentionBytes: 1Gi}
  config: {busyPollMicroseconds: 200}
  external:
    type: LoadBalancer
    names: [felix.example.com]
    className: example.com/balancer
    sourceRanges: [192.0.2.0/24]
    transport: both
  networkPolicy:
    clients:
      - namespaceSelector: {matchLabels: {team: shop}}
    metrics: []
  podSecurityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch, supplementalGroups: [2000]}
  scheduling:
    spread: {nodes: Required, zones: Preferred}
  serviceAccount:
    annotations: {note: b}
  tls: {secretName: own-certificate, caNamespaces: [shop]}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: limited
spec:
  clusterRef: {name: local}
  class: durable
  publishBytesPerSecond: 1Mi
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  name: payloads
spec:
  clusterRef: {name: local}
  streamRef: {name: limited}
  pods: 3
  trials: 3
  transport: tcp
  sweep: {name: payload}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: shop
spec:
  replicas: 3
  holdFormatsAt: 0.7.0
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
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: shop
spec:
  replicas: 3
  holdFormatsAt: 0.7.0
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
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: shared
spec:
  replicas: 3
  holdFormatsAt: 0.7.0
  storage: {size: 100Gi}
  authentication: {type: Token}
  teams:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: shop}
      budget: {disk: 50Gi, memory: 128Mi, shards: 40}
      defaultMaxBytes: 2Gi
    - namespaceSelector:
        matchExpressions:
          - {key: tier, operator: In, values: [small, trial]}
          - {key: stage, operator: NotIn, values: [retired]}
          - {key: team, operator: Exists}
          - {key: locked, operator: DoesNotExist}
      budget: {disk: 10Gi, memory: 0, shards: 4}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: orders
  namespace: shop
spec:
  clusterRef: {name: shared, namespace: felix}
  streamName: shop.orders
  class: quorum
  shards: 4
  maxBytes: 1Gi
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: recovered
spec:
  storage: {size: 10Gi}
  recovery: {url: s3://bucket/former, retentionAge: forever}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: archive
spec:
  clusterRef: {name: demo}
  class: durable
  retention: {age: forever}
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  name: backlog
spec:
  clusterRef: {name: demo}
  streamRef: {name: archive}
  sweep: {name: backlog, backlogBytes: 1Gi, publishers: 2, consumers: 2, keys: 1000, payloadBytes: 256}

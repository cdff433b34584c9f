# A scheduled FelixBenchmark as an API server has stored it. Never change this file.
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  creationTimestamp: "2027-01-05T15:50:06Z"
  generation: 1
  name: weekly
  namespace: felix
  resourceVersion: "558"
  uid: a85e955c-4374-411c-8f8a-05a8ebb42338
spec:
  clusterRef:
    name: demo
  deadline: 30m
  historyLimit: 5
  latency:
    preset: quick
  pods: 1
  resources:
    limits:
      cpu: "2"
      memory: 1Gi
    requests:
      cpu: 250m
      memory: 512Mi
  schedule: 0 3 * * 0
  stream:
    class: quorum
    compression: lz4
    shards: 3
  suspend: false
  thresholds:
    maxRegressionPercent: 20
    rows:
    - batch: 1
      maxP99: 20ms
    - batch: 64
      minBytesPerSecond: 52428800
      payloadBytes: 1024
  transport: auto
  trials: 3
status:
  environment:
    brokerVersion: 0.8.0
  lastRun:
    name: weekly-29982420
    reason: ThresholdMissed
  message: the next run is at 2027-01-10T03:00:00Z
  nextRunTime: "2027-01-10T03:00:00Z"
  observedGeneration: 1
  passed: false
  phase: Scheduled
  reason: ThresholdMissed
  rows:
  - batch: 64
    checks:
    - baseline: 99500
      figure: recordsPerSecond
      limit: 76577
      missed: true
      noisePermille: 15
    deliveredBytesPerSecond: 10240000
    deliveredPerSecond: 10000
    dropped: 0
    duplicates: 0
    fanout: 10
    lost: 0
    passed: true
    payloadBytes: 1024
    publishedPerSecond: 1000
    records: 5000
    reordered: 0

# A schedule, and two short benchmarks.
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata: { name: each-minute }
spec:
  clusterRef: { name: demo }
  stream: { class: memory }
  schedule: "* * * * *"
  thresholds: { rows: [{ maxP50: 1s }] }
  latency:
    rows:
      - { payloadBytes: 64, fanout: 1, batch: 1, records: 200, warmupRecords: 20 }
      - { payloadBytes: 1024, fanout: 1, batch: 1, records: 200, warmupRecords: 20 }
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata: { name: matrix }
spec:
  clusterRef: { name: demo }
  stream: { class: memory }
  latency:
    rows:
      - { payloadBytes: 0, fanout: 1, batch: 1, records: 1000, warmupRecords: 100 }
      - { payloadBytes: 1024, fanout: 10, batch: 1, records: 1000, warmupRecords: 100 }
      - { payloadBytes: 1024, fanout: 10, batch: 64, records: 6400, warmupRecords: 640 }
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata: { name: fan-in }
spec:
  clusterRef: { name: demo }
  stream: { class: memory }
  sweep: { name: fan-in }

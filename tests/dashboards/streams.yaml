# What the check adds to the demo's cluster: a stream for Kafka's clients, a compacted one, and one for delayed jobs.
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata: { name: invoices }
spec:
  clusterRef: { name: demo }
  class: quorum
  shards: 3
  partitioner: kafka
  compression: zstd
  ringBytes: 1Mi
  slowSubscriber: { windowBytes: 256Ki }
  retention: { bytes: 64Mi }
  access:
    - { user: "password:shop", may: [publish] }
    - { serviceAccount: felix/default, may: [subscribe] }
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata: { name: prices }
spec:
  clusterRef: { name: demo }
  class: quorum
  compacted: true
  ringBytes: 1Mi
  slowSubscriber: { windowBytes: 256Ki }
  retention: { age: 1m, bytes: 16Mi }
---
# Each broker has one of its shards, which is offline while that broker is away.
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata: { name: reminders }
spec:
  clusterRef: { name: demo }
  class: durable
  shards: 3
  deduplicationWindow: 1000
  ringBytes: 1Mi
  slowSubscriber: { windowBytes: 256Ki }
  retention: { bytes: 16Mi }

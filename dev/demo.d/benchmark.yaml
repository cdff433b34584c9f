# The latency matrix, in a Job beside the broker.
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata: {name: demo, namespace: felix}
spec:
  clusterRef: {name: demo}
  streamRef: {name: benchmark}
  latency: {preset: quick}

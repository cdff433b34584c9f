# It fails before it has a result.
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata: { name: too-short }
spec:
  clusterRef: { name: demo }
  stream: { class: memory }
  deadline: 1s
  latency: { preset: full }

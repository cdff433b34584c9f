# The latency matrix, in a Job beside the brokers. It makes its own stream.
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata: {name: demo, namespace: felix}
spec:
  clusterRef: {name: demo}
  stream: {class: memory}
  latency: {preset: quick}

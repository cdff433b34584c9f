# Values of the chart for production. docs/src/operations.md explains them.
operator:
  replicas: 2
rbac:
  readNodes: true # to see the brokers' zones

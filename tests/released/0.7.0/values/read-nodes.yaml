# helm: --show-only templates/rbac-nodes.yaml
rbac:
  readNodes: true

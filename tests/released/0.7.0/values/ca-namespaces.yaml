rbac:
  caNamespaces:
    shop: [demo, events]

teams:
  clusters: [demo, events]

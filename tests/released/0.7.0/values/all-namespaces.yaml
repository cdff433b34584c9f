# Every namespace: a ClusterRole that includes Secrets, and no Role.
watchNamespaces: all
dashboards: {enabled: false}

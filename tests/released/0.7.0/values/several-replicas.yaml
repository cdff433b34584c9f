# Several replicas with leader election: a Lease, its permissions, and pods on different nodes.
operator: {replicas: 2}
dashboards: {enabled: false}

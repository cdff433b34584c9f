# expect: clusters
teams: {clusters: [felix/demo]}

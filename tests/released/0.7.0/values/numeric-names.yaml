# helm: --namespace 1234
# Names of digits alone stay text.
watchNamespaces: ["5678"]
dashboards: {enabled: false}

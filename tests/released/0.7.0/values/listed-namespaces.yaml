# A Role in each listed namespace, none in the release's own.
watchNamespaces: [team-b, team-a]
dashboards: {enabled: false}

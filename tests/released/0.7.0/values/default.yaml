# A default install, without the dashboards.
dashboards: {enabled: false}

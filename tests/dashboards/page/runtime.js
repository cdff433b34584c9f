// Stands in for @grafana/runtime, which needs a Grafana server. Only exemplars would use this, and no panel has any.

export const getDataSourceSrv = () => ({});

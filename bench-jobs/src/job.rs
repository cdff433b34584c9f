//! What a command needs in a Job: metrics, and a place for its results.

pub(crate) mod metrics;
pub(crate) mod results_configmap;

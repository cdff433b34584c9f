//! When a broker may stop: the pod template, the rolling restart and the disruption budget.

pub(super) mod budget;
pub(super) mod disruption;
pub(super) mod restart;
pub(super) mod template;

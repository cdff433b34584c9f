//! When a broker may stop: the pod template, its admission and approval, the rolling restart and the disruption budget.

pub(super) mod admission;
pub(super) mod approval;
pub(super) mod budget;
pub(super) mod disruption;
pub(super) mod restart;
mod scheduling;
pub(super) mod template;

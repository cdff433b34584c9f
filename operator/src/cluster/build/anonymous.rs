//! Lets the brokers of an open cluster admit clients without a token.
//!
//! Since 0.8.0, a broker whose mode is `none` refuses the clients of other machines unless it has this variable. So a broker of a
//! closed cluster admits nobody between its first start and the operator's first request.

use felix_crds::{AuthenticationKind, BrokerStatus};
use k8s_openapi::api::core::v1::{EnvVar, PodSpec};

use crate::{
    brokers::version::major_and_minor,
    cluster::validated::ValidatedCluster,
    k8s::pods::{self, find_variable},
};

const VARIABLE: &str = "OPTIONAL_FELIX_ALLOW_ANONYMOUS";
/// The first release that needs the variable. Earlier ones ignore it.
const FIRST_RELEASE: (u32, u32) = (0, 8);

/// The variable, if the cluster is open.
pub(super) fn variable(cluster: &ValidatedCluster) -> Option<EnvVar> {
    let is_open = cluster.authentication.kind == AuthenticationKind::None;
    is_open.then(|| pods::variable(VARIABLE, true.to_string()))
}

/// Whether this broker refuses anonymous clients in the mode `none`, if it runs in this pod or in one of this template.
pub(crate) fn refuses_anonymous(broker: &BrokerStatus, pod: Option<&PodSpec>) -> bool {
    let is_older = major_and_minor(&broker.version).is_some_and(|release| release < FIRST_RELEASE);
    !is_older && find_variable(pod, VARIABLE).is_none()
}

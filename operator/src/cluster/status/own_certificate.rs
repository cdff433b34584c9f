//! Computes the condition CertificateAccepted, which only clusters with `tls.secretName` have. Pure.

use felix_crds::{Finding, Reason};
use kube::ResourceExt;
use time::OffsetDateTime;

use crate::{
    cluster::{
        build::has_extra_certificate,
        certificates::material::{
            grace_period,
            own::{Checked, OwnCertificate, check},
        },
        observed::Observed,
        state::ClusterState,
    },
    k8s::names::REPLACE_CA_DELAY,
    runtime::status::timestamp,
};

/// Whether the brokers are given the certificate that is in the Secret of `tls.secretName` now.
const CERTIFICATE_ACCEPTED: &str = "CertificateAccepted";

pub(super) fn finding(observed: &Observed, state: &ClusterState, now: OffsetDateTime) -> Option<Finding> {
    let secret = observed.cluster.spec.tls.secret_name.as_ref()?;
    let own = state.own_certificate.clone().unwrap_or_default();
    let expires = own.expiry().map(timestamp);
    let (reason, obstacle) = match check(observed, now)? {
        Err(refusal) => (refusal.reason, refusal.message),
        Ok(good) if own.in_use.as_ref() != Some(&good.pair) => waiting(observed, &own, &good),
        Ok(_) => {
            let message = format!(
                "the certificate of Secret {secret} expires at {}. Kubernetes brings a new one to the brokers within two minutes",
                expires.unwrap_or_default()
            );
            return lagging_broker(state)
                .or_else(|| Some(Finding::yes(CERTIFICATE_ACCEPTED, Reason::Accepted, message)));
        }
    };
    let (reason, meanwhile) = match expires {
        Some(expires) if own.expiry().is_some_and(|end| end < now) => (
            Reason::Expired,
            format!(
                "The last good certificate expired at {expires}. Only clients that trust the managed CA can connect, such as those \
                 that use ConfigMap {}",
                observed.names.ca()
            ),
        ),
        Some(expires) => (
            reason,
            format!("The brokers keep the last good certificate, which is valid until {expires}"),
        ),
        None => (
            reason,
            "The brokers present the managed certificate meanwhile".to_owned(),
        ),
    };
    let message = format!("spec.tls.secretName: Secret {secret} {obstacle}. {meanwhile}");
    Some(Finding::no(CERTIFICATE_ACCEPTED, reason, message))
}

/// Why a good certificate has not been copied.
fn waiting(observed: &Observed, own: &OwnCertificate, good: &Checked) -> (Reason, String) {
    match (own.published_at(&good.ca), grace_period(observed)) {
        (None, _) => (
            Reason::Pending,
            "will be used next, unless spec.paused is true".to_owned(),
        ),
        (Some(_), Err(error)) => (
            Reason::InvalidDelay,
            format!("waits for a valid {REPLACE_CA_DELAY}: {error}"),
        ),
        (Some(since), Ok(period)) => {
            let bundle = observed.names.ca();
            let until = timestamp(since.saturating_add(period));
            let message = format!(
                "has a new CA, which is now in ConfigMap {bundle}. Clients have until {until} to load it"
            );
            (Reason::WaitingForClients, message)
        }
    }
}

/// A broker that cannot show the certificate although it is copied.
fn lagging_broker(state: &ClusterState) -> Option<Finding> {
    let mut pods = state.workload.pods.iter();
    let pod = pods.find(|pod| !has_extra_certificate(pod.spec.as_ref()))?;
    let message = format!("pod {} shows the certificate after its restart", pod.name_any());
    Some(Finding::no(CERTIFICATE_ACCEPTED, Reason::Restarting, message))
}

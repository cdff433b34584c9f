//! Corrects Ready and Available while an expired certificate keeps clients out. Pods stay ready then, so nothing else shows it. Pure.

use felix_crds::{ConditionStatus, Finding, Reason};
use time::OffsetDateTime;

use super::{READY, health::AVAILABLE};
use crate::{
    cluster::{
        certificates::material::own::{OwnCertificate, expiry},
        observed::{Observed, secret_text},
        state::ClusterState,
    },
    runtime::status::timestamp,
};

/// A condition that already reports a failure stays as it is.
pub(super) fn correct(
    findings: &mut [Finding],
    observed: &Observed,
    state: &ClusterState,
    now: OffsetDateTime,
) {
    let Some((ready, available)) = managed(observed, now).or_else(|| own(observed, state, now)) else {
        return;
    };
    for finding in findings {
        if finding.kind == READY && finding.status == ConditionStatus::True {
            finding.clone_from(&ready);
        } else if finding.kind == AVAILABLE && finding.reason == Reason::Healthy {
            finding.clone_from(&available);
        }
    }
}

fn managed(observed: &Observed, now: OffsetDateTime) -> Option<(Finding, Finding)> {
    let certificate = secret_text(observed.server_certificate.as_ref(), "tls.crt")?;
    let end = timestamp(expiry(&certificate).filter(|end| *end < now)?);
    let message = format!(
        "the managed certificate expired at {end}; the operator renews it unless spec.paused is true"
    );
    Some((
        Finding::no(READY, Reason::ManagedCertificateExpired, &message),
        Finding::no(AVAILABLE, Reason::Down, message),
    ))
}

fn own(observed: &Observed, state: &ClusterState, now: OffsetDateTime) -> Option<(Finding, Finding)> {
    let secret = observed.cluster.spec.tls.secret_name.as_ref()?;
    let end = state.own_certificate.as_ref().and_then(OwnCertificate::expiry);
    let end = timestamp(end.filter(|end| *end < now)?);
    let message = format!(
        "the certificate of Secret {secret} expired at {end}, so only clients that trust the managed CA can connect; renew it, and \
         see condition CertificateAccepted"
    );
    Some((
        Finding::no(READY, Reason::CertificateExpired, &message),
        Finding::yes(AVAILABLE, Reason::Degraded, message),
    ))
}

//! The user's own certificate (`tls.secretName`): the last good copy, and the steps in which its CA changes. Pure.
//!
//! A certificate of a CA that clients do not know yet waits until that CA has been in their ConfigMap for a grace period. The former
//! CA stays there until the brokers have certainly loaded the new certificate. All of this is stored in the Secret of the server
//! certificate, in one write, so the operator may crash at any point.
//!
//! The managed certificate replaces a copy that has expired, so that no broker is given an expired certificate.

mod check;

use serde::{Deserialize, Serialize};
use time::{Duration, OffsetDateTime};

pub(crate) use self::check::{Checked, check, expiry, has_host};
use super::{KeyPairPem, authority::grace_period, key_pair};
use crate::cluster::{
    build::has_extra_certificate,
    observed::{Observed, secret_text},
    restarts::template::template_of,
};

/// Keys in the Secret of the server certificate. The brokers mount the first two.
pub(crate) const EXTRA_CERTIFICATE: &str = "extra.crt";
pub(crate) const EXTRA_KEY: &str = "extra.key";
const EXTRA_CAS: &str = "extra-cas.json";

/// How long a replaced CA stays trusted. The kubelet needs two minutes to bring the new certificate to a pod.
const OVERLAP: Duration = Duration::hours(1);
/// Maximum number of replaced CAs that stay trusted.
const MAX_FORMER: usize = 4;

/// What the operator stores about the own certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnCertificate {
    /// The last good certificate, until it expires.
    pub(crate) in_use: Option<KeyPairPem>,
    cas: Cas,
}

/// The CAs that clients trust beside the managed ones, as PEM. Times are in seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Cas {
    /// The CA of the certificate in use.
    current: Option<String>,
    /// The CA of a certificate that waits for the clients.
    next: Option<String>,
    /// When `next` was first seen in the clients' ConfigMap.
    published_at: Option<i64>,
    /// Replaced CAs with the time of their replacement, the newest first.
    former: Vec<(String, i64)>,
    /// The CA of a certificate that has expired without a successor, with the time of the expiry. It stays trusted, so that a
    /// renewal need not wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    expired: Option<(String, i64)>,
}

impl Cas {
    /// The CA of the last good certificate, also if that has expired.
    fn last(&self) -> Option<&String> {
        self.current
            .as_ref()
            .or_else(|| self.expired.as_ref().map(|(ca, _)| ca))
    }
}

impl OwnCertificate {
    /// What is stored. `None`: the Secret has nothing about an own certificate.
    pub(crate) fn read(observed: &Observed) -> Option<Self> {
        let secret = observed.server_certificate.as_ref();
        let cas: Cas = serde_json::from_str(&secret_text(secret, EXTRA_CAS)?).ok()?;
        let in_use = if cas.current.is_some() {
            key_pair(secret, EXTRA_CERTIFICATE, EXTRA_KEY)
        } else {
            None
        };
        Some(Self { in_use, cas })
    }

    /// What is to be stored now. `None`: the spec names no Secret, and no broker needs the files any more.
    pub(super) fn advance(observed: &Observed, now: OffsetDateTime) -> Option<Self> {
        let checked = check(observed, now);
        if checked.is_none() && !is_mounted(observed) {
            return None;
        }
        let mut own = Self::read(observed).unwrap_or_default();
        let withdrawn_before = (now - OVERLAP).unix_timestamp();
        own.cas
            .former
            .retain(|(_, replaced_at)| *replaced_at > withdrawn_before);
        own.withdraw_if_expired(now);
        match checked {
            Some(Ok(good)) if own.may_use(&good, observed, now) => own.switch_to(good, now),
            Some(Ok(good)) => own.publish(good.ca, observed, now),
            Some(Err(_)) | None => {
                own.cas.next = None;
                own.cas.published_at = None;
            }
        }
        Some(own)
    }

    /// The copy after a renewal by the same CA, which needs no change of the clients' ConfigMap. `None`: there is no such renewal.
    pub(crate) fn renewed(observed: &Observed, now: OffsetDateTime) -> Option<Self> {
        let mut own = Self::read(observed)?;
        let good = check(observed, now)?.ok()?;
        let is_renewal = own.cas.last() == Some(&good.ca) && own.in_use.as_ref() != Some(&good.pair);
        own.in_use = Some(good.pair);
        own.cas.current = Some(good.ca);
        own.cas.expired = None;
        is_renewal.then_some(own)
    }

    /// When the last good certificate expires, or has expired. `None`: there never was one.
    pub(crate) fn expiry(&self) -> Option<OffsetDateTime> {
        match &self.in_use {
            Some(pair) => expiry(&pair.certificate),
            None => OffsetDateTime::from_unix_timestamp(self.cas.expired.as_ref()?.1).ok(),
        }
    }

    /// When this CA was first seen in the clients' ConfigMap, if its certificate is waiting.
    pub(crate) fn published_at(&self, ca: &str) -> Option<OffsetDateTime> {
        if self.cas.next.as_deref() != Some(ca) {
            return None;
        }
        OffsetDateTime::from_unix_timestamp(self.cas.published_at?).ok()
    }

    /// Whether a certificate waits for the clients to learn of its CA.
    pub(crate) fn is_waiting(&self) -> bool {
        self.cas.next.is_some()
    }

    fn withdraw_if_expired(&mut self, now: OffsetDateTime) {
        if let Some(end) = self.expiry().filter(|end| *end < now)
            && let Some(ca) = self.cas.current.take()
        {
            self.in_use = None;
            self.cas.expired = Some((ca, end.unix_timestamp()));
        }
    }

    fn may_use(&self, good: &Checked, observed: &Observed, now: OffsetDateTime) -> bool {
        let is_known =
            self.cas.last() == Some(&good.ca) || self.cas.former.iter().any(|(ca, _)| *ca == good.ca);
        let waited = self.published_at(&good.ca).zip(grace_period(observed).ok());
        // Waiting protects nobody if the cluster is new, or if its copy was lost.
        is_known
            || waited.is_some_and(|(since, period)| now >= since.saturating_add(period))
            || observed.server_certificate.is_none()
    }

    fn switch_to(&mut self, good: Checked, now: OffsetDateTime) {
        let cas = &mut self.cas;
        cas.expired = None;
        if let Some(replaced) = cas.current.take() {
            cas.former.insert(0, (replaced, now.unix_timestamp()));
        }
        cas.former.retain(|(ca, _)| *ca != good.ca);
        cas.former.truncate(MAX_FORMER);
        cas.current = Some(good.ca);
        cas.next = None;
        cas.published_at = None;
        self.in_use = Some(good.pair);
    }

    /// The grace period begins only when the ConfigMap has the CA, because that write may be refused.
    fn publish(&mut self, ca: String, observed: &Observed, now: OffsetDateTime) {
        let bundle = observed
            .ca_bundle
            .as_ref()
            .and_then(|map| map.data.as_ref()?.get("ca.crt"));
        let since = self.published_at(&ca).unwrap_or(now);
        let is_published = bundle.is_some_and(|bundle| bundle.contains(&ca));
        self.cas.published_at = is_published.then(|| since.unix_timestamp());
        self.cas.next = Some(ca);
    }

    /// The CAs that clients have to trust beside the managed ones, as one text.
    pub(crate) fn cas_pem(&self) -> String {
        let former = self.cas.former.iter().map(|(ca, _)| ca);
        let all = self.cas.last().into_iter().chain(&self.cas.next).chain(former);
        all.map(String::as_str).collect()
    }

    /// The entries for the Secret. While there is no good certificate, `managed` stands in for it, so that the pods can start.
    pub(crate) fn entries(&self, managed: &KeyPairPem) -> [(&'static str, String); 3] {
        let pair = self.in_use.as_ref().unwrap_or(managed);
        [
            (EXTRA_CERTIFICATE, pair.certificate.clone()),
            (EXTRA_KEY, pair.key.clone()),
            (EXTRA_CAS, serde_json::json!(self.cas).to_string()),
        ]
    }
}

/// Whether a pod has the files, or could still be created with them.
fn is_mounted(observed: &Observed) -> bool {
    let workload = &observed.workload;
    let template = workload.stateful_set.as_ref().and_then(template_of);
    let pods = workload.pods.iter().map(|pod| pod.spec.as_ref());
    pods.chain(template.map(|template| template.spec.as_ref()))
        .any(has_extra_certificate)
}

#[cfg(test)]
pub(crate) mod tests;

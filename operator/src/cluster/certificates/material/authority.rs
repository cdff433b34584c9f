//! CA rotation: the CAs of a cluster, and the steps in which a new one replaces the others. Pure.
//!
//! 1. The new CA is published beside the old one, which keeps signing.
//! 2. After the clients' grace period, and once all brokers trust the new CA, it signs the server certificate.
//! 3. When all brokers present that certificate, the old CA leaves the bundle.
//!
//! The step follows from the Secrets alone, and each write of one leaves a valid state. So the operator may crash at any point.

use felix_crds::{DurationError, DurationText};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use time::{Duration, OffsetDateTime};

use super::{
    KeyPairPem,
    certificate::{Parsed, split},
    key_pair,
    own::OwnCertificate,
};
use crate::{
    cluster::observed::{BrokerTrust, Observed, secret_text},
    k8s::names::{REPLACE_CA, REPLACE_CA_DELAY},
};

/// Maximum number of CAs in a bundle. More than a few means that somebody keeps deleting the key.
const MAX_BUNDLE: usize = 16;
/// The clients' grace period for a CA that nobody has requested. People have to notice it, and update their copies of the bundle.
const RENEWAL_DELAY: Duration = Duration::days(60);
/// The default grace period for a requested CA. The kubelet updates a mounted ConfigMap within it.
const REQUESTED_DELAY: Duration = Duration::minutes(2);

/// Keys of the Secrets' data.
const PREVIOUS_CERTIFICATE: &str = "previous.crt";
const PREVIOUS_KEY: &str = "previous.key";
const PUBLISHED_AT: &str = "published-at";
const REPLACING: &str = "replacing";
const REPLACED: &str = "replaced";

/// The state of a replacement, as the Secrets store it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replacement {
    /// The CA that signs until the new one takes over.
    pub(super) previous: Option<KeyPairPem>,
    /// When the new CA was published to clients.
    published_at: Option<OffsetDateTime>,
    request: Option<Request>,
}

/// The latest value of the annotation. It is remembered after the replacement, so that it starts only one.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Request {
    value: String,
    is_served: bool,
}

impl Replacement {
    fn read(observed: &Observed, now: OffsetDateTime) -> Self {
        let ca = observed.ca.as_ref();
        let noted = ca.or(observed.server_certificate.as_ref());
        let request = |key, is_served| secret_text(noted, key).map(|value| Request { value, is_served });
        Self {
            previous: signing_pair(ca, PREVIOUS_CERTIFICATE, PREVIOUS_KEY, now),
            published_at: secret_text(ca, PUBLISHED_AT)
                .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds.parse().ok()?).ok()),
            request: request(REPLACING, false).or_else(|| request(REPLACED, true)),
        }
    }

    /// The entry for both Secrets: the loss of one must not look like a new request.
    pub(crate) fn request_entry(&self) -> Option<(&'static str, String)> {
        let request = self.request.as_ref()?;
        let key = if request.is_served { REPLACED } else { REPLACING };
        Some((key, request.value.clone()))
    }

    /// All entries for the CA's Secret.
    pub(crate) fn entries(&self) -> Vec<(&'static str, String)> {
        let mut entries = Vec::from_iter(self.request_entry());
        if let Some(previous) = self.previous.clone() {
            entries.extend([
                (PREVIOUS_CERTIFICATE, previous.certificate),
                (PREVIOUS_KEY, previous.key),
            ]);
        }
        entries.extend(
            self.published_at
                .map(|time| (PUBLISHED_AT, time.unix_timestamp().to_string())),
        );
        entries
    }

    fn is_requested(&self) -> bool {
        self.request.as_ref().is_some_and(|request| !request.is_served)
    }
}

/// The current step of a replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// There is one CA, and nothing to do.
    Settled,
    /// There is no CA, it is due for renewal, or another one is requested.
    Making,
    /// The new CA is not in the ConfigMap and the server's Secret yet.
    Publishing,
    /// The clients' grace period is running.
    WaitingForClients { until: OffsetDateTime },
    /// The annotation with that period is not a duration.
    InvalidDelay(DurationError),
    /// Brokers have to trust the new CA before any of them presents a certificate from it.
    Trusting,
    /// Brokers have to present the certificate from the new CA.
    Switching,
    /// Brokers have to stop trusting the old CA. Only a requested replacement waits for that.
    Withdrawing,
}

/// The CAs that the Secrets hold. The ConfigMap is never a source, because more people may write it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Authority {
    /// The newest CA, if its key is there.
    pub(super) ca: Option<KeyPairPem>,
    /// All trusted CAs, the newest first.
    pub(super) bundle: Vec<String>,
    pub(super) replacement: Replacement,
}

impl Authority {
    pub(crate) fn read(observed: &Observed, now: OffsetDateTime) -> Self {
        let secret = observed.ca.as_ref();
        let mut authority = Self {
            ca: signing_pair(secret, "tls.crt", "tls.key", now),
            bundle: Vec::new(),
            replacement: Replacement::read(observed, now),
        };
        authority.trust(secret_text(secret, "tls.crt"), now);
        authority.trust(secret_text(secret, "ca.crt"), now);
        // The server's Secret is a source only after the CA's Secret was lost. Otherwise a withdrawn CA would come back from
        // there.
        if !authority.bundle.iter().any(|ca| has_signed_server(ca, observed)) {
            authority.trust(secret_text(observed.server_certificate.as_ref(), "ca.crt"), now);
        }
        authority
    }

    fn trust(&mut self, pem: Option<String>, now: OffsetDateTime) {
        for certificate in split(&pem.unwrap_or_default()) {
            let is_valid = || Parsed::from_pem(&certificate).is_some_and(|parsed| parsed.is_valid_ca(now));
            if !self.bundle.contains(&certificate) && self.bundle.len() < MAX_BUNDLE && is_valid() {
                self.bundle.push(certificate);
            }
        }
    }

    /// The certificate of the newest CA.
    pub(crate) fn newest(&self) -> Option<&str> {
        self.ca.as_ref().map(|ca| ca.certificate.as_str())
    }

    /// Whether the CA before the newest can still sign.
    pub(crate) fn has_previous_key(&self) -> bool {
        self.replacement.previous.is_some()
    }

    pub(crate) fn step(&self, observed: &Observed, now: OffsetDateTime) -> Step {
        let is_young = |ca: &&str| Parsed::from_pem(ca).is_some_and(|parsed| !parsed.is_due(now));
        let Some(ca) = self.newest().filter(is_young) else {
            return Step::Making;
        };
        if self.new_request(observed).is_some() {
            return Step::Making;
        }
        match (self.bundle.len(), self.replacement.is_requested()) {
            (1, true) => return Step::Withdrawing,
            (1, false) => return Step::Settled,
            _ if has_signed_server(ca, observed) => return Step::Switching,
            _ => {}
        }
        let Some(published_at) = self.replacement.published_at else {
            return Step::Publishing;
        };
        match self
            .delay(observed)
            .map(|delay| published_at.saturating_add(delay))
        {
            Ok(until) if now < until => Step::WaitingForClients { until },
            Ok(_) => Step::Trusting,
            Err(error) => Step::InvalidDelay(error),
        }
    }

    fn new_request(&self, observed: &Observed) -> Option<Request> {
        let value = requested(observed)?;
        let known = self.replacement.request.as_ref();
        known.is_none_or(|known| known.value != *value).then(|| Request {
            value: value.clone(),
            is_served: false,
        })
    }

    fn delay(&self, observed: &Observed) -> Result<Duration, DurationError> {
        if !self.replacement.is_requested() {
            return Ok(RENEWAL_DELAY);
        }
        grace_period(observed)
    }

    /// Whether this broker has done its part of the step.
    pub(crate) fn is_followed_by(&self, step: &Step, broker: &BrokerTrust) -> bool {
        let newest = self.newest().and_then(Parsed::from_pem);
        let newest = newest.map(|ca| ca.fingerprint()).unwrap_or_default();
        let BrokerTrust::Answered {
            shows_newest,
            has_peers,
            peer_cas,
        } = broker
        else {
            return false;
        };
        match (step, peer_cas) {
            (Step::Switching, _) => *shows_newest,
            (Step::Withdrawing, Some(cas)) => *cas == [newest],
            (_, Some(cas)) => cas.contains(&newest),
            (_, None) => !has_peers,
        }
    }

    /// Takes the next step if the current one is complete. If `ca` is `None` afterwards, a new CA has to be generated.
    pub(super) fn advance(mut self, observed: &Observed, now: OffsetDateTime) -> (Self, Signer) {
        let step = self.step(observed, now);
        let all_follow = observed
            .broker_trust
            .as_ref()
            .is_some_and(|brokers| brokers.values().all(|broker| self.is_followed_by(&step, broker)));
        match step {
            Step::Making => self.retire(observed),
            Step::Publishing if self.is_published(observed) => self.replacement.published_at = Some(now),
            Step::Trusting if all_follow => return (self, Signer::NewestAtOnce),
            Step::Switching | Step::Withdrawing | Step::Settled => {
                self.replacement.previous = None;
                self.replacement.published_at = None;
                if step == Step::Switching && all_follow {
                    self.bundle.truncate(1);
                } else if step == Step::Withdrawing
                    && all_follow
                    && self.is_published(observed)
                    && let Some(request) = &mut self.replacement.request
                {
                    request.is_served = true;
                }
            }
            Step::Publishing | Step::WaitingForClients { .. } | Step::InvalidDelay(_) | Step::Trusting => {}
        }
        (self, Signer::AsBefore)
    }

    /// Retires the newest CA. The one that clients and brokers rely on at present keeps signing.
    fn retire(&mut self, observed: &Observed) {
        let new = self.new_request(observed);
        let former = self.replacement.request.take();
        let request = new.or(former);
        let newest = self.ca.take();
        let has_taken_over = |ca: &KeyPairPem| has_signed_server(&ca.certificate, observed);
        let previous = match self.replacement.previous.take() {
            Some(previous) if !newest.as_ref().is_some_and(has_taken_over) => Some(previous),
            _ => newest,
        };
        self.replacement = Replacement {
            previous,
            published_at: None,
            request,
        };
    }

    /// Whether clients and brokers are given this bundle.
    fn is_published(&self, observed: &Observed) -> bool {
        let for_clients = observed.ca_bundle.as_ref();
        let for_clients = for_clients.and_then(|map| map.data.as_ref()?.get("ca.crt").cloned());
        let for_brokers = secret_text(observed.server_certificate.as_ref(), "ca.crt");
        let own = OwnCertificate::read(observed).unwrap_or_default();
        let bundle = self.bundle.concat();
        for_clients == Some(bundle.clone() + &own.cas_pem()) && for_brokers == Some(bundle)
    }
}

/// Which CA signs the server certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signer {
    /// A valid certificate stays. A new one comes from the previous CA while there is one.
    AsBefore,
    /// The newest CA signs a new certificate now.
    NewestAtOnce,
}

/// The value of the annotation that asks for a new CA.
pub(crate) fn requested(observed: &Observed) -> Option<&String> {
    let annotations = observed.cluster.annotations();
    annotations.get(REPLACE_CA).filter(|value| !value.is_empty())
}

/// The time that clients get to learn of a CA that the user has asked for.
pub(crate) fn grace_period(observed: &Observed) -> Result<Duration, DurationError> {
    let Some(text) = observed.cluster.annotations().get(REPLACE_CA_DELAY) else {
        return Ok(REQUESTED_DELAY);
    };
    let delay = DurationText::new(text).duration()?;
    Ok(delay.try_into().unwrap_or(Duration::MAX))
}

fn signing_pair(
    secret: Option<&Secret>,
    certificate: &str,
    key: &str,
    now: OffsetDateTime,
) -> Option<KeyPairPem> {
    key_pair(secret, certificate, key).filter(|pair| {
        Parsed::from_pem(&pair.certificate)
            .is_some_and(|parsed| parsed.is_valid_ca(now) && parsed.has_key(&pair.key))
    })
}

fn has_signed_server(ca: &str, observed: &Observed) -> bool {
    let server = secret_text(observed.server_certificate.as_ref(), "tls.crt");
    server
        .and_then(|pem| Parsed::from_pem(&pem))
        .is_some_and(|server| server.is_signed_by(ca))
}

//! The authentication document together with the retired and fetched keys that the broker remembers. The catalogue stores this.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    Authentication, Issuer, Kubernetes, Verifier,
    key::{Key, MAX_KEYS},
    token::{MAX_LIFETIME, Signer},
};

/// Seconds for which a Kubernetes key stays trusted after it was removed from the document, because several API servers rotate their keys
/// one after the other.
const GRACE: u64 = 10 * 60;
/// Seconds for which a former issuer name stays trusted, with the keys that are still published. No token lives longer, and Kubernetes
/// does not replace tokens when the name changes.
const FORMER_NAME: u64 = MAX_LIFETIME;

/// All that a broker needs to check tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Trust {
    spec: Authentication,
    /// Keys of Kubernetes that the document no longer names, or names for another issuer. Newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    retired: Vec<RetiredKey>,
    /// An entry for each identity provider, by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    providers: BTreeMap<String, ProviderKeys>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct RetiredKey {
    issuer: String,
    key: Value,
    until: u64,
}

/// The last good keys of an identity provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ProviderKeys {
    /// The claim `iss` of its tokens.
    pub issuer: String,
    /// JSON Web Keys; none until the provider has responded.
    pub keys: Vec<Value>,
    /// When they were fetched. Without keys, when the provider was added.
    pub since: u64,
}

impl Trust {
    /// The document as it was put.
    pub const fn spec(&self) -> &Authentication {
        &self.spec
    }

    /// The keys of each identity provider, by its name.
    pub const fn providers(&self) -> &BTreeMap<String, ProviderKeys> {
        &self.providers
    }

    /// Takes a document that was checked. The same document again changes nothing.
    pub fn set_spec(&mut self, spec: Authentication, now: u64) {
        if spec == self.spec {
            return;
        }
        self.retired = spec
            .kubernetes
            .as_ref()
            .map(|next| self.retired_by(next, now))
            .unwrap_or_default();
        let mut former = std::mem::take(&mut self.providers);
        for issuer in &spec.issuers {
            let kept = former
                .remove(&issuer.name)
                .filter(|keys| issuer.is_at(&keys.issuer));
            let keys = kept.unwrap_or_else(|| ProviderKeys {
                issuer: issuer.url.clone(),
                keys: Vec::new(),
                since: now,
            });
            self.providers.insert(issuer.name.clone(), keys);
        }
        self.spec = spec;
    }

    fn retired_by(&self, next: &Kubernetes, now: u64) -> Vec<RetiredKey> {
        let present = self.spec.kubernetes.iter().flat_map(|present| {
            present.keys.iter().map(|key| RetiredKey {
                issuer: present.issuer.clone(),
                key: key.clone(),
                until: now + FORMER_NAME,
            })
        });
        present
            .chain(self.retired_at(now).cloned())
            .filter(|old| old.issuer != next.issuer || !next.keys.contains(&old.key))
            .map(|mut old| {
                if !next.keys.contains(&old.key) {
                    old.until = old.until.min(now + GRACE);
                }
                old
            })
            .take(MAX_KEYS)
            .collect()
    }

    fn retired_at(&self, now: u64) -> impl Iterator<Item = &RetiredKey> {
        self.retired.iter().filter(move |key| now < key.until)
    }

    /// Takes fetched keys, unless the provider was changed or removed meanwhile. Returns whether anything changed.
    pub fn set_keys(&mut self, asked: &Issuer, keys: ProviderKeys) -> bool {
        let is_new = self.spec.issuers.contains(asked) && self.providers.get(&asked.name) != Some(&keys);
        if is_new {
            self.providers.insert(asked.name.clone(), keys);
        }
        is_new
    }

    /// When the verifier of `now` has to be rebuilt, because a retired key expires.
    pub fn next_change(&self, now: u64) -> Option<u64> {
        self.retired_at(now).map(|key| key.until).min()
    }

    /// The issuers and keys that are trusted at the time `now`.
    pub fn verifier(&self, now: u64) -> Verifier {
        let mut signers = Vec::new();
        if let Some(kubernetes) = &self.spec.kubernetes {
            let mut by_issuer = BTreeMap::from([(&kubernetes.issuer, Vec::from_iter(&kubernetes.keys))]);
            for retired in self.retired_at(now) {
                by_issuer.entry(&retired.issuer).or_default().push(&retired.key);
            }
            signers.extend(by_issuer.into_iter().map(|(issuer, keys)| Signer {
                issuer: issuer.clone(),
                audience: kubernetes.audience.clone(),
                keys: keys.into_iter().filter_map(Key::read).collect(),
                provider: None,
            }));
        }
        for provider in &self.spec.issuers {
            signers.extend(self.providers.get(&provider.name).map(|fetched| Signer {
                issuer: fetched.issuer.clone(),
                audience: provider.audience.clone(),
                keys: fetched.keys.iter().filter_map(Key::read).collect(),
                provider: Some(provider.clone()),
            }));
        }
        Verifier {
            signers,
            users: self.spec.users.clone(),
        }
    }
}

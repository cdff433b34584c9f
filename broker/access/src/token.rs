//! Validates a JSON Web Token in two steps: its signature and claims once, and its lifetime as often as needed.

use std::iter;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Header, TokenData};
use serde_json::Value;

use crate::{
    Credential, Identity, Issuer, TokenRefusal, User,
    key::{self, Key},
    printable,
};

/// By how many seconds the clocks of issuer and broker may differ.
const SKEW: u64 = 60;
/// Maximum seconds until a token expires. It is bounded because tokens cannot be revoked.
pub(crate) const MAX_LIFETIME: u64 = 24 * 60 * 60;
/// Maximum number of keys that are tried for a token without a key id, because anybody can cause this work.
const MAX_TRIES: usize = 4;

/// The issuers, keys and users that are trusted at one time. Equal verifiers give the same result for every token. The default trusts nobody.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verifier {
    pub(crate) signers: Vec<Signer>,
    pub(crate) users: Vec<User>,
}

/// An issuer with its keys.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Signer {
    pub(crate) issuer: String,
    pub(crate) audience: String,
    pub(crate) keys: Vec<Key>,
    /// `None` for Kubernetes.
    pub(crate) provider: Option<Issuer>,
}

/// The result of the checks that do not depend on the time.
#[derive(Clone, Debug)]
pub struct Checked(Result<Signed, TokenRefusal>);

/// A token whose signature is good, or a right password.
#[derive(Clone, Debug)]
struct Signed {
    identity: Identity,
    /// The pod to which Kubernetes has bound the token.
    pod: Option<Box<str>>,
    /// `None` for a password.
    lifetime: Result<Option<Lifetime>, TokenRefusal>,
}

#[derive(Clone, Copy, Debug)]
struct Lifetime {
    not_before: u64,
    expiry: u64,
}

/// The parts of a token, before its signature is verified.
struct Unverified<'a> {
    header: Header,
    claims: Value,
    message: &'a str,
    signature: Vec<u8>,
}

impl Verifier {
    /// Checks all of a token but the time. An empty token is a missing one.
    pub fn check(&self, token: &[u8]) -> Checked {
        Checked(self.verify(token.trim_ascii()))
    }

    /// Checks a token or a password. A password stays valid while its user has the hash that it was checked against.
    pub fn check_credential(&self, credential: &Credential) -> Checked {
        let user = match credential {
            Credential::Token(token) => return self.check(token),
            Credential::Password(user) => user.as_deref().filter(|user| self.users.contains(user)),
        };
        let identity =
            user.and_then(|user| Identity::user(felix_password::ISSUER, &user.name, Some(iter::empty())));
        let signed = identity.map(|identity| Signed {
            identity,
            pod: None,
            lifetime: Ok(None),
        });
        Checked(signed.ok_or(TokenRefusal::Password))
    }

    fn verify(&self, token: &[u8]) -> Result<Signed, TokenRefusal> {
        if token.is_empty() {
            let audience = self.signers.first().map(|signer| signer.audience.clone());
            return Err(TokenRefusal::Missing { audience });
        }
        let token = Unverified::read(token).ok_or(TokenRefusal::Malformed)?;
        if !key::is_allowed(token.header.alg) {
            return Err(TokenRefusal::Algorithm);
        }
        let signer = self.signer_of(&token.claims)?;
        signer.check_signature(&token)?;
        Ok(Signed {
            identity: signer.identity(&token.claims)?,
            pod: token.claims["kubernetes.io"]["pod"]["name"]
                .as_str()
                .map(|name| printable(name).into()),
            lifetime: signer.lifetime(&token.claims).map(Some),
        })
    }

    fn signer_of(&self, claims: &Value) -> Result<&Signer, TokenRefusal> {
        let issuer = claims["iss"].as_str().ok_or_else(|| bad_claim("iss", "a text"))?;
        let named = self.signers.iter().filter(|signer| signer.is_called(issuer));
        // One provider may be listed with several audiences.
        named
            .min_by_key(|signer| !signer.is_audience_of(claims))
            .ok_or_else(|| {
                let is_of_a_pod = claims["sub"]
                    .as_str()
                    .and_then(Identity::service_account)
                    .is_some();
                let knows_kubernetes = self.signers.iter().any(|signer| signer.provider.is_none());
                if self.signers.is_empty() || (is_of_a_pod && !knows_kubernetes) {
                    TokenRefusal::NoKeys
                } else {
                    TokenRefusal::Issuer(printable(issuer))
                }
            })
    }
}

/// Whether this has the form of a token. SASL PLAIN carries tokens and passwords in one field.
pub fn is_token(secret: &[u8]) -> bool {
    Unverified::read(secret.trim_ascii()).is_some()
}

impl<'a> Unverified<'a> {
    fn read(token: &'a [u8]) -> Option<Self> {
        let (message, signature) = str::from_utf8(token).ok()?.rsplit_once('.')?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        // The claims say whose keys to check the signature with, so they have to be read first.
        let TokenData { header, claims } = jsonwebtoken::dangerous::insecure_decode(token).ok()?;
        // `crit` lists extensions that a reader has to understand, and we know none.
        header.crit.is_none().then_some(Self {
            header,
            claims,
            message,
            signature,
        })
    }
}

impl Signer {
    fn is_called(&self, issuer: &str) -> bool {
        // Whether a provider's name ends in a slash is only known when it has responded.
        self.issuer == issuer
            || (self.keys.is_empty()
                && self
                    .provider
                    .as_ref()
                    .is_some_and(|provider| provider.is_at(issuer)))
    }

    fn is_audience_of(&self, claims: &Value) -> bool {
        texts(&claims["aud"]).any(|audience| audience == self.audience)
    }

    fn check_signature(&self, token: &Unverified<'_>) -> Result<(), TokenRefusal> {
        if self.keys.is_empty() {
            return Err(TokenRefusal::NoKeys);
        }
        let Header { alg, kid, .. } = &token.header;
        let is_known = kid.is_some() && self.keys.iter().any(|key| key.id == *kid);
        let may_be_meant = |key: &&Key| {
            if is_known {
                key.id == *kid
            } else {
                key.id.is_none() || kid.is_none()
            }
        };
        let fitting: Vec<_> = self
            .keys
            .iter()
            .filter(may_be_meant)
            .filter(|key| key.fits(*alg))
            .take(MAX_TRIES)
            .collect();
        if fitting
            .iter()
            .any(|key| key.has_signed(*alg, token.message.as_bytes(), &token.signature))
        {
            Ok(())
        } else if !is_known {
            let provider = self.provider.as_ref().map(|provider| provider.name.clone());
            Err(TokenRefusal::UnknownKey { provider })
        } else if fitting.is_empty() {
            Err(TokenRefusal::Algorithm)
        } else {
            Err(TokenRefusal::Signature)
        }
    }

    fn identity(&self, claims: &Value) -> Result<Identity, TokenRefusal> {
        let Some(provider) = &self.provider else {
            let account = claims["sub"].as_str().and_then(Identity::service_account);
            return account.ok_or_else(|| bad_claim("sub", "system:serviceaccount:NAMESPACE:NAME"));
        };
        let user_claim = provider.user_claim.as_deref().unwrap_or("sub");
        // At many providers anybody can enter another person's address.
        if user_claim == "email"
            && claims
                .get("email_verified")
                .is_some_and(|verified| verified != true && verified != "true")
        {
            return Err(bad_claim("email_verified", "true"));
        }
        let groups_claim = provider.groups_claim.as_deref().unwrap_or("groups");
        let groups = claim(claims, groups_claim);
        // OpenID Connect lets a provider name a source in place of a claim. Entra ID does so for more than 200 groups.
        let is_elsewhere = groups.is_null() && claims["_claim_names"].get(groups_claim).is_some();
        let groups = (!is_elsewhere).then(|| texts(groups));
        let user = claim(claims, user_claim)
            .as_str()
            .and_then(|name| Identity::user(&provider.name, name, groups));
        user.ok_or_else(|| bad_claim(user_claim, "the name of the user"))
    }

    /// When the token is good for this broker, if ever.
    fn lifetime(&self, claims: &Value) -> Result<Lifetime, TokenRefusal> {
        if !self.is_audience_of(claims) {
            return Err(TokenRefusal::Audience(self.audience.clone()));
        }
        let time = |name: &str| {
            // Times may have fractions. The conversion saturates.
            let seconds = claims[name].as_f64().map(|seconds| seconds as u64);
            seconds.ok_or_else(|| bad_claim(name, "a number of seconds since 1970"))
        };
        Ok(Lifetime {
            not_before: claims.get("nbf").map_or(Ok(0), |_| time("nbf"))?,
            expiry: time("exp")?,
        })
    }
}

impl Checked {
    /// The identity that the token proves at the time `now`.
    ///
    /// # Errors
    /// Why the token is refused at that time.
    pub fn at(&self, now: u64) -> Result<&Identity, TokenRefusal> {
        let signed = self.0.as_ref().map_err(Clone::clone)?;
        let Some(Lifetime { not_before, expiry }) = signed.lifetime.clone()? else {
            return Ok(&signed.identity);
        };
        if now.saturating_sub(expiry) >= SKEW {
            Err(TokenRefusal::Expired(now - expiry))
        } else if expiry.saturating_sub(now) > MAX_LIFETIME + SKEW {
            Err(TokenRefusal::TooLong)
        } else if not_before.saturating_sub(now) > SKEW {
            Err(TokenRefusal::TooEarly(not_before - now))
        } else {
            Ok(&signed.identity)
        }
    }

    /// When it expires, in seconds since 1970. This is known if the signature is good.
    pub fn expiry(&self) -> Option<u64> {
        Some(self.0.as_ref().ok()?.lifetime.as_ref().ok()?.as_ref()?.expiry)
    }

    /// Whose token it is, for logs and lists. This is known if the signature is good, even if the token is refused.
    pub fn owner(&self) -> Option<String> {
        self.0
            .as_ref()
            .ok()
            .map(|signed| printable(&signed.identity.to_string()))
    }

    /// The name of the pod that the token was issued to, for logs and lists. This is known if the signature is good.
    pub fn pod(&self) -> Option<&str> {
        self.0.as_ref().ok()?.pod.as_deref()
    }
}

/// The claim of this name, or else the nested one that its dots lead to, such as Keycloak's `realm_access.roles`.
fn claim<'a>(claims: &'a Value, name: &str) -> &'a Value {
    claims
        .get(name)
        .unwrap_or_else(|| name.split('.').fold(claims, |outer, part| &outer[part]))
}

/// The texts of a claim that is a text or a list.
fn texts(claim: &Value) -> impl Iterator<Item = &str> {
    claim
        .as_array()
        .into_iter()
        .flatten()
        .chain([claim])
        .filter_map(Value::as_str)
}

fn bad_claim(name: &str, form: &'static str) -> TokenRefusal {
    TokenRefusal::Claim {
        name: name.to_owned(),
        form,
    }
}

#[cfg(test)]
mod tests;

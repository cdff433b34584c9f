//! A key that signs tokens, for tests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::{
    digest,
    signature::{Ed25519KeyPair, KeyPair as _},
};
use serde_json::{Value, json};

/// An Ed25519 key that follows from its ID, so it is no secret.
#[derive(Clone, Copy, Debug)]
pub struct TestKey<'a>(pub &'a str);

impl TestKey<'_> {
    /// The public half, as a JSON Web Key without `alg`.
    pub fn jwk(self) -> Value {
        json!({"kty": "OKP", "crv": "Ed25519", "kid": self.0, "x": base64url(self.public_bytes())})
    }

    /// The public half, as it is.
    pub fn public_bytes(self) -> Vec<u8> {
        self.pair().public_key().as_ref().to_vec()
    }

    /// A token with these claims.
    pub fn sign(self, claims: &Value) -> String {
        self.sign_with(&json!({"alg": "EdDSA", "kid": self.0}), claims)
    }

    /// A token with any header.
    pub fn sign_with(self, header: &Value, claims: &Value) -> String {
        let message = unsigned(header, claims);
        format!("{message}.{}", base64url(self.pair().sign(message.as_bytes())))
    }

    fn pair(self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(digest::digest(&digest::SHA256, self.0.as_bytes()).as_ref())
            .unwrap()
    }
}

/// The first two parts of a token.
pub fn unsigned(header: &Value, claims: &Value) -> String {
    format!(
        "{}.{}",
        base64url(header.to_string()),
        base64url(claims.to_string())
    )
}

/// Bytes as tokens write them.
pub fn base64url(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

//! Turns the `Hello` of a client into its credential, and back for a broker that forwards the client.

use std::net::IpAddr;

use bytes::Bytes;
use felix_access::{Credential, Mode};
use felix_wire::{AuthMethod, ErrorCode, Hello};

use crate::{auth::sessions::Sessions, base::request_error::RequestError};

/// `address` is `None` for a client that a peer forwards. That peer has checked the password, and sends its stored hash.
pub(super) async fn credential_of(
    sessions: &Sessions,
    hello: &Hello,
    address: Option<IpAddr>,
) -> Result<Credential, RequestError> {
    match hello.auth {
        AuthMethod::Token => return Ok(Credential::Token(hello.token[..].into())),
        AuthMethod::None | AuthMethod::Unlisted(_) => return Ok(Credential::Token(Box::default())),
        AuthMethod::Password => {}
    }
    let mut parts = hello.token.splitn(2, |byte| *byte == b':');
    let (name, secret) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let policy = sessions.policies.current();
    let Some(address) = address else {
        let mut users = policy.users().iter();
        let user = users.find(|user| user.name.as_bytes() == name && user.password_hash.as_bytes() == secret);
        return Ok(Credential::Password(user.cloned().map(Box::new)));
    };
    if policy.mode() != Mode::None && !policy.catalogue.is_finalized() {
        let message = "Felix's clients can log in with a password only once the brokers' upgrade is finalized; finish it, or use a token";
        return Err(RequestError::new(ErrorCode::UpgradeInProgress, message));
    }
    drop(policy);
    Ok(Box::pin(sessions.check_password(address, name, secret)).await)
}

/// What a forwarding broker tells the leader.
pub(super) fn forwarded(credential: &Credential) -> (AuthMethod, Bytes) {
    match credential {
        Credential::Token(token) if token.is_empty() => (AuthMethod::None, Bytes::new()),
        Credential::Token(token) => (AuthMethod::Token, Bytes::copy_from_slice(token)),
        Credential::Password(None) => (AuthMethod::Password, Bytes::new()),
        Credential::Password(Some(user)) => {
            let proof = format!("{}:{}", user.name, user.password_hash);
            (AuthMethod::Password, proof.into())
        }
    }
}

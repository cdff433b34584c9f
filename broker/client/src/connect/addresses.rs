//! The addresses that a user has configured: their syntax, and the attempt to connect through whichever of them is up.

use std::net::SocketAddr;

use bytes::Bytes;
use felix_wire::ErrorKind;

use super::{DialTarget, Dialed, Dialer, race};
use crate::error::ConnectError;

/// Maximum number of a client's addresses. A cluster has at most nine brokers.
pub(crate) const MAX_ADDRESSES: usize = 16;

/// Splits a text at its commas, and returns each distinct address with its host. There is at least one.
pub(crate) fn parse_addresses(text: &str) -> Result<Vec<(&str, &str)>, ConnectError> {
    let mut addresses = Vec::new();
    for address in text.split(',').map(str::trim) {
        let host = host_of(address).ok_or_else(|| ConnectError::Address {
            // An empty address is easier to find in the whole text.
            address: if address.is_empty() { text } else { address }.to_owned(),
        })?;
        if !addresses.contains(&(address, host)) {
            addresses.push((address, host));
        }
        if addresses.len() > MAX_ADDRESSES {
            return Err(ConnectError::Setting {
                name: "address",
                reason: format!("has more than {MAX_ADDRESSES} addresses; two or three are enough"),
            });
        }
    }
    Ok(addresses)
}

/// The host of `host:port` or `[v6]:port`; `None` if the text is neither.
fn host_of(address: &str) -> Option<&str> {
    let (host, port) = address.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let host = match bracketed {
        Some(v6) => v6,
        None if host.contains(':') => return None,
        None => host,
    };
    (port != 0 && !host.is_empty()).then_some(host)
}

/// Tries the dialers in their order, and returns the first connection. All may run at a time, so silent ones delay it only by
/// their head starts.
pub(crate) async fn dial_any(
    dialers: &[Dialer],
    preferred: impl Fn(SocketAddr) -> bool,
    token: Option<&Bytes>,
) -> Result<Dialed, ConnectError> {
    let mut attempts = Vec::new();
    for (index, dialer) in dialers.iter().enumerate() {
        let tls = match &dialer.target {
            DialTarget::Network(authorities) => authorities.tls()?,
            DialTarget::Host(host) => return Box::pin(dialer.dial_host(&**host)).await,
        };
        let preferred = &preferred;
        attempts.push(async move {
            let dialed = dialer.dial(tls, preferred, token).await;
            dialed.map_err(|error| (index, error))
        });
    }
    race(attempts, MAX_ADDRESSES).await.map_err(|mut errors| {
        errors.sort_by_key(|(index, _)| *index);
        let with_address = |(index, error): (usize, _)| (dialers[index].address.clone(), error);
        combine(errors.into_iter().map(with_address).collect())
    })
}

/// The error for an attempt that has failed at all addresses. A broker's final refusal stands for its whole cluster.
fn combine(mut errors: Vec<(String, ConnectError)>) -> ConnectError {
    let is_decisive = |(_, error): &(String, ConnectError)| {
        let is_refusal = matches!(error, ConnectError::Refused { .. });
        errors.len() == 1 || is_refusal && error.kind() == ErrorKind::DoNotRetry
    };
    match errors.iter().position(is_decisive) {
        Some(index) => errors.swap_remove(index).1,
        None => ConnectError::AllAddresses { errors },
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::ErrorCode;

    use super::*;

    #[test]
    fn addresses_are_host_and_port() {
        assert_eq!(
            parse_addresses("demo.ns.svc:5000, 127.0.0.1:1,[::1]:5000 ,127.0.0.1:1").unwrap(),
            [
                ("demo.ns.svc:5000", "demo.ns.svc"),
                ("127.0.0.1:1", "127.0.0.1"),
                ("[::1]:5000", "::1")
            ]
        );
        for bad in [
            "",
            "demo",
            "demo:",
            ":5000",
            "demo:0",
            "demo:70000",
            "::1:5000",
            "[]:1",
            "a:1,",
        ] {
            let error = parse_addresses(bad).unwrap_err();
            assert!(
                matches!(&error, ConnectError::Address { address } if address == bad),
                "{error}"
            );
        }
        assert!(
            parse_addresses("a:1,b")
                .unwrap_err()
                .to_string()
                .contains("\"b\"")
        );
        let many = Vec::from_iter((0..=MAX_ADDRESSES).map(|host| format!("b{host}:1")));
        assert!(parse_addresses(&many[1..].join(",")).is_ok());
        assert!(parse_addresses(&many.join(",")).is_err());
    }

    #[test]
    fn an_attempt_is_final_if_it_is_so_at_all_addresses_or_a_broker_says_so() {
        let address = String::new;
        let reason = String::new;
        let lost = ConnectError::Lost {
            address: address(),
            reason: reason(),
        };
        let untrusted = ConnectError::Tls {
            address: address(),
            reason: reason(),
        };
        let refused = ConnectError::Refused {
            code: ErrorCode::Unauthenticated,
            message: reason(),
        };
        let both = |one: &ConnectError, other: &ConnectError| {
            combine(vec![("a:1".into(), one.clone()), ("b:2".into(), other.clone())])
        };
        let mixed = both(&untrusted, &lost);
        assert_eq!(mixed.kind(), ErrorKind::Retry);
        let text = mixed.to_string();
        assert!(
            text.contains("a:1: the TLS") && text.contains("b:2: the connection"),
            "{text}"
        );
        assert_eq!(both(&untrusted, &untrusted).kind(), ErrorKind::DoNotRetry);
        assert!(matches!(both(&lost, &refused), ConnectError::Refused { .. }));
        assert!(matches!(
            combine(vec![(address(), lost)]),
            ConnectError::Lost { .. }
        ));
    }
}

//! What a proxy has to read and write: it logs in for its clients, and replaces the brokers' addresses in responses.
//!
//! A *head* is the beginning of a request or response, after its length. The proxy passes the rest on without holding it.

use bytes::Bytes;

use crate::{ApiKey, DecodeError, Reader, RequestHeader, Writer, messages::metadata};

/// Whether the broker responds to the request with this header. `body` is the rest of the request's head.
pub fn gets_response(header: &RequestHeader, body: &mut Reader) -> Result<bool, DecodeError> {
    if header.api() != Some(ApiKey::Produce) {
        return Ok(true);
    }
    if header.version >= 3 {
        body.nullable_string("transactional_id")?;
    }
    Ok(body.i16("acks")? != 0)
}

/// The head of the response to a request of this API and version, with the host and port that `replace` returns for each broker's host.
/// The head must have all brokers. They precede the topics.
pub fn replace_addresses<E: From<DecodeError>>(
    api: ApiKey,
    version: i16,
    head: Bytes,
    mut replace: impl FnMut(&str) -> Result<(String, u16), E>,
) -> Result<Bytes, E> {
    if api != ApiKey::Metadata && api != ApiKey::FindCoordinator {
        return Ok(head);
    }
    let mut from = Reader::new(head);
    let mut to = Writer::default();
    let mut broker = |from: &mut Reader, to: &mut Writer| -> Result<(), E> {
        to.i32(from.i32("node_id")?);
        let mut host = from.string("host")?;
        let mut port = from.i32("port")?;
        // A refusal of FindCoordinator has no host.
        if !host.is_empty() {
            let replaced = replace(&host)?;
            host = replaced.0;
            port = replaced.1.into();
        }
        to.string(&host);
        to.i32(port);
        Ok(())
    };
    to.i32(from.i32("correlation_id")?);
    if api == ApiKey::Metadata {
        if version >= metadata::FIRST_FLEXIBLE_VERSION {
            from.begin_flexible();
            to.begin_flexible();
        }
        from.skip_tagged_fields()?;
        to.no_tagged_fields();
        if version >= 3 {
            to.i32(from.i32("throttle_time_ms")?);
        }
        let brokers = usize::try_from(from.count("brokers")?).map_err(|_| DecodeError::Null("brokers"))?;
        to.length(brokers);
        for _ in 0..brokers {
            broker(&mut from, &mut to)?;
            if version >= 1 {
                to.nullable_string(from.nullable_string("rack")?.as_deref());
            }
            from.skip_tagged_fields()?;
            to.no_tagged_fields();
        }
    } else {
        if version >= 1 {
            to.i32(from.i32("throttle_time_ms")?);
        }
        to.i16(from.i16("error_code")?);
        if version >= 1 {
            to.nullable_string(from.nullable_string("error_message")?.as_deref());
        }
        broker(&mut from, &mut to)?;
    }
    let mut chunks = to.into_chunks();
    chunks.push(from.into_rest());
    Ok(chunks.concat().into())
}

/// A whole ApiVersions request, which every broker answers.
pub fn api_versions_request() -> Vec<u8> {
    request(ApiKey::ApiVersions, 0, |_| {})
}

/// A whole SaslHandshake request and a whole SaslAuthenticate request, which begin or renew a session with this token.
pub fn login_requests(token: &str) -> Vec<u8> {
    let message = format!("n,,\x01auth=Bearer {token}\x01\x01").into();
    let handshake = request(ApiKey::SaslHandshake, 1, |body| body.string("OAUTHBEARER"));
    let authenticate = request(ApiKey::SaslAuthenticate, 1, |body| body.bytes(&message));
    [handshake, authenticate].concat()
}

/// Reads the response to the second of the [`login_requests`]: the session's lifetime in milliseconds, which is 0 if it does not expire,
/// or why the token is refused.
pub fn login_outcome(head: Bytes) -> Result<Result<i64, String>, DecodeError> {
    let mut response = Reader::new(head);
    response.i32("correlation_id")?;
    let error = response.i16("error_code")?;
    let message = response.nullable_string("error_message")?;
    if error != 0 {
        return Ok(Err(message.unwrap_or_default()));
    }
    response.bytes("auth_bytes")?;
    response.i64("session_lifetime_ms").map(Ok)
}

fn request(api: ApiKey, version: i16, body: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let correlation_id = 0;
    let mut request = Writer::default();
    request.i16(api.code());
    request.i16(version);
    request.i32(correlation_id);
    request.string("port-forward");
    body(&mut request);
    let mut framed = Writer::default();
    framed.bytes(&request.into_chunks().concat().into());
    framed.into_chunks().concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Encode, ErrorCode, Refusal, encode_response,
        messages::{
            find_coordinator::FindCoordinatorResponse,
            metadata::{Broker, MetadataResponse},
        },
    };

    fn head(response: &impl Encode, version: i16) -> Bytes {
        Bytes::from(encode_response(7, version, response).concat()).slice(4..)
    }

    fn replaced(api: ApiKey, version: i16, head: Bytes) -> Result<Bytes, DecodeError> {
        replace_addresses(api, version, head, |host| Ok((format!("local-{host}"), 1)))
    }

    #[test]
    fn metadata_of_each_version_changes_only_in_its_addresses() {
        let metadata = |prefix: &str, port| {
            let broker = |node_id, rack| Broker {
                node_id,
                host: format!("{prefix}b{node_id}"),
                port,
                rack,
            };
            MetadataResponse {
                brokers: vec![broker(1, None), broker(2, Some("zone".to_owned()))],
                cluster_id: "demo".to_owned(),
                controller_id: 1,
                topics: Vec::new(),
            }
        };
        for version in ApiKey::Metadata.versions() {
            let given = head(&metadata("", 9092), version);
            let expected = head(&metadata("local-", 1), version);
            assert_eq!(replaced(ApiKey::Metadata, version, given.clone()), Ok(expected));
            assert!(replaced(ApiKey::Metadata, version, given.slice(..20)).is_err());
        }
    }

    #[test]
    fn a_coordinator_of_each_version_is_replaced_and_a_refusal_stays() {
        let found = |host: &str, port| FindCoordinatorResponse::Found {
            node_id: 3,
            host: host.to_owned(),
            port,
        };
        let refused =
            FindCoordinatorResponse::Refused(Refusal::new(ErrorCode::CoordinatorNotAvailable, "down"));
        for version in ApiKey::FindCoordinator.versions() {
            for (given, expected) in [
                (found("b", 9092), found("local-b", 1)),
                (refused.clone(), refused.clone()),
            ] {
                let replaced = replaced(ApiKey::FindCoordinator, version, head(&given, version));
                assert_eq!(replaced, Ok(head(&expected, version)));
            }
        }
    }
}

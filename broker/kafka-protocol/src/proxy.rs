//! What a proxy has to read and write: it logs in for its clients, and replaces the brokers' addresses and versions in responses.
//!
//! A *head* is the beginning of a request or response, after its length. The proxy passes the rest on without holding it.

use bytes::Bytes;

use crate::{
    ApiKey, DecodeError, Reader, RequestHeader, Writer, messages::find_coordinator::FIRST_BATCHED_VERSION,
};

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
/// The head must have all brokers. In Metadata they precede the topics, and in FindCoordinator they are the whole response.
pub fn replace_addresses<E: From<DecodeError>>(
    api: ApiKey,
    version: i16,
    head: Bytes,
    mut replace: impl FnMut(&str) -> Result<(String, u16), E>,
) -> Result<Bytes, E> {
    if api != ApiKey::Metadata && api != ApiKey::FindCoordinator {
        return Ok(head);
    }
    let mut copy = Copier::new(api, version, head)?;
    copy.tagged_fields()?;
    if api == ApiKey::Metadata {
        if version >= 3 {
            copy.i32("throttle_time_ms")?;
        }
        for _ in 0..copy.count("brokers")? {
            copy.broker(&mut replace)?;
            if version >= 1 {
                copy.string("rack")?;
            }
            copy.tagged_fields()?;
        }
    } else if version >= FIRST_BATCHED_VERSION {
        copy.i32("throttle_time_ms")?;
        for _ in 0..copy.count("coordinators")? {
            copy.string("key")?;
            copy.broker(&mut replace)?;
            copy.error_code()?;
            copy.string("error_message")?;
            copy.tagged_fields()?;
        }
    } else {
        if version >= 1 {
            copy.i32("throttle_time_ms")?;
        }
        copy.error_code()?;
        if version >= 1 {
            copy.string("error_message")?;
        }
        copy.broker(&mut replace)?;
    }
    Ok(copy.finish())
}

/// The head of a response to ApiVersions, without what only a newer broker knows. The proxy could not find the addresses in that.
pub fn limit_versions(version: i16, head: Bytes) -> Result<Bytes, DecodeError> {
    let mut copy = Copier::new(ApiKey::ApiVersions, version, head.clone())?;
    // The refusal of an older broker has version 0.
    if copy.error_code()? != 0 {
        return Ok(head);
    }
    let offered = copy.from.structs("api_keys", |from| {
        Ok((
            from.i16("api_key")?,
            from.i16("min_version")?,
            from.i16("max_version")?,
        ))
    })?;
    let known = offered.into_iter().filter_map(|(key, min, max)| {
        let newest = *ApiKey::from_code(key)?.versions().end();
        Some((key, min, max.min(newest)))
    });
    copy.to.structs(Vec::from_iter(known), |to, (key, min, max)| {
        to.i16(key);
        to.i16(min);
        to.i16(max);
    });
    Ok(copy.finish())
}

/// Copies the head of a response field by field.
struct Copier {
    from: Reader,
    to: Writer,
}

impl Copier {
    /// Copies the correlation id.
    fn new(api: ApiKey, version: i16, head: Bytes) -> Result<Self, DecodeError> {
        let mut copy = Self {
            from: Reader::new(head),
            to: Writer::default(),
        };
        if api.is_flexible(version) {
            copy.from.begin_flexible();
            copy.to.begin_flexible();
        }
        copy.i32("correlation_id")?;
        Ok(copy)
    }

    fn i32(&mut self, field: &'static str) -> Result<(), DecodeError> {
        self.to.i32(self.from.i32(field)?);
        Ok(())
    }

    fn error_code(&mut self) -> Result<i16, DecodeError> {
        let code = self.from.i16("error_code")?;
        self.to.i16(code);
        Ok(code)
    }

    fn string(&mut self, field: &'static str) -> Result<(), DecodeError> {
        self.to
            .nullable_string(self.from.nullable_string(field)?.as_deref());
        Ok(())
    }

    fn count(&mut self, field: &'static str) -> Result<usize, DecodeError> {
        let count = usize::try_from(self.from.count(field)?).map_err(|_| DecodeError::Null(field))?;
        self.to.length(count);
        Ok(count)
    }

    /// Drops them.
    fn tagged_fields(&mut self) -> Result<(), DecodeError> {
        self.to.no_tagged_fields();
        self.from.skip_tagged_fields()
    }

    fn broker<E: From<DecodeError>>(
        &mut self,
        replace: impl FnOnce(&str) -> Result<(String, u16), E>,
    ) -> Result<(), E> {
        self.i32("node_id")?;
        let mut host = self.from.string("host")?;
        let mut port = self.from.i32("port")?;
        // A refusal of FindCoordinator has no host.
        if !host.is_empty() {
            let replaced = replace(&host)?;
            host = replaced.0;
            port = replaced.1.into();
        }
        self.to.string(&host);
        self.to.i32(port);
        Ok(())
    }

    /// Copies the rest.
    fn finish(self) -> Bytes {
        let mut chunks = self.to.into_chunks();
        chunks.push(self.from.into_rest());
        chunks.concat().into()
    }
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

    fn head(api: ApiKey, response: &impl Encode, version: i16) -> Bytes {
        Bytes::from(encode_response(api.code(), 7, version, response).concat()).slice(4..)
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
            let given = head(ApiKey::Metadata, &metadata("", 9092), version);
            let expected = head(ApiKey::Metadata, &metadata("local-", 1), version);
            assert_eq!(replaced(ApiKey::Metadata, version, given.clone()), Ok(expected));
            assert!(replaced(ApiKey::Metadata, version, given.slice(..20)).is_err());
        }
    }

    /// A response to ApiVersions with an error, and with the key, the lowest and the highest version of each API.
    struct Offered<'a>(ErrorCode, &'a [[i16; 3]]);

    impl Encode for Offered<'_> {
        fn encode(&self, out: &mut Writer, _: i16) {
            out.error(self.0);
            out.structs(self.1, |out, api| api.iter().for_each(|number| out.i16(*number)));
            out.no_throttle();
        }
    }

    #[test]
    fn clients_see_only_the_versions_that_both_proxy_and_broker_know() {
        let newest = *ApiKey::Metadata.versions().end();
        let offered = Offered(ErrorCode::None, &[[0, 3, 5], [3, 0, 99], [999, 0, 1]]);
        let limited = Offered(ErrorCode::None, &[[0, 3, 5], [3, 0, newest]]);
        let refusal = head(
            ApiKey::ApiVersions,
            &Offered(ErrorCode::UnsupportedVersion, &[[18, 0, 3]]),
            0,
        );
        for version in ApiKey::ApiVersions.versions() {
            let expected = head(ApiKey::ApiVersions, &limited, version);
            assert_eq!(
                limit_versions(version, head(ApiKey::ApiVersions, &offered, version)),
                Ok(expected)
            );
            assert_eq!(limit_versions(version, refusal.clone()).as_ref(), Ok(&refusal));
        }
    }

    #[test]
    fn a_coordinator_of_each_version_is_replaced_and_a_refusal_stays() {
        let response = |coordinator| FindCoordinatorResponse {
            keys: vec!["one".to_owned(), "other".to_owned()],
            coordinator,
        };
        let found = |host: &str, port| {
            response(Ok(Broker {
                node_id: 3,
                host: host.to_owned(),
                port,
                rack: None,
            }))
        };
        let refused = response(Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, "down")));
        for version in ApiKey::FindCoordinator.versions() {
            for (given, expected) in [
                (found("b", 9092), found("local-b", 1)),
                (refused.clone(), refused.clone()),
            ] {
                let replaced = replaced(
                    ApiKey::FindCoordinator,
                    version,
                    head(ApiKey::FindCoordinator, &given, version),
                );
                assert_eq!(replaced, Ok(head(ApiKey::FindCoordinator, &expected, version)));
            }
        }
    }
}

//! The responses to requests that the broker does not advertise. Clients that do not negotiate send them anyway.
//!
//! Kafka's protocol has no general error response, so `UNSUPPORTED_VERSION` has to be written in the layout of each API.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{
    DecodeError, ErrorCode, Reader, RequestHeader, Writer, header::finish_response, messages::by_topic,
};

const MESSAGE: &str = "Felix does not serve this request";

/// A part of a response.
#[derive(Clone, Copy)]
enum Field {
    Throttle,
    Error,
    Message,
    /// An array without elements.
    Empty,
    /// A string without characters.
    Text,
    /// Numbers that take this many bytes, and are -1.
    Unknown(u8),
    /// Fields that repeat parts of the request.
    Echo(fn(&mut Reader, &mut Writer) -> Result<(), DecodeError>),
}

/// The first flexible version of an API, and the fields of its response in this version.
fn layout(api_key: i16, version: i16) -> Option<(i16, &'static [Field])> {
    use Field::{Echo, Empty, Error, Message, Text, Throttle, Unknown};
    Some(match (api_key, version) {
        // Fetch by topic id
        (1, 13..=18) => (12, &[Throttle, Error, Unknown(4), Empty]),
        // EndTxn of version 2 of the transaction protocol
        (26, 5) => (3, &[Throttle, Error, Unknown(10)]),
        // CreateDelegationToken
        (38, 0..=2) => (2, &[Error, Text, Text, Unknown(24), Text, Empty, Throttle]),
        (38, 3) => (
            2,
            &[Error, Text, Text, Text, Text, Unknown(24), Text, Empty, Throttle],
        ),
        // RenewDelegationToken, ExpireDelegationToken
        (39 | 40, 0..=2) => (2, &[Error, Unknown(8), Throttle]),
        // DescribeDelegationToken
        (41, 0..=3) => (2, &[Error, Empty, Throttle]),
        // ElectLeaders
        (43, 0) => (2, &[Throttle, Echo(elections)]),
        (43, 1..=2) => (2, &[Throttle, Error, Echo(typed_elections)]),
        // DescribeClientQuotas, AlterClientQuotas
        (48, 0..=1) => (1, &[Throttle, Error, Message, Empty]),
        (49, 0..=1) => (1, &[Throttle, Echo(quotas)]),
        // DescribeUserScramCredentials, UpdateFeatures
        (50, 0) | (57, 0..=1) => (0, &[Throttle, Error, Message, Empty]),
        // AlterUserScramCredentials
        (51, 0) => (0, &[Throttle, Echo(scram_users)]),
        // DescribeQuorum
        (55, 0..=1) => (0, &[Error, Empty]),
        (55, 2) => (0, &[Error, Message, Empty, Empty]),
        // UpdateFeatures, UnregisterBroker
        (57, 2) | (64, 0) => (0, &[Throttle, Error, Message]),
        // DescribeCluster
        (60, 0) => (
            0,
            &[Throttle, Error, Message, Text, Unknown(4), Empty, Unknown(4)],
        ),
        (60, 1..=2) => (
            0,
            &[
                Throttle,
                Error,
                Message,
                Unknown(1),
                Text,
                Unknown(4),
                Empty,
                Unknown(4),
            ],
        ),
        // ListConfigResources
        (74, 0..=1) => (0, &[Throttle, Error, Empty]),
        // DeleteShareGroupOffsets
        (92, 0) => (0, &[Throttle, Error, Message, Empty]),
        _ => return None,
    })
}

/// The whole response to a request that is not advertised in its version. `None` if the layout of that response is not known.
/// `body` is where [`RequestHeader::decode`] has left it.
pub fn refuse(header: &RequestHeader, body: &mut Reader) -> Result<Option<Vec<Bytes>>, DecodeError> {
    let Some((first_flexible, fields)) = layout(header.api_key, header.version) else {
        return Ok(None);
    };
    let mut out = Writer::default();
    if header.version >= first_flexible {
        body.begin_flexible();
        out.begin_flexible();
    }
    // They end the two headers.
    body.skip_tagged_fields()?;
    out.no_tagged_fields();
    for field in fields {
        match *field {
            Field::Throttle => out.no_throttle(),
            Field::Error => out.error(ErrorCode::UnsupportedVersion),
            Field::Message => out.string(MESSAGE),
            Field::Empty => out.empty_array(),
            Field::Text => out.string(""),
            Field::Unknown(bytes) => (0..bytes).for_each(|_| out.i8(-1)),
            Field::Echo(echo) => echo(body, &mut out)?,
        }
    }
    Ok(Some(finish_response(header.correlation_id, out)))
}

fn error_with_message(out: &mut Writer) {
    out.error(ErrorCode::UnsupportedVersion);
    out.string(MESSAGE);
}

fn elections(body: &mut Reader, out: &mut Writer) -> Result<(), DecodeError> {
    let topics = by_topic::decode_numbers(body)?.unwrap_or_default();
    by_topic::encode(out, &topics, |out, ()| error_with_message(out));
    Ok(())
}

fn typed_elections(body: &mut Reader, out: &mut Writer) -> Result<(), DecodeError> {
    body.i8("election_type")?;
    elections(body, out)
}

fn quotas(body: &mut Reader, out: &mut Writer) -> Result<(), DecodeError> {
    let entities = body.structs("entries", |body| {
        let entity = body.structs("entity", |body| {
            Ok((body.string("entity_type")?, body.nullable_string("entity_name")?))
        })?;
        body.structs("ops", |body| {
            body.string("key")?;
            body.i64("value")?;
            body.bool("remove")
        })?;
        Ok(entity)
    })?;
    out.structs(entities, |out, entity| {
        error_with_message(out);
        out.structs(entity, |out, (kind, name)| {
            out.string(&kind);
            out.nullable_string(name.as_deref());
        });
    });
    Ok(())
}

fn scram_users(body: &mut Reader, out: &mut Writer) -> Result<(), DecodeError> {
    let mut users = BTreeSet::new();
    body.structs("deletions", |body| {
        users.insert(body.string("name")?);
        body.i8("mechanism")
    })?;
    body.structs("upsertions", |body| {
        users.insert(body.string("name")?);
        body.i8("mechanism")?;
        body.i32("iterations")?;
        body.bytes("salt")?;
        body.bytes("salted_password").map(drop)
    })?;
    out.structs(users, |out, user| {
        out.string(&user);
        error_with_message(out);
    });
    Ok(())
}

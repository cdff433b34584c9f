//! What the broker says about the stream that is measured: its class, its codec, and whether subscribers may slow its publishers down.

use anyhow::Context;
use felix_client::{Client, ErrorCode, MetadataError, Publisher, SlowPolicy, StreamClass, SubscribeError};

use crate::Class;
use crate::engine::payload::Content;

/// Asks the broker for the class of a stream. A class that this version does not know is measured as durable.
pub async fn class_of(client: &Client, stream: &str) -> anyhow::Result<Class> {
    match client.metadata(stream).await {
        Ok(metadata) if metadata.class == StreamClass::Memory => Ok(Class::Memory),
        Ok(metadata) if metadata.class == StreamClass::Quorum => Ok(Class::Quorum),
        Ok(_) => Ok(Class::Durable),
        Err(
            error @ MetadataError::Refused {
                code: ErrorCode::UnknownStream,
                ..
            },
        ) => Err(error).context(format!(
            "the broker has no stream {stream:?}: create it, or name another one with --stream"
        )),
        Err(error) => Err(error).context(format!("asking for the class of stream {stream:?}")),
    }
}

/// What the values of this publisher hold. A stream with a codec gets events, and a warning that says so.
pub fn content_for(publisher: &Publisher, warnings: &mut Vec<String>) -> Content {
    let Some(compression) = publisher.compression() else {
        return Content::Random;
    };
    warnings.push(format!(
        "the stream has the codec {}, so the records are JSON events, and rates count their uncompressed bytes",
        compression.name()
    ));
    Content::Events
}

/// The policy that subscribers get if they want this one: `None`, with a warning, if the stream does not allow it.
pub async fn allowed_policy(
    client: &Client,
    stream: &str,
    wanted: Option<SlowPolicy>,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Option<SlowPolicy>> {
    let Some(policy) = wanted else {
        return Ok(None);
    };
    match client.subscribe(stream).policy(policy).open().await {
        Ok(_) => Ok(wanted),
        Err(SubscribeError::Refused {
            code: ErrorCode::PolicyNotAllowed,
            ..
        }) => {
            warnings.push(format!(
                "stream {stream:?} does not let subscribers slow the publisher down (allowBlock): if one of them cannot keep up, \
                 records are dropped and the row fails"
            ));
            Ok(None)
        }
        Err(error) => Err(error).with_context(|| format!("subscribing to stream {stream:?}")),
    }
}

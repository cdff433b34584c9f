//! What precedes the body of a request and of a response.

use bytes::Bytes;

use crate::{ApiKey, DecodeError, Encode, Reader, Writer};

/// The header of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    /// The API's key, which may be unknown.
    pub api_key: i16,
    /// The version of the body, and of the response.
    pub version: i16,
    /// The response repeats it.
    pub correlation_id: i32,
    /// What the client calls itself; empty for null.
    pub client_id: String,
}

impl RequestHeader {
    /// Reads the header, and leaves `request` at the body, in the encoding of the request's version.
    pub fn decode(request: &mut Reader) -> Result<Self, DecodeError> {
        let header = Self {
            api_key: request.i16("request_api_key")?,
            version: request.i16("request_api_version")?,
            correlation_id: request.i32("correlation_id")?,
            client_id: request.nullable_string("client_id")?.unwrap_or_default(),
        };
        if header.api().is_some_and(|api| api.is_flexible(header.version)) {
            request.begin_flexible();
            request.skip_tagged_fields()?;
        }
        Ok(header)
    }

    /// The API, if it is advertised in this version.
    pub fn api(&self) -> Option<ApiKey> {
        ApiKey::from_code(self.api_key).filter(|api| api.versions().contains(&self.version))
    }
}

/// A whole response, with its length and header, as chunks to be sent in order.
pub fn encode_response(
    api_key: i16,
    correlation_id: i32,
    version: i16,
    body: &(impl Encode + ?Sized),
) -> Vec<Bytes> {
    let mut out = Writer::default();
    if ApiKey::from_code(api_key).is_some_and(|api| api.is_flexible(version)) {
        out.begin_flexible();
    }
    // A client has to read this header before it knows the broker's versions.
    if api_key != ApiKey::ApiVersions.code() {
        out.no_tagged_fields();
    }
    body.encode(&mut out, version);
    finish_response(correlation_id, out)
}

/// Ends the body in `out`, and puts the length and the correlation id before it.
pub(crate) fn finish_response(correlation_id: i32, mut out: Writer) -> Vec<Bytes> {
    out.no_tagged_fields();
    let mut chunks = out.into_chunks();
    let length = size_of::<i32>() + chunks.iter().map(Bytes::len).sum::<usize>();
    let length = i32::try_from(length).unwrap_or(i32::MAX);
    chunks.insert(
        0,
        [length.to_be_bytes(), correlation_id.to_be_bytes()]
            .concat()
            .into(),
    );
    chunks
}

//! ApiVersions.

use crate::{ApiKey, Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The client's software. Its fields are empty before version 3.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApiVersionsRequest {
    software_name: String,
    software_version: String,
}

impl ApiVersionsRequest {
    /// Whether the client stops producing and committing for good when the id of a topic changes. franz-go does since 1.22.
    pub fn refuses_changed_ids(&self) -> bool {
        let numbers = self.software_version.strip_prefix("v1.");
        let minor = numbers.and_then(|numbers| numbers.split('.').next()?.parse::<u32>().ok());
        self.software_name == "kgo" && minor.is_some_and(|minor| minor >= 22)
    }

    /// Whether Kafka 4 lets the client abort and go on after a transaction's timeout. Others expect to be fenced: aiokafka and
    /// kafka-python would report commits that lack records.
    pub fn resumes_after_timeout(&self) -> bool {
        ["apache-kafka-java", "confluent-kafka-rust", "kgo"].contains(&self.software_name.as_str())
    }

    /// False for clients that do not tell which they are.
    pub const fn names_software(&self) -> bool {
        !self.software_name.is_empty()
    }
}

impl Decode for ApiVersionsRequest {
    /// Never fails, because probes send this request without a body.
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if version < 3 {
            return Ok(Self::default());
        }
        Ok(Self {
            software_name: body.string("client_software_name").unwrap_or_default(),
            software_version: body.string("client_software_version").unwrap_or_default(),
        })
    }
}

/// Lists [`ApiKey::ALL`]. A request of an unknown version is answered in version 0, with `UnsupportedVersion`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApiVersionsResponse {
    /// Whether the request's version is known.
    pub error: ErrorCode,
}

impl Encode for ApiVersionsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.error(self.error);
        // As in Kafka, an error lists only this API. The client then asks again, and so names its software.
        let apis: &[ApiKey] = if self.error == ErrorCode::None {
            ApiKey::ALL
        } else {
            &[ApiKey::ApiVersions]
        };
        out.structs(apis, |out, api| {
            out.i16(api.code());
            out.i16(*api.versions().start());
            out.i16(*api.versions().end());
        });
        if version >= 1 {
            out.no_throttle();
        }
    }
}

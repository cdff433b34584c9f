//! ApiVersions.

use crate::{ApiKey, Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The client's software. Its fields are empty before version 3.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApiVersionsRequest {
    software_name: String,
    software_version: String,
}

/// A client library, as far as the broker has to treat it differently.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Software {
    /// It has not told which it is. Java's client tells that only after its login.
    #[default]
    Unnamed,
    /// Kafka's own client, or Confluent's port of it to Rust.
    Java,
    /// franz-go.
    FranzGo {
        /// It stops producing and committing for good when the id of a topic changes, as it does since 1.22.
        refuses_changed_ids: bool,
    },
    /// librdkafka, or a binding to it.
    Librdkafka,
    /// Any other one.
    Other,
}

impl Software {
    /// See [`Self::FranzGo`].
    pub const fn refuses_changed_ids(self) -> bool {
        matches!(
            self,
            Self::FranzGo {
                refuses_changed_ids: true
            }
        )
    }

    /// Whether Kafka 4 lets the client abort and go on after a transaction's timeout. Others expect to be fenced: aiokafka and
    /// kafka-python would report commits that lack records.
    pub const fn resumes_after_timeout(self) -> bool {
        matches!(self, Self::Java | Self::FranzGo { .. })
    }

    /// Whether it harms the client to retry a transactional batch that it has sent in this version of Produce.
    ///
    /// librdkafka never sends a retry that an abort has overtaken, and the abort waits for it. kafkajs chooses the partitions of records
    /// without keys anew at each retry. It can be recognized only by its version of Produce.
    pub const fn has_unsafe_retries(self, produce_version: i16) -> bool {
        matches!(
            (self, produce_version),
            (Self::Librdkafka, _) | (Self::Unnamed, 7)
        )
    }
}

impl ApiVersionsRequest {
    /// The client library that has sent this.
    pub fn software(&self) -> Software {
        let (name, version) = (self.software_name.as_str(), self.software_version.as_str());
        match name {
            "" => Software::Unnamed,
            "apache-kafka-java" | "confluent-kafka-rust" => Software::Java,
            "kgo" => {
                let numbers = version.strip_prefix("v1.");
                let minor = numbers.and_then(|numbers| numbers.split('.').next()?.parse::<u32>().ok());
                Software::FranzGo {
                    refuses_changed_ids: minor.is_some_and(|minor| minor >= 22),
                }
            }
            // librdkafka asks its bindings to keep its own version in theirs.
            _ if name.starts_with("confluent-kafka-")
                || name.contains("rdkafka")
                || version.contains("rdkafka") =>
            {
                Software::Librdkafka
            }
            _ => Software::Other,
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_librdkafka_and_kafkajs_are_spared_retries() {
        for (name, version, produce_version, is_spared) in [
            ("librdkafka", "2.0.2", 7, true),
            ("confluent-kafka-go", "2.6.0", 10, true),
            ("waterdrop", "v2.8.0-librdkafka-v2.5.3", 10, true),
            ("", "", 7, true),
            ("", "", 9, false),
            ("confluent-kafka-rust", "0.1.0", 11, false),
            ("sarama", "1.46.0", 7, false),
        ] {
            let request = ApiVersionsRequest {
                software_name: name.to_owned(),
                software_version: version.to_owned(),
            };
            assert_eq!(
                request.software().has_unsafe_retries(produce_version),
                is_spared,
                "{name}"
            );
        }
    }
}

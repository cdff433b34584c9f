//! AlterConfigs, which replaces all settings of a resource, and IncrementalAlterConfigs, which changes some.

use crate::{
    Decode, DecodeError, Encode, Reader, Refusal, Writer,
    topic_settings::{Changes, Operation},
};

/// Something whose configuration is to change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlteredResource {
    /// Such as [`TOPIC`](super::describe_configs::TOPIC).
    pub kind: i8,
    /// The topic's name, or the broker's node id.
    pub name: String,
    /// What happens to its settings.
    pub changes: Changes,
}

/// Settings that it does not name get their default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterConfigsRequest {
    /// The resources.
    pub resources: Vec<AlteredResource>,
    /// Whether the request is only checked.
    pub validate_only: bool,
}

impl AlterConfigsRequest {
    fn decode_with(
        body: &mut Reader,
        operation: fn(&mut Reader) -> Result<Operation, DecodeError>,
    ) -> Result<Self, DecodeError> {
        let resources = body.structs("resources", |body| {
            Ok(AlteredResource {
                kind: body.i8("resource_type")?,
                name: body.string("resource_name")?,
                changes: body.structs("configs", |body| Ok((body.string("name")?, operation(body)?)))?,
            })
        })?;
        Ok(Self {
            resources,
            validate_only: body.bool("validate_only")?,
        })
    }
}

impl Decode for AlterConfigsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Self::decode_with(body, |body| {
            body.nullable_string("value").map(Operation::from_value)
        })
    }
}

/// Settings that it does not name stay as they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncrementalAlterConfigsRequest(pub AlterConfigsRequest);

impl Decode for IncrementalAlterConfigsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        let operation = |body: &mut Reader| {
            let code = body.i8("config_operation")?;
            Ok(match (code, body.nullable_string("value")?) {
                (0, Some(value)) => Operation::Set(value),
                (1, _) => Operation::Delete,
                (2, Some(items)) => Operation::Append(items),
                (3, Some(items)) => Operation::Subtract(items),
                _ => Operation::Invalid,
            })
        };
        AlterConfigsRequest::decode_with(body, operation).map(Self)
    }
}

/// The type and name of each resource, with its outcome. Both requests have this response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterConfigsResponse(pub Vec<(i8, String, Result<(), Refusal>)>);

impl Encode for AlterConfigsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.no_throttle();
        out.structs(&self.0, |out, (kind, name, outcome)| {
            out.outcome_with_message(outcome);
            out.i8(*kind);
            out.string(name);
        });
    }
}

//! Share groups (KIP-932). For each share consumer, the leader of a shard hosts a member of Felix's shared group of the same name.

mod acknowledge;
mod acquire;
mod creation;
mod describe;
mod fetch;
mod heartbeat;
mod registry;
mod reset;
mod session;
mod settings;
mod settlements;

use felix_kafka_protocol::{ErrorCode, Refusal, share::MAX_MEMBER_ID_BYTES};
use felix_wire::SubscriptionName;

pub(super) use acknowledge::acknowledge;
pub(super) use describe::{describe_groups, describe_offsets, list_groups};
pub(super) use fetch::fetch;
pub(super) use heartbeat::heartbeat;
pub(super) use registry::{OwnSession, Sessions};
pub(super) use reset::alter_offsets;
pub(super) use settings::{alter_settings, describe_settings};

fn group_name(group_id: &str) -> Result<SubscriptionName, Refusal> {
    SubscriptionName::new(group_id).map_err(|error| {
        let message = format!("the group.id of a share group is the name of a group of Felix: {error}");
        Refusal::new(ErrorCode::InvalidGroupId, message)
    })
}

fn check_member_id(member_id: &str) -> Result<(), Refusal> {
    if !(1..=MAX_MEMBER_ID_BYTES).contains(&member_id.len()) {
        let message = format!("member_id must have 1 to {MAX_MEMBER_ID_BYTES} bytes");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

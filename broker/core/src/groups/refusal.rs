//! Why an operation on a group is refused.

use felix_wire::{ErrorCode, GroupKind, Offset};

use super::{MAX_GROUPS, MAX_MEMBERS};

/// Why an operation on a group is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupRefusal {
    /// The group does not exist with this generation.
    #[error("the group was deleted; open a new member to create it again")]
    Unknown,
    /// The stream has the maximum number of groups.
    #[error("the stream has reached its limit of {MAX_GROUPS} groups; delete one with `felix groups`")]
    TooManyGroups,
    /// The group has the maximum number of members, or the shard that of cursors.
    #[error(
        "the group has reached its limit of {MAX_MEMBERS} members, or the shard its limit of subscriptions; use fewer members, with \
         more tasks in each"
    )]
    TooManyMembers,
    /// The group is of this other kind.
    #[error(
        "the group is of the kind `{}`; open all its members in the same way, use another name, or delete the group",
        .0.as_str()
    )]
    KindMismatch(GroupKind),
    /// The member is no longer in the group through this QUIC stream.
    #[error("the member's session has expired, or it has joined on another stream; join again")]
    SessionExpired,
    /// A settlement names this offset, which was never dispatched.
    #[error("offset {0} was never delivered to this group; settle only the jobs that the member has got")]
    NotDelivered(Offset),
    /// A reply names this offset, which is no request.
    #[error("the record at offset {0} is not a request; ack it instead of replying")]
    NotARequest(Offset),
    /// Only a shared group postpones. An ordered one redrives too.
    #[error("a group of the kind `{}` cannot take records back for later; use a shared group", .0.as_str())]
    NotShared(GroupKind),
    /// A reset needs a group without members.
    #[error("the group has members; stop them before the reset")]
    HasMembers,
}

impl GroupRefusal {
    /// The error code for the client.
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::Unknown => ErrorCode::UnknownGroup,
            Self::TooManyGroups => ErrorCode::TooManyGroups,
            Self::TooManyMembers | Self::HasMembers => ErrorCode::TooManyMembers,
            Self::KindMismatch(_) | Self::NotShared(_) => ErrorCode::GroupKindMismatch,
            Self::SessionExpired => ErrorCode::SessionExpired,
            Self::NotDelivered(_) => ErrorCode::NotDelivered,
            Self::NotARequest(_) => ErrorCode::NotARequest,
        }
    }
}

//! Frames: a kind, a length and a body. The head is read first, so that a receiver can refuse, skip, or take a memory
//! permit before it reads the body.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::{
    batch_error::BatchError,
    channel::{ChannelId, Evicted, OpenChannel, ResetChannel},
    condition::Version,
    deliver_at::Retention,
    error::ErrorCode,
    failed_jobs::{Failure, JobChanged, Reject},
    filter::FilterError,
    get::{Get, GetResponse},
    group::{Assignment, GroupJoined, JoinGroup},
    group_settings::{ConfigureGroup, GroupSettings},
    growth::{AwaitedParent, GrownMetadata},
    jobs::{FetchIsolated, GroupStatus, Jobs, MemberCredit, Settle},
    key_order::{BeginJob, JobTerms, MemberOptions, StuckKey},
    name::NameError,
    named::{Commit, SubscribeNamed, SubscribedNamed},
    pacing::{RateLimit, Reserve, Skipped},
    publish::{Acks, OpenPublish, PublishOpened, Throttled},
    request::{OpenRequest, Reply, Shed},
    route::{Brokers, Leaders, Routes},
    session::{ErrorFrame, GoAway, Hello, Metadata, MetadataRequest, Welcome},
    snapshot::Snapshot,
    subscribe::{Credit, Deliver, Gap, Subscribe, Subscribed},
    token::RenewToken,
    waiting::Waiting,
};

/// Length of a frame's head in bytes: the kind as `u16` and the body's length as `u32`, little-endian.
pub const FRAME_HEAD_LEN: usize = 6;

/// Makes [`FrameKind`] and its numbers from one table.
macro_rules! frame_kinds {
    ($($(#[doc = $doc:literal])+ $name:ident = $number:literal,)+) => {
        /// The kinds of frames. A kind with the top bit set is optional: a receiver that does not know it skips it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum FrameKind {
            $($(#[doc = $doc])+ $name,)+
            /// A kind that this version does not know and may skip. The number has its top bit set.
            Optional(u16),
        }

        impl FrameKind {
            /// The kind of a number.
            pub const fn from_wire(number: u16) -> Result<Self, DecodeError> {
                match number {
                    $($number => Ok(Self::$name),)+
                    OPTIONAL.. => Ok(Self::Optional(number)),
                    kind => Err(DecodeError::UnknownFrame { kind }),
                }
            }

            /// The kind's number.
            pub const fn to_wire(self) -> u16 {
                match self {
                    $(Self::$name => $number,)+
                    Self::Optional(number) => number | OPTIONAL,
                }
            }
        }
    };
}

/// The bit of a kind's number that makes it optional.
const OPTIONAL: u16 = 1 << 15;

frame_kinds! {
    /// [`Hello`], client to broker.
    Hello = 0x01,
    /// [`Welcome`], broker to client.
    Welcome = 0x02,
    /// [`MetadataRequest`], client to broker.
    MetadataRequest = 0x03,
    /// [`Metadata`], broker to client.
    Metadata = 0x04,
    /// [`RenewToken`], client to broker.
    RenewToken = 0x05,
    /// The response to a [`RenewToken`], broker to client. It has no fields.
    TokenRenewed = 0x06,
    /// [`Routes`], broker to client.
    Routes = 0x07,
    /// [`Leaders`], broker to client.
    Leaders = 0x08,
    /// [`Brokers`], broker to client.
    Brokers = 0x09,
    /// [`Metadata`] of a stream with Kafka's partitioner, broker to client.
    KafkaMetadata = 0x0a,
    /// [`GrownMetadata`], broker to client.
    GrownMetadata = 0x0b,
    /// [`OpenPublish`], client to broker.
    OpenPublish = 0x10,
    /// [`PublishOpened`], broker to client.
    PublishOpened = 0x11,
    /// A batch and nothing else, client to broker; see [`SealedBatch`](crate::SealedBatch).
    Publish = 0x12,
    /// [`Acks`], broker to client.
    Acks = 0x13,
    /// [`OpenRequest`], client to broker.
    OpenRequest = 0x14,
    /// [`Reply`], member to broker, and broker to requester.
    Reply = 0x15,
    /// [`RateLimit`], broker to client.
    RateLimit = 0x17,
    /// [`Skipped`], broker to client.
    Skipped = 0x18,
    /// [`Reserve`], client to broker.
    Reserve = 0x19,
    /// The response to a [`Reserve`], broker to client. It has no fields.
    Reserved = 0x1a,
    /// The [`Version`] that is the condition of the next batch, client to broker.
    Condition = 0x1b,
    /// [`OpenChannel`], client to broker.
    OpenChannel = 0x70,
    /// The [`ChannelId`] that the next frames belong to, either way.
    Channel = 0x71,
    /// The [`ChannelId`] of a channel that ends, client to broker.
    CloseChannel = 0x72,
    /// [`Evicted`], broker to client.
    Evicted = 0x73,
    /// [`ResetChannel`], broker to client.
    ResetChannel = 0x74,
    /// [`Subscribe`], client to broker.
    Subscribe = 0x20,
    /// [`Subscribed`], broker to client.
    Subscribed = 0x21,
    /// [`Deliver`], broker to client.
    Deliver = 0x22,
    /// [`Gap`], broker to client.
    Gap = 0x23,
    /// [`Credit`], client to broker.
    Credit = 0x24,
    /// [`SubscribeNamed`], client to broker.
    SubscribeNamed = 0x25,
    /// [`SubscribedNamed`], broker to client.
    SubscribedNamed = 0x26,
    /// [`Commit`], client to broker.
    Commit = 0x27,
    /// The response to a [`Commit`], broker to client. It has no fields.
    Committed = 0x28,
    /// [`Get`], client to broker.
    Get = 0x2c,
    /// [`GetResponse`], broker to client.
    GetResponse = 0x2d,
    /// [`ErrorFrame`], either way; nothing follows it on its stream.
    Error = 0x30,
    /// [`GoAway`], broker to client.
    GoAway = 0x31,
    /// [`JoinGroup`], client to broker.
    JoinGroup = 0x40,
    /// [`GroupJoined`], broker to client.
    GroupJoined = 0x41,
    /// [`Jobs`], broker to client.
    Jobs = 0x42,
    /// [`Settle`], client to broker.
    Settle = 0x43,
    /// [`MemberCredit`], client to broker.
    MemberCredit = 0x44,
    /// [`FetchIsolated`], client to broker.
    FetchIsolated = 0x45,
    /// [`GroupStatus`], broker to client.
    GroupStatus = 0x46,
    /// [`Assignment`], broker to client.
    Assignment = 0x47,
    /// A member leaves its group, client to broker. It has no fields.
    LeaveGroup = 0x48,
    /// [`ConfigureGroup`], client to broker.
    ConfigureGroup = 0x50,
    /// [`GroupSettings`], broker to client.
    GroupSettings = 0x8051,
    /// [`Failure`], member to broker.
    Failure = 0x8052,
    /// [`Reject`], member to broker.
    Reject = 0x53,
    /// [`JobChanged`], broker to member.
    JobChanged = 0x8054,
    /// [`Shed`], broker to requester.
    Shed = 0x8049,
    /// The member may postpone jobs, broker to client. It has no fields.
    MayPostpone = 0x804b,
    /// The member must not postpone jobs for now, broker to client. It has no fields.
    PostponedLimit = 0x804f,
    /// [`Throttled`], broker to client.
    Throttled = 0x8016,
    /// [`Snapshot`], broker to subscriber.
    Snapshot = 0x8029,
    /// [`Waiting`], broker to subscriber or member.
    Waiting = 0x802a,
    /// [`AwaitedParent`], broker to member.
    AwaitedParent = 0x802b,
    /// [`Retention`], broker to member.
    Retention = 0x804c,
    /// [`MemberOptions`], member to broker.
    MemberOptions = 0x8060,
    /// The shard leaves the order of keys to the member, broker to member. It has no fields.
    KeyOrder = 0x61,
    /// [`JobTerms`], broker to member.
    JobTerms = 0x62,
    /// [`BeginJob`], in both directions.
    BeginJob = 0x63,
    /// [`StuckKey`], member to broker.
    StuckKey = 0x64,
    /// The shard's records go to this member now, broker to member. It has no fields.
    NewHolder = 0x65,
}

/// The head of a frame, which precedes its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHead {
    /// What the body is.
    pub kind: FrameKind,
    /// The body's length in bytes.
    pub length: u32,
}

impl FrameHead {
    /// Decodes a head and refuses a body of more than `limit` bytes.
    pub fn decode(bytes: [u8; FRAME_HEAD_LEN], limit: usize) -> Result<Self, DecodeError> {
        let [k0, k1, l0, l1, l2, l3] = bytes;
        let length = u32::from_le_bytes([l0, l1, l2, l3]);
        if length as usize > limit {
            return Err(DecodeError::FrameTooLarge {
                bytes: length as usize,
                limit,
            });
        }
        Ok(Self {
            kind: FrameKind::from_wire(u16::from_le_bytes([k0, k1]))?,
            length,
        })
    }

    /// The head's bytes.
    pub fn to_bytes(self) -> [u8; FRAME_HEAD_LEN] {
        let [k0, k1] = self.kind.to_wire().to_le_bytes();
        let [l0, l1, l2, l3] = self.length.to_le_bytes();
        [k0, k1, l0, l1, l2, l3]
    }
}

/// Cuts the first complete frame from `buffer`, skipping optional ones of unknown kinds. `None` means that more bytes
/// are needed; the buffer then holds at most one frame's head and a part of its body. A body of more than `limit` bytes
/// is refused as soon as its head is there.
pub fn take_frame(buffer: &mut BytesMut, limit: usize) -> Result<Option<(FrameKind, Bytes)>, DecodeError> {
    while let Some(head) = buffer.first_chunk() {
        let head = FrameHead::decode(*head, limit)?;
        let length = head.length as usize;
        if buffer.len() - FRAME_HEAD_LEN < length {
            return Ok(None);
        }
        buffer.advance(FRAME_HEAD_LEN);
        let body = buffer.split_to(length);
        if !matches!(head.kind, FrameKind::Optional(_)) {
            return Ok(Some((head.kind, body.freeze())));
        }
    }
    Ok(None)
}

/// A decoded frame. Batches inside are bytes, not yet checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// The first frame of a client.
    Hello(Hello),
    /// The broker's response to the hello.
    Welcome(Welcome),
    /// Asks for a stream's incarnation, class and number of shards.
    MetadataRequest(MetadataRequest),
    /// The response to a metadata request.
    Metadata(Metadata),
    /// The same for a stream with [`Partitioner::Kafka`](crate::Partitioner::Kafka).
    KafkaMetadata(Metadata),
    /// The same for a stream that has grown.
    GrownMetadata(GrownMetadata),
    /// A new token for the connection.
    RenewToken(RenewToken),
    /// The broker has accepted the new token.
    TokenRenewed,
    /// Shards have another leader.
    Routes(Routes),
    /// A broker leads quorum shards.
    Leaders(Leaders),
    /// The brokers that are alive.
    Brokers(Brokers),
    /// The first frame of a publisher's QUIC stream.
    OpenPublish(OpenPublish),
    /// The publisher is open.
    PublishOpened(PublishOpened),
    /// A batch to store.
    Publish(Bytes),
    /// The batch that follows is stored only if its key is unchanged since this version.
    Condition(Version),
    /// The only frame of a client that reads one key.
    Get(Get),
    /// The response to it.
    GetResponse(GetResponse),
    /// Acks or refusals of batches, in their order.
    Acks(Acks),
    /// The first frame of a requester's QUIC stream.
    OpenRequest(OpenRequest),
    /// The reply to a request.
    Reply(Reply),
    /// Requests that the shard has dropped, because the responders are overloaded.
    Shed(Shed),
    /// The first frame of a subscription's QUIC stream.
    Subscribe(Subscribe),
    /// The subscription is open.
    Subscribed(Subscribed),
    /// The next deliveries come from the snapshot of a compacted shard.
    Snapshot(Snapshot),
    /// An open transaction holds the reader up.
    Waiting(Waiting),
    /// See [`AwaitedParent`].
    AwaitedParent(AwaitedParent),
    /// Records.
    Deliver(Deliver),
    /// Records that the subscription will not get.
    Gap(Gap),
    /// Flow control: the subscriber accepts more bytes.
    Credit(Credit),
    /// The first frame of a named subscription's QUIC stream.
    SubscribeNamed(SubscribeNamed),
    /// The named subscription is open.
    SubscribedNamed(SubscribedNamed),
    /// An offset commit of a named subscription.
    Commit(Commit),
    /// The broker has accepted the offset commit.
    Committed,
    /// Why the QUIC stream ends.
    Error(ErrorFrame),
    /// Why the connection will end.
    GoAway(GoAway),
    /// The first frame of a member's QUIC stream.
    JoinGroup(JoinGroup),
    /// The member is in the group.
    GroupJoined(GroupJoined),
    /// Records for a member.
    Jobs(Jobs),
    /// A member's acks, nacks, releases and claims.
    Settle(Settle),
    /// Flow control and heartbeat of a member.
    MemberCredit(MemberCredit),
    /// Asks for isolated records.
    FetchIsolated(FetchIsolated),
    /// What the shard has stored for a member, and what work it has.
    GroupStatus(GroupStatus),
    /// For how long the stream keeps the records of a member's jobs.
    Retention(Retention),
    /// What a member of an ordered group asks of the shard.
    MemberOptions(MemberOptions),
    /// From here on, the shard sends each unacknowledged record once, and the member keeps it until it is acknowledged.
    KeyOrder,
    /// When the member may begin records of the next `jobs` frame.
    JobTerms(JobTerms),
    /// Announces the job of an isolated record, or responds to that.
    BeginJob(BeginJob),
    /// The key behind which the most records wait.
    StuckKey(StuckKey),
    /// The shard's records go to this member now, and another member may have had the earlier ones.
    NewHolder,
    /// The shards of a member of an ordered group.
    Assignment(Assignment),
    /// The member leaves, and releases all records that it holds on this shard.
    LeaveGroup,
    /// What a program expects of a group, before its member joins.
    ConfigureGroup(ConfigureGroup),
    /// The settings of a group.
    GroupSettings(GroupSettings),
    /// Why an attempt has failed.
    Failure(Failure),
    /// A job is to become a dead letter.
    Reject(Reject),
    /// The broker has finished a job, or changed its delay.
    JobChanged(JobChanged),
    /// The shard takes [`Outcome::Postpone`](crate::Outcome::Postpone) from now on, until it has another incarnation.
    MayPostpone,
    /// The group has as many postponed records in the shard as it may, until the next [`Self::MayPostpone`].
    PostponedLimit,
    /// The stream's rate limit delays the publisher.
    Throttled(Throttled),
    /// The rate limit that paces the publisher.
    RateLimit(RateLimit),
    /// The broker discards batches at the rate limit.
    Skipped(Skipped),
    /// Asks for a part of the rate limit.
    Reserve(Reserve),
    /// The publisher may send the bytes that it has asked for.
    Reserved,
    /// Opens a publisher on a shared QUIC stream.
    OpenChannel(OpenChannel),
    /// The next frames belong to this channel.
    Channel(ChannelId),
    /// The client wants no further frames of this channel.
    CloseChannel(ChannelId),
    /// A publisher has to leave the shared QUIC stream.
    Evicted(Evicted),
    /// The broker has ended a channel.
    ResetChannel(ResetChannel),
    /// A frame to skip.
    Optional {
        /// Its number on the wire.
        kind: u16,
        /// Its body.
        body: Bytes,
    },
}

impl Frame {
    /// Decodes the body of a frame. Fields that newer versions put after the known ones are ignored.
    pub fn decode(kind: FrameKind, body: Bytes) -> Result<Self, DecodeError> {
        Ok(match kind {
            FrameKind::Hello => Self::Hello(Hello::decode(body)?),
            FrameKind::Welcome => Self::Welcome(Welcome::decode(body)?),
            FrameKind::MetadataRequest => Self::MetadataRequest(MetadataRequest::decode(body)?),
            FrameKind::Metadata => Self::Metadata(Metadata::decode(body)?),
            FrameKind::KafkaMetadata => Self::KafkaMetadata(Metadata::decode(body)?),
            FrameKind::GrownMetadata => Self::GrownMetadata(GrownMetadata::decode(body)?),
            FrameKind::RenewToken => Self::RenewToken(RenewToken::decode(body)?),
            FrameKind::TokenRenewed => Self::TokenRenewed,
            FrameKind::Routes => Self::Routes(Routes::decode(body)?),
            FrameKind::Leaders => Self::Leaders(Leaders::decode(body)?),
            FrameKind::Brokers => Self::Brokers(Brokers::decode(body)?),
            FrameKind::OpenPublish => Self::OpenPublish(OpenPublish::decode(body)?),
            FrameKind::PublishOpened => Self::PublishOpened(PublishOpened::decode(body)?),
            FrameKind::Publish => Self::Publish(body),
            FrameKind::Condition => Self::Condition(Version::decode(body)?),
            FrameKind::Get => Self::Get(Get::decode(body)?),
            FrameKind::GetResponse => Self::GetResponse(GetResponse::decode(body)?),
            FrameKind::Acks => Self::Acks(Acks::decode(body)?),
            FrameKind::OpenRequest => Self::OpenRequest(OpenRequest::decode(body)?),
            FrameKind::Reply => Self::Reply(Reply::decode(body)?),
            FrameKind::Snapshot => Self::Snapshot(Snapshot::decode(body)?),
            FrameKind::Waiting => Self::Waiting(Waiting::decode(body)?),
            FrameKind::AwaitedParent => Self::AwaitedParent(AwaitedParent::decode(body)?),
            FrameKind::Shed => Self::Shed(Shed::decode(body)?),
            FrameKind::Subscribe => Self::Subscribe(Subscribe::decode(body)?),
            FrameKind::Subscribed => Self::Subscribed(Subscribed::decode(body)?),
            FrameKind::Deliver => Self::Deliver(Deliver::decode(body)?),
            FrameKind::Gap => Self::Gap(Gap::decode(body)?),
            FrameKind::Credit => Self::Credit(Credit::decode(body)?),
            FrameKind::SubscribeNamed => Self::SubscribeNamed(SubscribeNamed::decode(body)?),
            FrameKind::SubscribedNamed => Self::SubscribedNamed(SubscribedNamed::decode(body)?),
            FrameKind::Commit => Self::Commit(Commit::decode(body)?),
            FrameKind::Committed => Self::Committed,
            FrameKind::Error => Self::Error(ErrorFrame::decode(body)?),
            FrameKind::GoAway => Self::GoAway(GoAway::decode(body)?),
            FrameKind::JoinGroup => Self::JoinGroup(JoinGroup::decode(body)?),
            FrameKind::GroupJoined => Self::GroupJoined(GroupJoined::decode(body)?),
            FrameKind::Jobs => Self::Jobs(Jobs::decode(body)?),
            FrameKind::Settle => Self::Settle(Settle::decode(body)?),
            FrameKind::MemberCredit => Self::MemberCredit(MemberCredit::decode(body)?),
            FrameKind::FetchIsolated => Self::FetchIsolated(FetchIsolated::decode(body)?),
            FrameKind::Retention => Self::Retention(Retention::decode(body)?),
            FrameKind::MemberOptions => Self::MemberOptions(MemberOptions::decode(body)?),
            FrameKind::JobTerms => Self::JobTerms(JobTerms::decode(body)?),
            FrameKind::BeginJob => Self::BeginJob(BeginJob::decode(body)?),
            FrameKind::StuckKey => Self::StuckKey(StuckKey::decode(body)?),
            FrameKind::KeyOrder => Self::KeyOrder,
            FrameKind::NewHolder => Self::NewHolder,
            FrameKind::GroupStatus => Self::GroupStatus(GroupStatus::decode(body)?),
            FrameKind::Assignment => Self::Assignment(Assignment::decode(body)?),
            FrameKind::LeaveGroup => Self::LeaveGroup,
            FrameKind::ConfigureGroup => Self::ConfigureGroup(ConfigureGroup::decode(body)?),
            FrameKind::GroupSettings => Self::GroupSettings(GroupSettings::decode(body)?),
            FrameKind::Failure => Self::Failure(Failure::decode(body)?),
            FrameKind::Reject => Self::Reject(Reject::decode(body)?),
            FrameKind::JobChanged => Self::JobChanged(JobChanged::decode(body)?),
            FrameKind::MayPostpone => Self::MayPostpone,
            FrameKind::PostponedLimit => Self::PostponedLimit,
            FrameKind::Throttled => Self::Throttled(Throttled::decode(body)?),
            FrameKind::RateLimit => Self::RateLimit(RateLimit::decode(body)?),
            FrameKind::Skipped => Self::Skipped(Skipped::decode(body)?),
            FrameKind::Reserve => Self::Reserve(Reserve::decode(body)?),
            FrameKind::Reserved => Self::Reserved,
            FrameKind::OpenChannel => Self::OpenChannel(OpenChannel::decode(body)?),
            FrameKind::Channel => Self::Channel(ChannelId::decode(body)?),
            FrameKind::CloseChannel => Self::CloseChannel(ChannelId::decode(body)?),
            FrameKind::Evicted => Self::Evicted(Evicted::decode(body)?),
            FrameKind::ResetChannel => Self::ResetChannel(ResetChannel::decode(body)?),
            FrameKind::Optional(kind) => Self::Optional { kind, body },
        })
    }

    /// The frame's kind.
    pub const fn kind(&self) -> FrameKind {
        match self {
            Self::Hello(_) => FrameKind::Hello,
            Self::Welcome(_) => FrameKind::Welcome,
            Self::MetadataRequest(_) => FrameKind::MetadataRequest,
            Self::Metadata(_) => FrameKind::Metadata,
            Self::KafkaMetadata(_) => FrameKind::KafkaMetadata,
            Self::GrownMetadata(_) => FrameKind::GrownMetadata,
            Self::RenewToken(_) => FrameKind::RenewToken,
            Self::TokenRenewed => FrameKind::TokenRenewed,
            Self::Routes(_) => FrameKind::Routes,
            Self::Leaders(_) => FrameKind::Leaders,
            Self::Brokers(_) => FrameKind::Brokers,
            Self::OpenPublish(_) => FrameKind::OpenPublish,
            Self::PublishOpened(_) => FrameKind::PublishOpened,
            Self::Publish(_) => FrameKind::Publish,
            Self::Condition(_) => FrameKind::Condition,
            Self::Get(_) => FrameKind::Get,
            Self::GetResponse(_) => FrameKind::GetResponse,
            Self::Acks(_) => FrameKind::Acks,
            Self::OpenRequest(_) => FrameKind::OpenRequest,
            Self::Reply(_) => FrameKind::Reply,
            Self::Snapshot(_) => FrameKind::Snapshot,
            Self::Waiting(_) => FrameKind::Waiting,
            Self::AwaitedParent(_) => FrameKind::AwaitedParent,
            Self::Shed(_) => FrameKind::Shed,
            Self::Subscribe(_) => FrameKind::Subscribe,
            Self::Subscribed(_) => FrameKind::Subscribed,
            Self::Deliver(_) => FrameKind::Deliver,
            Self::Gap(_) => FrameKind::Gap,
            Self::Credit(_) => FrameKind::Credit,
            Self::SubscribeNamed(_) => FrameKind::SubscribeNamed,
            Self::SubscribedNamed(_) => FrameKind::SubscribedNamed,
            Self::Commit(_) => FrameKind::Commit,
            Self::Committed => FrameKind::Committed,
            Self::Error(_) => FrameKind::Error,
            Self::GoAway(_) => FrameKind::GoAway,
            Self::JoinGroup(_) => FrameKind::JoinGroup,
            Self::GroupJoined(_) => FrameKind::GroupJoined,
            Self::Jobs(_) => FrameKind::Jobs,
            Self::Settle(_) => FrameKind::Settle,
            Self::MemberCredit(_) => FrameKind::MemberCredit,
            Self::FetchIsolated(_) => FrameKind::FetchIsolated,
            Self::Retention(_) => FrameKind::Retention,
            Self::MemberOptions(_) => FrameKind::MemberOptions,
            Self::JobTerms(_) => FrameKind::JobTerms,
            Self::BeginJob(_) => FrameKind::BeginJob,
            Self::StuckKey(_) => FrameKind::StuckKey,
            Self::KeyOrder => FrameKind::KeyOrder,
            Self::NewHolder => FrameKind::NewHolder,
            Self::GroupStatus(_) => FrameKind::GroupStatus,
            Self::Assignment(_) => FrameKind::Assignment,
            Self::LeaveGroup => FrameKind::LeaveGroup,
            Self::ConfigureGroup(_) => FrameKind::ConfigureGroup,
            Self::GroupSettings(_) => FrameKind::GroupSettings,
            Self::Failure(_) => FrameKind::Failure,
            Self::Reject(_) => FrameKind::Reject,
            Self::JobChanged(_) => FrameKind::JobChanged,
            Self::MayPostpone => FrameKind::MayPostpone,
            Self::PostponedLimit => FrameKind::PostponedLimit,
            Self::Throttled(_) => FrameKind::Throttled,
            Self::RateLimit(_) => FrameKind::RateLimit,
            Self::Skipped(_) => FrameKind::Skipped,
            Self::Reserve(_) => FrameKind::Reserve,
            Self::Reserved => FrameKind::Reserved,
            Self::OpenChannel(_) => FrameKind::OpenChannel,
            Self::Channel(_) => FrameKind::Channel,
            Self::CloseChannel(_) => FrameKind::CloseChannel,
            Self::Evicted(_) => FrameKind::Evicted,
            Self::ResetChannel(_) => FrameKind::ResetChannel,
            Self::Optional { kind, .. } => FrameKind::Optional(*kind),
        }
    }

    /// Appends the frame, head and body, to `out`.
    pub fn encode(&self, out: &mut BytesMut) {
        let begin = out.len();
        out.put_bytes(0, FRAME_HEAD_LEN);
        match self {
            Self::Hello(frame) => frame.encode(out),
            Self::Welcome(frame) => frame.encode(out),
            Self::MetadataRequest(frame) => frame.encode(out),
            Self::Metadata(frame) | Self::KafkaMetadata(frame) => frame.encode(out),
            Self::GrownMetadata(frame) => frame.encode(out),
            Self::RenewToken(frame) => frame.encode(out),
            Self::Routes(frame) => frame.encode(out),
            Self::Leaders(frame) => frame.encode(out),
            Self::Brokers(frame) => frame.encode(out),
            Self::OpenPublish(frame) => frame.encode(out),
            Self::PublishOpened(frame) => frame.encode(out),
            Self::Publish(batch) => out.put_slice(batch),
            Self::Condition(frame) => frame.encode(out),
            Self::Get(frame) => frame.encode(out),
            Self::GetResponse(frame) => frame.encode(out),
            Self::Acks(frame) => frame.encode(out),
            Self::OpenRequest(frame) => frame.encode(out),
            Self::Reply(frame) => frame.encode(out),
            Self::Snapshot(frame) => frame.encode(out),
            Self::Waiting(frame) => frame.encode(out),
            Self::AwaitedParent(frame) => frame.encode(out),
            Self::Shed(frame) => frame.encode(out),
            Self::Subscribe(frame) => frame.encode(out),
            Self::Subscribed(frame) => frame.encode(out),
            Self::Deliver(frame) => frame.encode(out),
            Self::Gap(frame) => frame.encode(out),
            Self::Credit(frame) => frame.encode(out),
            Self::SubscribeNamed(frame) => frame.encode(out),
            Self::SubscribedNamed(frame) => frame.encode(out),
            Self::Commit(frame) => frame.encode(out),
            Self::TokenRenewed
            | Self::Reserved
            | Self::Committed
            | Self::LeaveGroup
            | Self::MayPostpone
            | Self::KeyOrder
            | Self::NewHolder
            | Self::PostponedLimit => {}
            Self::Error(frame) => frame.encode(out),
            Self::GoAway(frame) => frame.encode(out),
            Self::JoinGroup(frame) => frame.encode(out),
            Self::GroupJoined(frame) => frame.encode(out),
            Self::Jobs(frame) => frame.encode(out),
            Self::Settle(frame) => frame.encode(out),
            Self::MemberCredit(frame) => frame.encode(out),
            Self::FetchIsolated(frame) => frame.encode(out),
            Self::Retention(frame) => frame.encode(out),
            Self::MemberOptions(frame) => frame.encode(out),
            Self::JobTerms(frame) => frame.encode(out),
            Self::BeginJob(frame) => frame.encode(out),
            Self::StuckKey(frame) => frame.encode(out),
            Self::GroupStatus(frame) => frame.encode(out),
            Self::Assignment(frame) => frame.encode(out),
            Self::ConfigureGroup(frame) => frame.encode(out),
            Self::GroupSettings(frame) => frame.encode(out),
            Self::Failure(frame) => frame.encode(out),
            Self::Reject(frame) => frame.encode(out),
            Self::JobChanged(frame) => frame.encode(out),
            Self::Throttled(frame) => frame.encode(out),
            Self::RateLimit(frame) => frame.encode(out),
            Self::Skipped(frame) => frame.encode(out),
            Self::Reserve(frame) => frame.encode(out),
            Self::OpenChannel(frame) => frame.encode(out),
            Self::Channel(channel) | Self::CloseChannel(channel) => channel.encode(out),
            Self::Evicted(frame) => frame.encode(out),
            Self::ResetChannel(frame) => frame.encode(out),
            Self::Optional { body, .. } => out.put_slice(body),
        }
        let head = FrameHead {
            kind: self.kind(),
            length: (out.len() - begin - FRAME_HEAD_LEN) as u32,
        };
        out[begin..begin + FRAME_HEAD_LEN].copy_from_slice(&head.to_bytes());
    }
}

/// Why bytes are not a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The body ends inside a field.
    #[error("the frame ends inside its field {field:?}")]
    Truncated {
        /// The field.
        field: &'static str,
    },
    /// A field is longer than the protocol allows.
    #[error("the field {field:?} has {bytes} bytes, at most {limit} are allowed")]
    TooLong {
        /// The field.
        field: &'static str,
        /// Its length in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// A field has a value without a meaning.
    #[error("the field {field:?} has a value without a meaning")]
    Value {
        /// The field.
        field: &'static str,
    },
    /// A field is 0 and must not be.
    #[error("the field {field:?} is 0, and has to be at least 1")]
    Zero {
        /// The field.
        field: &'static str,
    },
    /// A text is not UTF-8.
    #[error("the field {field:?} is not UTF-8")]
    NotUtf8 {
        /// The field.
        field: &'static str,
    },
    /// A stream name breaks the grammar.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A filter is beyond the limits, or not allowed here.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// A batch cannot be read.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The kind is unknown and not optional.
    #[error("frame kind {kind:#06x} is not known and must be understood")]
    UnknownFrame {
        /// The kind's number.
        kind: u16,
    },
    /// The body is longer than the receiver takes.
    #[error("a frame of {bytes} bytes is longer than the {limit} that are taken here")]
    FrameTooLarge {
        /// The body's length in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
}

impl DecodeError {
    /// The error code for the peer.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownFrame { .. } => ErrorCode::UnknownFrame,
            Self::FrameTooLarge { .. } => ErrorCode::FrameTooLarge,
            Self::Batch(error) => error.code(),
            Self::Truncated { .. }
            | Self::TooLong { .. }
            | Self::Value { .. }
            | Self::Zero { .. }
            | Self::Filter(_)
            | Self::NotUtf8 { .. }
            | Self::Name(_) => ErrorCode::ProtocolViolation,
        }
    }
}

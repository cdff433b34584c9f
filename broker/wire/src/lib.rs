//! The Felix protocol as values: ids, record batches, frames and errors, and their bytes.
//!
//! The crate does no IO and keeps no state but a half-filled [`BatchBuilder`] or the position of a reader. It says *what* travels; who sends it
//! when is decided elsewhere. `docs/internals/wire.md` describes the same bytes for other implementations.
//!
//! # The parts
//! - [`StreamName`], [`ShardId`], [`Offset`], [`Term`], [`Incarnation`], [`ProducerId`], [`ProducerEpoch`],
//!   [`Sequence`], [`Nanos`]: identifiers and counters. [`shard_of_key`] places a key.
//! - The **batch** is the same bytes at the publisher, in the ring, on the disk and at the subscriber. [`BatchBuilder`] encodes
//!   records straight into the buffer that is sent; [`SealedBatch`] is what is sent, and sent again byte for byte on a retry. The
//!   broker checks what it received once ([`IncomingBatch`]), stamps the leader's part of the header in place ([`Stamp`]) and from
//!   then on shares the [`Batch`]. It may be compressed ([`Codec`]), so only a [`PlainBatch`] yields [`Record`]s, which borrow from it.
//!   A [`Cutter`] copies some of them into a smaller batch, and [`repack`] into batches that take fewer offsets.
//! - **Frames** are a kind, a length and a body. [`FrameHead`] is read first (so that a broker can take a memory permit
//!   before it reads a body); [`take_frame`] cuts complete frames from a buffer; [`Frame::decode`] and [`Frame::encode`]
//!   are for everything but the frames that carry batches in bulk, whose heads are written by
//!   [`SealedBatch`], [`Deliver::encode_head`] and [`Jobs::encode_head`].
//! - [`ErrorCode`]s come from one table; each is of one [`ErrorKind`]: retry, do not retry, unknown.
//!
//! # One connection
//! The client's first bidirectional QUIC stream, the *control stream*, carries [`Hello`], [`Welcome`], then [`MetadataRequest`] and
//! [`Metadata`] pairs, and [`GoAway`] from the broker. Each further QUIC stream is one publisher or one subscription of one shard:
//! [`OpenPublish`], [`PublishOpened`], then publish frames one way and [`Ack`]s in the same order the other way; or [`Subscribe`],
//! [`Subscribed`], then [`Deliver`] and [`Gap`] frames one way and [`Credit`] the other way. A named subscription begins with
//! [`SubscribeNamed`] and [`SubscribedNamed`], and sends its [`Commit`]s on the control stream. [`RenewToken`] and [`Routes`]
//! travel there too.
//! A [`Version`] before a publish frame is the condition of that batch. A QUIC stream with [`Get`] and [`GetResponse`] reads one key.
//!
//! A member of a consumer group has one QUIC stream for each shard: [`JoinGroup`], [`GroupJoined`], then [`Jobs`], [`GroupStatus`] and
//! [`Assignment`] one way and [`MemberCredit`] and [`Settle`] the other way. A requester is a publisher that begins with
//! [`OpenRequest`], and gets the [`Reply`] frames of members between its acks.
#![no_std]

extern crate alloc;

mod batch;
mod batch_error;
mod builder;
mod channel;
mod codec;
mod compressed;
mod condition;
mod cut;
mod deliver_at;
mod error;
mod failed_jobs;
mod features;
mod filter;
mod frame;
mod get;
mod group;
mod group_settings;
mod growth;
mod hash;
mod header;
mod ids;
mod jobs;
mod key_order;
mod limits;
mod name;
mod named;
mod pacing;
mod plain;
mod publish;
mod record;
mod record_id;
mod repack;
mod request;
mod route;
mod session;
mod shard_set;
mod snapshot;
mod sparse;
mod subscribe;
mod token;
mod waiting;

pub use batch::{Batch, IncomingBatch};
pub use batch_error::BatchError;
pub use builder::{BatchBuilder, PushError, SealedBatch, measure_extras};
pub use channel::{ChannelId, Evicted, OpenChannel, ResetChannel};
pub use compressed::{Codec, Compression, Received, UncheckedBatch, Unpack};
pub use condition::{Condition, ParseVersionError, Version};
pub use cut::{Cut, Cutter};
pub use deliver_at::{
    MISREAD_DELIVER_AT, Retention, deliver_at, has_misread_deliver_at, is_within_retention, needed_until,
};
pub use error::{ErrorCode, ErrorKind};
pub use failed_jobs::{Failure, JobChanged, Reject};
pub use features::{
    FEATURE_CHANNELS, FEATURE_GROUP_SETTINGS, FEATURE_KAFKA_PAYLOADS, FEATURE_LEADERS, FEATURE_ROUTES,
    REQUIRED_FEATURES, has_required_features,
};
pub use filter::{FilterError, KeyFilter, KeyPattern};
pub use frame::{DecodeError, FRAME_HEAD_LEN, Frame, FrameHead, FrameKind, take_frame};
pub use get::{Get, GetResponse, MAX_GET_KEY_BYTES};
pub use group::{Assignment, GROUP_IS_NEW_FOR, GroupJoined, GroupKind, JoinGroup};
pub use group_settings::{Backoff, ConfigureGroup, GroupSettings};
pub use growth::{AwaitedParent, GrownMetadata, Growth, Growths, Parent};
pub use hash::{KEY_HASH_SEED, Partitioner, hash_key, shard_of_key};
pub use header::{BatchHeader, HEADER_LEN, Origin, Stamp};
pub use ids::{
    Incarnation, MemberId, Nanos, Offset, ParseIdError, ProducerEpoch, ProducerId, Sequence, ShardId, Term,
};
pub use jobs::{FetchIsolated, GroupStatus, JobBatch, Jobs, MemberCredit, Outcome, Settle, Settlement};
pub use key_order::{BeginJob, Isolation, JobTerms, MemberOptions, StuckKey};
pub use limits::*;
pub use name::{NameError, StreamName};
pub use named::{
    Commit, Generation, SubscribeNamed, SubscribedNamed, SubscriptionName, SubscriptionNameError,
};
pub use pacing::{RateLimit, Reserve, Skipped};
pub use plain::{Compressed, PlainBatch};
pub use publish::{Ack, AckEntry, Acks, OpenPublish, PublishOpened, Reached, Refusal, Throttled};
pub use record::{
    DEAD_LETTER_HEADER, DELIVER_AT_HEADER, Header, Headers, Record, RecordCursor, RecordError, Records,
    record_fits,
};
pub use record_id::{ID_HEADER, IdHash, IdWindow};
pub use repack::{Packing, Repacked, repack};
pub use request::{OpenRequest, RESPONDERS_GROUP, Reply, Shed};
pub use route::{Brokers, Leaders, Owner, Routes};
pub use session::{
    ALPN, AuthMethod, ErrorFrame, GoAway, Hello, Metadata, MetadataRequest, StreamClass, VERSION, Welcome,
};
pub use shard_set::ShardSet;
pub use snapshot::Snapshot;
pub use sparse::SparseBuilder;
pub use subscribe::{
    AppendBound, Credit, Deliver, Gap, GapReason, Lost, READ_REPORT_BYTES, Selection, SlowPolicy, Start,
    Subscribe, Subscribed,
};
pub use token::RenewToken;
pub use waiting::Waiting;

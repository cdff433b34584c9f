//! Uses every public item that the crate had in the last release. Written by `tests/released/interface.py`. Edit it only to
//! delete an item that was removed on purpose, with a line under "Before you upgrade" in the changelog.

#![allow(dead_code, reason = "it is enough that it compiles")]
#![allow(
    unused_imports,
    irrefutable_let_patterns,
    reason = "the list is written by a script"
)]
#![allow(
    clippy::all,
    clippy::pedantic,
    clippy::restriction,
    reason = "a list, not a program for readers"
)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};
use std::{
    borrow::Borrow,
    error::Error,
    fmt::{Debug, Display},
    hash::Hash,
    ops::Deref,
    str::FromStr,
    time::Duration,
};

use bytes::Bytes;

use felix_client::{
    Ack, Batch, BatchDelivery, BrokerIdentity, Builder, Change, Changes, Client, ClientState, ConnectError,
    Delivery, Entry, ErrorCode, ErrorKind, FilterError, Gap, GapReason, GroupBuilder, GroupError, GroupEvent,
    Header, Headers, IdAck, IdReceipt, Incarnation, Job, Lost, Member, Metadata, MetadataError, NameError,
    Nanos, ParsePositionError, ParseTransportError, ParseVersionError, Payload, Position, PublishError,
    Publisher, PublisherBuilder, PushBatchError, PushError, Reached, Receipt, Received, ReceivedBatch,
    ReceivedHeaders, ReceivedRef, Record, ReplyError, Requester, RequesterBuilder, SettleError, ShardChange,
    SlowPolicy, SlowTcp, Start, StateChanges, StreamClass, StreamName, SubscribeBuilder, SubscribeError,
    Subscription, Table, TableBuilder, TableError, TransactionWait, TransactionWaits, Transport,
    TransportStats, TrySendError, Version, VersionedAck, VersionedReceipt,
};

mod ack {
    use super::*;

    fn calls_try_take(this: &Ack) -> Option<Result<Receipt, PublishError>> {
        Ack::try_take(this)
    }
    fn is(value: Ack) {
        fn all<T: Debug + Future + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod batch {
    use super::*;

    fn calls_push(this: &mut Batch, record: &Record<'_>) -> Result<(), PushBatchError> {
        Batch::push(this, record)
    }
    fn calls_records(this: &Batch) -> u32 {
        Batch::records(this)
    }
    fn calls_is_empty(this: &Batch) -> bool {
        Batch::is_empty(this)
    }
    fn is(value: Batch) {
        fn all<T: Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod batch_delivery {
    use super::*;

    fn makes_batch(value: ReceivedBatch) -> BatchDelivery {
        BatchDelivery::Batch(value)
    }
    fn makes_gap(value: Gap) -> BatchDelivery {
        BatchDelivery::Gap(value)
    }
    fn matches(value: BatchDelivery) {
        match value {
            BatchDelivery::Batch { .. } => (),
            BatchDelivery::Gap { .. } => (),
        }
    }
    fn is(value: BatchDelivery) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod broker_identity {
    use super::*;

    fn reads_cluster_id(value: BrokerIdentity) -> String {
        value.cluster_id
    }
    fn reads_broker_id(value: BrokerIdentity) -> String {
        value.broker_id
    }
    fn is(value: BrokerIdentity) {
        fn all<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod builder {
    use super::*;

    fn calls_ca_pem(this: Builder, pem: impl AsRef<[u8]>) -> Builder {
        Builder::ca_pem(this, pem)
    }
    fn calls_ca_file(this: Builder, path: impl Into<PathBuf>) -> Builder {
        Builder::ca_file(this, path)
    }
    fn calls_system_cas(this: Builder) -> Builder {
        Builder::system_cas(this)
    }
    fn calls_server_name(this: Builder, name: &str) -> Builder {
        Builder::server_name(this, name)
    }
    fn calls_token_file(this: Builder, path: impl Into<PathBuf>) -> Builder {
        Builder::token_file(this, path)
    }
    fn calls_token_from<F, E>(this: Builder, fetch: impl Fn() -> F + Send + Sync + 'static) -> Builder
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: Display,
    {
        Builder::token_from(this, fetch)
    }
    fn calls_connect_timeout(this: Builder, timeout: Duration) -> Builder {
        Builder::connect_timeout(this, timeout)
    }
    fn calls_ready_timeout(this: Builder, timeout: Duration) -> Builder {
        Builder::ready_timeout(this, timeout)
    }
    fn calls_delivery_timeout(this: Builder, timeout: Duration) -> Builder {
        Builder::delivery_timeout(this, timeout)
    }
    fn calls_unread_bytes(this: Builder, bytes: u64) -> Builder {
        Builder::unread_bytes(this, bytes)
    }
    fn calls_agent(this: Builder, agent: &str) -> Builder {
        Builder::agent(this, agent)
    }
    fn calls_near_shard(this: Builder, stream: &str, shard: u32) -> Builder {
        Builder::near_shard(this, stream, shard)
    }
    fn calls_transport(this: Builder, transport: Transport) -> Builder {
        Builder::transport(this, transport)
    }
    fn calls_keep_alive(this: Builder, interval: Duration) -> Builder {
        Builder::keep_alive(this, interval)
    }
    fn calls_connect(this: Builder) -> impl Future<Output = Result<Client, ConnectError>> + Send {
        Builder::connect(this)
    }
    fn is(value: Builder) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod change {
    use super::*;

    fn reads_key(value: Change) -> Bytes {
        value.key
    }
    fn reads_value(value: Change) -> Option<Bytes> {
        value.value
    }
    fn reads_previous(value: Change) -> Option<Bytes> {
        value.previous
    }
    fn reads_after_gap(value: Change) -> bool {
        value.after_gap
    }
    fn is(value: Change) {
        fn all<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod changes {
    use super::*;

    fn calls_next(this: &Changes) -> impl Future<Output = Result<Option<Change>, TableError>> + Send {
        Changes::next(this)
    }
    fn calls_next_buffered(this: &Changes) -> Option<Change> {
        Changes::next_buffered(this)
    }
    fn calls_close(this: &Changes) -> () {
        Changes::close(this)
    }
    fn is(value: Changes) {
        fn all<T: Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod client {
    use super::*;

    fn calls_builder(address: &str) -> Builder {
        Client::builder(address)
    }
    fn calls_publisher(this: &Client, stream: &str) -> PublisherBuilder {
        Client::publisher(this, stream)
    }
    fn calls_subscribe(this: &Client, stream: &str) -> SubscribeBuilder {
        Client::subscribe(this, stream)
    }
    fn calls_table(this: &Client, stream: &str) -> TableBuilder {
        Client::table(this, stream)
    }
    fn calls_requester(this: &Client, stream: &str) -> RequesterBuilder {
        Client::requester(this, stream)
    }
    fn calls_responder(this: &Client, stream: &str) -> GroupBuilder {
        Client::responder(this, stream)
    }
    fn calls_metadata(
        this: &Client,
        stream: &str,
    ) -> impl Future<Output = Result<Metadata, MetadataError>> + Send {
        Client::metadata(this, stream)
    }
    fn calls_broker(this: &Client) -> Option<BrokerIdentity> {
        Client::broker(this)
    }
    fn calls_transport_stats(this: &Client) -> Option<TransportStats> {
        Client::transport_stats(this)
    }
    fn calls_reconnects(this: &Client) -> u64 {
        Client::reconnects(this)
    }
    fn calls_state(this: &Client) -> ClientState {
        Client::state(this)
    }
    fn calls_state_changes(this: &Client) -> StateChanges {
        Client::state_changes(this)
    }
    fn calls_transaction_waits(this: &Client) -> TransactionWaits {
        Client::transaction_waits(this)
    }
    fn calls_close(this: &Client) -> impl Future<Output = ()> + Send {
        Client::close(this)
    }
    fn calls_get(
        this: &Client,
        stream: &str,
        key: impl AsRef<[u8]> + Send,
    ) -> impl Future<Output = Result<Entry, SubscribeError>> + Send {
        Client::get(this, stream, key)
    }
    fn is(value: Client) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod client_state {
    use super::*;

    fn calls_is_healthy(this: &ClientState) -> bool {
        ClientState::is_healthy(this)
    }
    fn reads_is_connected(value: ClientState) -> bool {
        value.is_connected
    }
    fn reads_unreachable_shards(value: ClientState) -> BTreeMap<String, Vec<u32>> {
        value.unreachable_shards
    }
    fn reads_round_trip(value: ClientState) -> Option<Duration> {
        value.round_trip
    }
    fn reads_reconnects(value: ClientState) -> u64 {
        value.reconnects
    }
    fn reads_unacknowledged_bytes(value: ClientState) -> u64 {
        value.unacknowledged_bytes
    }
    fn reads_waiting_for_transactions(value: ClientState) -> BTreeMap<String, Vec<u32>> {
        value.waiting_for_transactions
    }
    fn reads_waiting_for_parents(value: ClientState) -> BTreeMap<String, BTreeMap<u32, u32>> {
        value.waiting_for_parents
    }
    fn reads_slow_tcp(value: ClientState) -> BTreeMap<String, SlowTcp> {
        value.slow_tcp
    }
    fn is(value: ClientState) {
        fn all<T: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod connect_error {
    use super::*;

    fn calls_kind(this: &ConnectError) -> ErrorKind {
        ConnectError::kind(this)
    }
    fn makes_address(address: String) -> ConnectError {
        ConnectError::Address { address }
    }
    fn makes_setting(name: &'static str, reason: String) -> ConnectError {
        ConnectError::Setting { name, reason }
    }
    fn makes_server_name(name: String) -> ConnectError {
        ConnectError::ServerName { name }
    }
    fn makes_ca(reason: String) -> ConnectError {
        ConnectError::Ca { reason }
    }
    fn makes_ca_file(path: String, reason: String) -> ConnectError {
        ConnectError::CaFile { path, reason }
    }
    fn makes_token(from: String, reason: String) -> ConnectError {
        ConnectError::Token { from, reason }
    }
    fn makes_resolve(address: String, reason: String) -> ConnectError {
        ConnectError::Resolve { address, reason }
    }
    fn makes_socket(reason: String) -> ConnectError {
        ConnectError::Socket { reason }
    }
    fn makes_tls(address: String, reason: String) -> ConnectError {
        ConnectError::Tls { address, reason }
    }
    fn makes_timed_out(address: String, waited: Duration) -> ConnectError {
        ConnectError::TimedOut { address, waited }
    }
    fn makes_all_addresses(errors: Vec<(String, ConnectError)>) -> ConnectError {
        ConnectError::AllAddresses { errors }
    }
    fn makes_no_stream_left(address: String) -> ConnectError {
        ConnectError::NoStreamLeft { address }
    }
    fn makes_lost(address: String, reason: String) -> ConnectError {
        ConnectError::Lost { address, reason }
    }
    fn makes_refused(code: ErrorCode, message: String) -> ConnectError {
        ConnectError::Refused { code, message }
    }
    fn makes_protocol(reason: String) -> ConnectError {
        ConnectError::Protocol { reason }
    }
    fn makes_closed() -> ConnectError {
        ConnectError::Closed
    }
    fn is(value: ConnectError) {
        fn all<T: Clone + Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod dead_letter_header {
    use super::*;

    const USED: &'static str = felix_client::DEAD_LETTER_HEADER;
}

mod deliver_at_header {
    use super::*;

    const USED: &'static str = felix_client::DELIVER_AT_HEADER;
}

mod delivery {
    use super::*;

    fn makes_record(value: Received) -> Delivery {
        Delivery::Record(value)
    }
    fn makes_gap(value: Gap) -> Delivery {
        Delivery::Gap(value)
    }
    fn matches(value: Delivery) {
        match value {
            Delivery::Record { .. } => (),
            Delivery::Gap { .. } => (),
        }
    }
    fn is(value: Delivery) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod entry {
    use super::*;

    fn reads_value(value: Entry) -> Option<Bytes> {
        value.value
    }
    fn reads_version(value: Entry) -> Version {
        value.version
    }
    fn reads_record(value: Entry) -> Option<Received> {
        value.record
    }
    fn reads_after_gap(value: Entry) -> bool {
        value.after_gap
    }
    fn is(value: Entry) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod error_code {
    use super::*;

    const fn calls_to_wire(this: ErrorCode) -> u16 {
        ErrorCode::to_wire(this)
    }
    const fn calls_from_wire(code: u16) -> ErrorCode {
        ErrorCode::from_wire(code)
    }
    const fn calls_name(this: ErrorCode) -> &'static str {
        ErrorCode::name(this)
    }
    const fn calls_meaning(this: ErrorCode) -> &'static str {
        ErrorCode::meaning(this)
    }
    const fn calls_kind(this: ErrorCode) -> ErrorKind {
        ErrorCode::kind(this)
    }
    const ALL: &'static [ErrorCode] = ErrorCode::ALL;
    fn makes_shutting_down() -> ErrorCode {
        ErrorCode::ShuttingDown
    }
    fn makes_too_many_connections() -> ErrorCode {
        ErrorCode::TooManyConnections
    }
    fn makes_too_many_subscriptions() -> ErrorCode {
        ErrorCode::TooManySubscriptions
    }
    fn makes_too_many_publishers() -> ErrorCode {
        ErrorCode::TooManyPublishers
    }
    fn makes_overloaded() -> ErrorCode {
        ErrorCode::Overloaded
    }
    fn makes_not_leader() -> ErrorCode {
        ErrorCode::NotLeader
    }
    fn makes_sequence_gap() -> ErrorCode {
        ErrorCode::SequenceGap
    }
    fn makes_too_slow() -> ErrorCode {
        ErrorCode::TooSlow
    }
    fn makes_stream_ended() -> ErrorCode {
        ErrorCode::StreamEnded
    }
    fn makes_start_beyond_end() -> ErrorCode {
        ErrorCode::StartBeyondEnd
    }
    fn makes_storage_full() -> ErrorCode {
        ErrorCode::StorageFull
    }
    fn makes_token_not_yet_valid() -> ErrorCode {
        ErrorCode::TokenNotYetValid
    }
    fn makes_no_responders() -> ErrorCode {
        ErrorCode::NoResponders
    }
    fn makes_session_expired() -> ErrorCode {
        ErrorCode::SessionExpired
    }
    fn makes_too_many_members() -> ErrorCode {
        ErrorCode::TooManyMembers
    }
    fn makes_rate_limited() -> ErrorCode {
        ErrorCode::RateLimited
    }
    fn makes_shards_grown() -> ErrorCode {
        ErrorCode::ShardsGrown
    }
    fn makes_condition_undecided() -> ErrorCode {
        ErrorCode::ConditionUndecided
    }
    fn makes_protocol_violation() -> ErrorCode {
        ErrorCode::ProtocolViolation
    }
    fn makes_unsupported_version() -> ErrorCode {
        ErrorCode::UnsupportedVersion
    }
    fn makes_unknown_frame() -> ErrorCode {
        ErrorCode::UnknownFrame
    }
    fn makes_frame_too_large() -> ErrorCode {
        ErrorCode::FrameTooLarge
    }
    fn makes_unauthenticated() -> ErrorCode {
        ErrorCode::Unauthenticated
    }
    fn makes_forbidden() -> ErrorCode {
        ErrorCode::Forbidden
    }
    fn makes_unknown_stream() -> ErrorCode {
        ErrorCode::UnknownStream
    }
    fn makes_unknown_shard() -> ErrorCode {
        ErrorCode::UnknownShard
    }
    fn makes_invalid_batch() -> ErrorCode {
        ErrorCode::InvalidBatch
    }
    fn makes_batch_too_large() -> ErrorCode {
        ErrorCode::BatchTooLarge
    }
    fn makes_record_too_large() -> ErrorCode {
        ErrorCode::RecordTooLarge
    }
    fn makes_unsupported_codec() -> ErrorCode {
        ErrorCode::UnsupportedCodec
    }
    fn makes_sequence_overlap() -> ErrorCode {
        ErrorCode::SequenceOverlap
    }
    fn makes_duplicate_forgotten() -> ErrorCode {
        ErrorCode::DuplicateForgotten
    }
    fn makes_fenced() -> ErrorCode {
        ErrorCode::Fenced
    }
    fn makes_ids_not_allowed() -> ErrorCode {
        ErrorCode::IdsNotAllowed
    }
    fn makes_too_many_ids() -> ErrorCode {
        ErrorCode::TooManyIds
    }
    fn makes_key_required() -> ErrorCode {
        ErrorCode::KeyRequired
    }
    fn makes_beyond_retention() -> ErrorCode {
        ErrorCode::BeyondRetention
    }
    fn makes_conflict() -> ErrorCode {
        ErrorCode::Conflict
    }
    fn makes_version_expired() -> ErrorCode {
        ErrorCode::VersionExpired
    }
    fn makes_policy_not_allowed() -> ErrorCode {
        ErrorCode::PolicyNotAllowed
    }
    fn makes_superseded() -> ErrorCode {
        ErrorCode::Superseded
    }
    fn makes_unknown_name() -> ErrorCode {
        ErrorCode::UnknownName
    }
    fn makes_name_not_allowed() -> ErrorCode {
        ErrorCode::NameNotAllowed
    }
    fn makes_too_many_names() -> ErrorCode {
        ErrorCode::TooManyNames
    }
    fn makes_unknown_group() -> ErrorCode {
        ErrorCode::UnknownGroup
    }
    fn makes_too_many_groups() -> ErrorCode {
        ErrorCode::TooManyGroups
    }
    fn makes_group_kind_mismatch() -> ErrorCode {
        ErrorCode::GroupKindMismatch
    }
    fn makes_not_delivered() -> ErrorCode {
        ErrorCode::NotDelivered
    }
    fn makes_not_a_request() -> ErrorCode {
        ErrorCode::NotARequest
    }
    fn makes_requests_not_allowed() -> ErrorCode {
        ErrorCode::RequestsNotAllowed
    }
    fn makes_upgrade_in_progress() -> ErrorCode {
        ErrorCode::UpgradeInProgress
    }
    fn makes_search_too_long() -> ErrorCode {
        ErrorCode::SearchTooLong
    }
    fn makes_unknown_producer() -> ErrorCode {
        ErrorCode::UnknownProducer
    }
    fn makes_log_failed() -> ErrorCode {
        ErrorCode::LogFailed
    }
    fn makes_outcome_unknown() -> ErrorCode {
        ErrorCode::OutcomeUnknown
    }
    fn makes_internal() -> ErrorCode {
        ErrorCode::Internal
    }
    fn makes_unlisted(value: u16) -> ErrorCode {
        ErrorCode::Unlisted(value)
    }
    fn is(value: ErrorCode) {
        fn all<T: Clone + Debug + Display + Hash + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod error_kind {
    use super::*;

    const fn calls_as_str(this: ErrorKind) -> &'static str {
        ErrorKind::as_str(this)
    }
    fn makes_retry() -> ErrorKind {
        ErrorKind::Retry
    }
    fn makes_do_not_retry() -> ErrorKind {
        ErrorKind::DoNotRetry
    }
    fn makes_unknown() -> ErrorKind {
        ErrorKind::Unknown
    }
    fn matches(value: ErrorKind) {
        match value {
            ErrorKind::Retry { .. } => (),
            ErrorKind::DoNotRetry { .. } => (),
            ErrorKind::Unknown { .. } => (),
        }
    }
    fn is(value: ErrorKind) {
        fn all<T: Clone + Debug + Display + Hash + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod filter_error {
    use super::*;

    fn makes_empty() -> FilterError {
        FilterError::Empty
    }
    fn makes_too_many(count: usize) -> FilterError {
        FilterError::TooMany { count }
    }
    fn makes_too_long(bytes: usize) -> FilterError {
        FilterError::TooLong { bytes }
    }
    fn makes_not_allowed() -> FilterError {
        FilterError::NotAllowed
    }
    fn matches(value: FilterError) {
        match value {
            FilterError::Empty { .. } => (),
            FilterError::TooMany { .. } => (),
            FilterError::TooLong { .. } => (),
            FilterError::NotAllowed { .. } => (),
        }
    }
    fn is(value: FilterError) {
        fn all<T: Clone + Debug + Display + Error + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod gap {
    use super::*;

    fn calls_records(this: &Gap) -> Option<u64> {
        Gap::records(this)
    }
    fn reads_shard(value: Gap) -> u32 {
        value.shard
    }
    fn reads_from(value: Gap) -> u64 {
        value.from
    }
    fn reads_to(value: Gap) -> Option<u64> {
        value.to
    }
    fn reads_reason(value: Gap) -> GapReason {
        value.reason
    }
    fn reads_lost(value: Gap) -> Lost {
        value.lost
    }
    fn makes(fshard: u32, ffrom: u64, fto: Option<u64>, freason: GapReason, flost: Lost) -> Gap {
        Gap {
            shard: fshard,
            from: ffrom,
            to: fto,
            reason: freason,
            lost: flost,
        }
    }
    fn is(value: Gap) {
        fn all<T: Clone + Debug + Display + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod gap_reason {
    use super::*;

    const fn calls_to_wire(this: GapReason) -> u8 {
        GapReason::to_wire(this)
    }
    const fn calls_from_wire(number: u8) -> GapReason {
        GapReason::from_wire(number)
    }
    fn makes_drop_new() -> GapReason {
        GapReason::DropNew
    }
    fn makes_drop_old() -> GapReason {
        GapReason::DropOld
    }
    fn makes_not_kept() -> GapReason {
        GapReason::NotKept
    }
    fn makes_former_incarnation() -> GapReason {
        GapReason::FormerIncarnation
    }
    fn makes_damaged() -> GapReason {
        GapReason::Damaged
    }
    fn makes_unlisted(value: u8) -> GapReason {
        GapReason::Unlisted(value)
    }
    fn is(value: GapReason) {
        fn all<T: Clone + Debug + Hash + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod group_builder {
    use super::*;

    fn calls_start(this: GroupBuilder, start: Start) -> GroupBuilder {
        GroupBuilder::start(this, start)
    }
    fn calls_policy(this: GroupBuilder, policy: SlowPolicy) -> GroupBuilder {
        GroupBuilder::policy(this, policy)
    }
    fn calls_window_bytes(this: GroupBuilder, bytes: u64) -> GroupBuilder {
        GroupBuilder::window_bytes(this, bytes)
    }
    fn calls_ordered(this: GroupBuilder) -> GroupBuilder {
        GroupBuilder::ordered(this)
    }
    fn calls_keys_at_once(this: GroupBuilder, keys: usize) -> GroupBuilder {
        GroupBuilder::keys_at_once(this, keys)
    }
    fn calls_wait_for_deliver_at(this: GroupBuilder) -> GroupBuilder {
        GroupBuilder::wait_for_deliver_at(this)
    }
    fn calls_shard_changes(this: GroupBuilder) -> GroupBuilder {
        GroupBuilder::shard_changes(this)
    }
    fn calls_max_in_flight(this: GroupBuilder, records: usize) -> GroupBuilder {
        GroupBuilder::max_in_flight(this, records)
    }
    fn calls_ack_timeout(this: GroupBuilder, timeout: Duration) -> GroupBuilder {
        GroupBuilder::ack_timeout(this, timeout)
    }
    fn calls_session_timeout(this: GroupBuilder, timeout: Duration) -> GroupBuilder {
        GroupBuilder::session_timeout(this, timeout)
    }
    fn calls_dead_letters(this: GroupBuilder, stream: &str, max_attempts: u32) -> GroupBuilder {
        GroupBuilder::dead_letters(this, stream, max_attempts)
    }
    fn calls_open(this: GroupBuilder) -> impl Future<Output = Result<Member, SubscribeError>> + Send {
        GroupBuilder::open(this)
    }
    fn is(value: GroupBuilder) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod group_error {
    use super::*;

    fn calls_kind(this: &GroupError) -> ErrorKind {
        GroupError::kind(this)
    }
    fn makes_name(name: String) -> GroupError {
        GroupError::Name { name }
    }
    fn makes_zero(setting: &'static str) -> GroupError {
        GroupError::Zero { setting }
    }
    fn makes_session_timeout() -> GroupError {
        GroupError::SessionTimeout
    }
    fn makes_reserved_name() -> GroupError {
        GroupError::ReservedName
    }
    fn makes_conflict(one: &'static str, other: &'static str) -> GroupError {
        GroupError::Conflict { one, other }
    }
    fn makes_keys_without_order() -> GroupError {
        GroupError::KeysWithoutOrder
    }
    fn makes_dead_letter_loop(stream: String) -> GroupError {
        GroupError::DeadLetterLoop { stream }
    }
    fn makes_dead_letter_stream(stream: String, error: Box<PublishError>) -> GroupError {
        GroupError::DeadLetterStream { stream, error }
    }
    fn makes_unsupported() -> GroupError {
        GroupError::Unsupported
    }
    fn makes_acks_not_stored(waited: Duration) -> GroupError {
        GroupError::AcksNotStored { waited }
    }
    fn is(value: GroupError) {
        fn all<T: Clone + Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod group_event {
    use super::*;

    fn makes_job(value: Job) -> GroupEvent {
        GroupEvent::Job(value)
    }
    fn makes_gap(value: Gap) -> GroupEvent {
        GroupEvent::Gap(value)
    }
    fn matches(value: GroupEvent) {
        match value {
            GroupEvent::Job { .. } => (),
            GroupEvent::Gap { .. } => (),
        }
    }
    fn is(value: GroupEvent) {
        fn all<T: Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod header {
    use super::*;

    fn reads_name<'a>(value: Header<'a>) -> &'a str {
        value.name
    }
    fn reads_value<'a>(value: Header<'a>) -> &'a [u8] {
        value.value
    }
    fn makes<'a>(fname: &'a str, fvalue: &'a [u8]) -> Header<'a> {
        Header {
            name: fname,
            value: fvalue,
        }
    }
    fn is<'a>(value: Header<'a>) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod headers {
    use super::*;

    const fn calls_from_encoded<'a>(count: usize, bytes: &'a [u8]) -> Headers<'a> {
        Headers::from_encoded(count, bytes)
    }
    const fn calls_encoded<'a>(this: &Headers<'a>) -> &'a [u8] {
        Headers::encoded(this)
    }
    fn is<'a>(value: Headers<'a>) {
        fn all<
            T: Clone
                + Debug
                + Default
                + ExactSizeIterator
                + Iterator
                + PartialEq
                + Copy
                + Eq
                + Send
                + Sync
                + Unpin,
        >(
            _: T,
        ) {
        }
        all(value)
    }
}

mod id_ack {
    use super::*;

    fn calls_try_take(this: &IdAck) -> Option<Result<IdReceipt, PublishError>> {
        IdAck::try_take(this)
    }
    fn is(value: IdAck) {
        fn all<T: Debug + Future + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: IdAck) -> impl From<Ack> {
        value
    }
}

mod id_header {
    use super::*;

    const USED: &'static str = felix_client::ID_HEADER;
}

mod id_receipt {
    use super::*;

    fn reads_shard(value: IdReceipt) -> u32 {
        value.shard
    }
    fn reads_offset(value: IdReceipt) -> u64 {
        value.offset
    }
    fn reads_reached(value: IdReceipt) -> Reached {
        value.reached
    }
    fn reads_duplicate(value: IdReceipt) -> bool {
        value.duplicate
    }
    fn is(value: IdReceipt) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: IdReceipt) -> impl From<Receipt> {
        value
    }
    fn is1(value: IdReceipt) -> impl From<VersionedReceipt> {
        value
    }
}

mod incarnation {
    use super::*;

    fn reads_0(value: Incarnation) -> u128 {
        value.0
    }
    fn makes(f0: u128) -> Incarnation {
        Incarnation { 0: f0 }
    }
    fn is(value: Incarnation) {
        fn all<
            T: Clone
                + Debug
                + Default
                + Display
                + FromStr
                + Hash
                + Ord
                + PartialEq
                + PartialOrd
                + Copy
                + Eq
                + Send
                + Sync
                + Unpin,
        >(
            _: T,
        ) {
        }
        all(value)
    }
}

mod job {
    use super::*;

    fn calls_record<'s>(this: &'s Job) -> &'s Received {
        Job::record(this)
    }
    fn calls_shard(this: &Job) -> u32 {
        Job::shard(this)
    }
    fn calls_offset(this: &Job) -> u64 {
        Job::offset(this)
    }
    fn calls_attempt(this: &Job) -> u32 {
        Job::attempt(this)
    }
    fn calls_is_last_attempt(this: &Job) -> bool {
        Job::is_last_attempt(this)
    }
    fn calls_deliver_at(this: &Job) -> Option<SystemTime> {
        Job::deliver_at(this)
    }
    fn calls_is_request(this: &Job) -> bool {
        Job::is_request(this)
    }
    fn calls_deadline(this: &Job) -> Option<Instant> {
        Job::deadline(this)
    }
    fn calls_ack(this: Job) -> () {
        Job::ack(this)
    }
    fn calls_nack(this: Job) -> () {
        Job::nack(this)
    }
    fn calls_nack_with_reason(this: Job, reason: &str) -> () {
        Job::nack_with_reason(this, reason)
    }
    fn calls_nack_after(this: Job, delay: Duration) -> () {
        Job::nack_after(this, delay)
    }
    fn calls_nack_after_with_reason(this: Job, delay: Duration, reason: &str) -> () {
        Job::nack_after_with_reason(this, delay, reason)
    }
    fn calls_release(this: Job) -> () {
        Job::release(this)
    }
    fn calls_postpone(this: Job, until: SystemTime) -> Result<(), SettleError> {
        Job::postpone(this, until)
    }
    fn calls_reject(this: Job, reason: &str) -> Result<(), SettleError> {
        Job::reject(this, reason)
    }
    fn calls_extend(this: &Job, time: Duration) -> () {
        Job::extend(this, time)
    }
    fn calls_reply<'a>(this: Job, value: impl Into<Payload<'a>>) -> Result<(), ReplyError> {
        Job::reply(this, value)
    }
    fn is(value: Job) {
        fn all<T: Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod lost {
    use super::*;

    fn makes_exactly(value: u64) -> Lost {
        Lost::Exactly(value)
    }
    fn makes_at_most(value: u64) -> Lost {
        Lost::AtMost(value)
    }
    fn makes_unknown() -> Lost {
        Lost::Unknown
    }
    fn matches(value: Lost) {
        match value {
            Lost::Exactly { .. } => (),
            Lost::AtMost { .. } => (),
            Lost::Unknown { .. } => (),
        }
    }
    fn is(value: Lost) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod member {
    use super::*;

    fn calls_next(this: &Member) -> impl Future<Output = Result<Option<GroupEvent>, SubscribeError>> + Send {
        Member::next(this)
    }
    fn calls_try_next(
        this: &Member,
    ) -> impl Future<Output = Result<Option<GroupEvent>, SubscribeError>> + Send {
        Member::try_next(this)
    }
    fn calls_next_buffered(this: &Member) -> Option<GroupEvent> {
        Member::next_buffered(this)
    }
    fn calls_next_shard_change(this: &Member) -> impl Future<Output = Option<ShardChange>> + Send {
        Member::next_shard_change(this)
    }
    fn calls_close(this: &Member) -> impl Future<Output = Result<(), SubscribeError>> + Send {
        Member::close(this)
    }
    fn calls_begin_close(this: &Member) -> () {
        Member::begin_close(this)
    }
    fn calls_leave(this: &Member) -> () {
        Member::leave(this)
    }
    fn is(value: Member) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod metadata {
    use super::*;

    fn reads_stream(value: Metadata) -> StreamName {
        value.stream
    }
    fn reads_incarnation(value: Metadata) -> Incarnation {
        value.incarnation
    }
    fn reads_class(value: Metadata) -> StreamClass {
        value.class
    }
    fn reads_shards(value: Metadata) -> u32 {
        value.shards
    }
    fn makes(fstream: StreamName, fincarnation: Incarnation, fclass: StreamClass, fshards: u32) -> Metadata {
        Metadata {
            stream: fstream,
            incarnation: fincarnation,
            class: fclass,
            shards: fshards,
        }
    }
    fn is(value: Metadata) {
        fn all<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod metadata_error {
    use super::*;

    fn calls_kind(this: &MetadataError) -> ErrorKind {
        MetadataError::kind(this)
    }
    fn makes_name(value: NameError) -> MetadataError {
        MetadataError::Name(value)
    }
    fn makes_connect(value: ConnectError) -> MetadataError {
        MetadataError::Connect(value)
    }
    fn makes_refused(code: ErrorCode, message: String) -> MetadataError {
        MetadataError::Refused { code, message }
    }
    fn is(value: MetadataError) {
        fn all<T: Clone + Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: MetadataError) -> impl From<ConnectError> {
        value
    }
    fn is3(value: MetadataError) -> impl From<NameError> {
        value
    }
}

mod name_error {
    use super::*;

    fn makes_empty() -> NameError {
        NameError::Empty
    }
    fn makes_too_long(bytes: usize) -> NameError {
        NameError::TooLong { bytes }
    }
    fn makes_character(at: usize) -> NameError {
        NameError::Character { at }
    }
    fn makes_edge() -> NameError {
        NameError::Edge
    }
    fn matches(value: NameError) {
        match value {
            NameError::Empty { .. } => (),
            NameError::TooLong { .. } => (),
            NameError::Character { .. } => (),
            NameError::Edge { .. } => (),
        }
    }
    fn is(value: NameError) {
        fn all<T: Clone + Debug + Display + Error + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod nanos {
    use super::*;

    fn reads_0(value: Nanos) -> u64 {
        value.0
    }
    fn makes(f0: u64) -> Nanos {
        Nanos { 0: f0 }
    }
    fn is(value: Nanos) {
        fn all<
            T: Clone
                + Debug
                + Default
                + Display
                + Hash
                + Ord
                + PartialEq
                + PartialOrd
                + Copy
                + Eq
                + Send
                + Sync
                + Unpin,
        >(
            _: T,
        ) {
        }
        all(value)
    }
}

mod parse_position_error {
    use super::*;

    fn is(value: ParsePositionError) {
        fn all<T: Clone + Debug + Display + Error + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod parse_transport_error {
    use super::*;

    fn is(value: ParseTransportError) {
        fn all<T: Clone + Debug + Display + Error + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod parse_version_error {
    use super::*;

    fn is(value: ParseVersionError) {
        fn all<T: Clone + Debug + Display + Error + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod payload {
    use super::*;

    fn makes_borrowed<'a>(value: &'a [u8]) -> Payload<'a> {
        Payload::Borrowed(value)
    }
    fn makes_vec<'a>(value: Vec<u8>) -> Payload<'a> {
        Payload::Vec(value)
    }
    fn makes_shared<'a>(value: Bytes) -> Payload<'a> {
        Payload::Shared(value)
    }
    fn matches<'a>(value: Payload<'a>) {
        match value {
            Payload::Borrowed { .. } => (),
            Payload::Vec { .. } => (),
            Payload::Shared { .. } => (),
        }
    }
    fn is<'a>(value: Payload<'a>) {
        fn all<T: Clone + Debug + Deref + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'a>(value: Payload<'a>) -> impl From<&'a [u8]> {
        value
    }
    fn is1<'a, const N: usize>(value: Payload<'a>) -> impl From<&'a [u8; N]> {
        value
    }
    fn is2<'a>(value: Payload<'a>) -> impl From<&'a String> {
        value
    }
    fn is3<'a>(value: Payload<'a>) -> impl From<&'a Vec<u8>> {
        value
    }
    fn is4<'a>(value: Payload<'a>) -> impl From<&'a str> {
        value
    }
    fn is5(value: Payload<'static>) -> impl From<Bytes> {
        value
    }
    fn is6(value: Payload<'static>) -> impl From<String> {
        value
    }
    fn is7(value: Payload<'static>) -> impl From<Vec<u8>> {
        value
    }
}

mod position {
    use super::*;

    fn calls_load(path: impl AsRef<Path>) -> std::io::Result<Option<Position>> {
        Position::load(path)
    }
    fn calls_save(this: &Position, path: impl AsRef<Path>) -> std::io::Result<()> {
        Position::save(this, path)
    }
    fn calls_offsets(this: &Position) -> impl Iterator<Item = u64> {
        Position::offsets(this)
    }
    fn is(value: Position) {
        fn all<T: Clone + Debug + Display + FromStr + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod publish_error {
    use super::*;

    fn calls_is_conflict(this: &PublishError) -> bool {
        PublishError::is_conflict(this)
    }
    fn calls_needs_new_version(this: &PublishError) -> bool {
        PublishError::needs_new_version(this)
    }
    fn calls_kind(this: &PublishError) -> ErrorKind {
        PublishError::kind(this)
    }
    fn makes_name(value: NameError) -> PublishError {
        PublishError::Name(value)
    }
    fn makes_connect(value: ConnectError) -> PublishError {
        PublishError::Connect(value)
    }
    fn makes_refused(code: ErrorCode, detail: u64) -> PublishError {
        PublishError::Refused { code, detail }
    }
    fn makes_record_too_large(bytes: usize, limit: usize) -> PublishError {
        PublishError::RecordTooLarge { bytes, limit }
    }
    fn makes_record(reason: String) -> PublishError {
        PublishError::Record { reason }
    }
    fn makes_timed_out(waited: Duration) -> PublishError {
        PublishError::TimedOut { waited }
    }
    fn makes_outcome_unknown(reason: String) -> PublishError {
        PublishError::OutcomeUnknown { reason }
    }
    fn makes_new_incarnation() -> PublishError {
        PublishError::NewIncarnation
    }
    fn makes_shards_changed(shards: u32) -> PublishError {
        PublishError::ShardsChanged { shards }
    }
    fn makes_other_publisher() -> PublishError {
        PublishError::OtherPublisher
    }
    fn makes_not_acknowledged(records: u64, error: Box<PublishError>) -> PublishError {
        PublishError::NotAcknowledged { records, error }
    }
    fn makes_not_sent(reason: String) -> PublishError {
        PublishError::NotSent { reason }
    }
    fn makes_closed() -> PublishError {
        PublishError::Closed
    }
    fn makes_no_reply(waited: Duration) -> PublishError {
        PublishError::NoReply { waited }
    }
    fn makes_reply_lost() -> PublishError {
        PublishError::ReplyLost
    }
    fn makes_responders_overloaded() -> PublishError {
        PublishError::RespondersOverloaded
    }
    fn makes_zero_timeout() -> PublishError {
        PublishError::ZeroTimeout
    }
    fn makes_requests_unsupported() -> PublishError {
        PublishError::RequestsUnsupported
    }
    fn makes_ids_unsupported() -> PublishError {
        PublishError::IdsUnsupported
    }
    fn makes_conditions_unsupported() -> PublishError {
        PublishError::ConditionsUnsupported
    }
    fn is(value: PublishError) {
        fn all<T: Clone + Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: PublishError) -> impl From<ConnectError> {
        value
    }
    fn is1(value: PublishError) -> impl From<MetadataError> {
        value
    }
    fn is2(value: PublishError) -> impl From<NameError> {
        value
    }
    fn is4(value: PublishError) -> impl From<PushBatchError> {
        value
    }
}

mod publisher {
    use super::*;

    fn calls_send_if_unchanged(
        this: &Publisher,
        version: Version,
        record: Record<'_>,
    ) -> impl Future<Output = Result<VersionedAck, PublishError>> + Send {
        Publisher::send_if_unchanged(this, version, record)
    }
    fn calls_send_batch_if_unchanged(
        this: &Publisher,
        version: Version,
        batch: Batch,
    ) -> impl Future<Output = Result<VersionedAck, PublishError>> + Send {
        Publisher::send_batch_if_unchanged(this, version, batch)
    }
    fn calls_send_with_id(
        this: &Publisher,
        id: impl AsRef<[u8]> + Send,
        record: Record<'_>,
    ) -> impl Future<Output = Result<IdAck, PublishError>> + Send {
        Publisher::send_with_id(this, id, record)
    }
    fn calls_try_send_with_id(
        this: &Publisher,
        id: impl AsRef<[u8]>,
        record: &Record<'_>,
    ) -> Result<IdAck, TrySendError> {
        Publisher::try_send_with_id(this, id, record)
    }
    fn calls_deduplication_window(this: &Publisher) -> Option<u32> {
        Publisher::deduplication_window(this)
    }
    fn calls_unreachable_shards(this: &Publisher) -> Vec<u32> {
        Publisher::unreachable_shards(this)
    }
    fn calls_unacknowledged_bytes(this: &Publisher) -> u64 {
        Publisher::unacknowledged_bytes(this)
    }
    fn calls_send(
        this: &Publisher,
        record: Record<'_>,
    ) -> impl Future<Output = Result<Ack, PublishError>> + Send {
        Publisher::send(this, record)
    }
    fn calls_try_send(this: &Publisher, record: &Record<'_>) -> Result<Ack, TrySendError> {
        Publisher::try_send(this, record)
    }
    fn calls_batch(this: &Publisher) -> Batch {
        Publisher::batch(this)
    }
    fn calls_fill(
        this: &Publisher,
        batch: &mut Batch,
        record: &Record<'_>,
    ) -> impl Future<Output = Result<Option<Ack>, PublishError>> + Send {
        Publisher::fill(this, batch, record)
    }
    fn calls_send_batch(
        this: &Publisher,
        batch: Batch,
    ) -> impl Future<Output = Result<Ack, PublishError>> + Send {
        Publisher::send_batch(this, batch)
    }
    fn calls_flush(this: &Publisher) -> impl Future<Output = Result<(), PublishError>> + Send {
        Publisher::flush(this)
    }
    fn calls_throttled(this: &Publisher) -> Option<u64> {
        Publisher::throttled(this)
    }
    fn calls_close(this: Publisher) -> impl Future<Output = Result<(), PublishError>> + Send {
        Publisher::close(this)
    }
    fn calls_begin_close(this: &Publisher) -> () {
        Publisher::begin_close(this)
    }
    fn is(value: Publisher) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod publisher_builder {
    use super::*;

    fn calls_batch_records(this: PublisherBuilder, records: u32) -> PublisherBuilder {
        PublisherBuilder::batch_records(this, records)
    }
    fn calls_batch_bytes(this: PublisherBuilder, bytes: usize) -> PublisherBuilder {
        PublisherBuilder::batch_bytes(this, bytes)
    }
    fn calls_buffer_bytes(this: PublisherBuilder, bytes: usize) -> PublisherBuilder {
        PublisherBuilder::buffer_bytes(this, bytes)
    }
    fn calls_linger(this: PublisherBuilder, linger: Duration) -> PublisherBuilder {
        PublisherBuilder::linger(this, linger)
    }
    fn calls_open(this: PublisherBuilder) -> impl Future<Output = Result<Publisher, PublishError>> + Send {
        PublisherBuilder::open(this)
    }
    fn is(value: PublisherBuilder) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod push_batch_error {
    use super::*;

    fn makes_full() -> PushBatchError {
        PushBatchError::Full
    }
    fn makes_record_too_large(bytes: usize, limit: usize) -> PushBatchError {
        PushBatchError::RecordTooLarge { bytes, limit }
    }
    fn makes_record(value: PushError) -> PushBatchError {
        PushBatchError::Record(value)
    }
    fn makes_other_shard(key_shard: u32, batch_shard: u32) -> PushBatchError {
        PushBatchError::OtherShard {
            key_shard,
            batch_shard,
        }
    }
    fn makes_beyond_retention(seconds: u64) -> PushBatchError {
        PushBatchError::BeyondRetention { seconds }
    }
    fn is(value: PushBatchError) {
        fn all<T: Clone + Debug + Display + Error + Copy + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod push_error {
    use super::*;

    fn makes_full() -> PushError {
        PushError::Full
    }
    fn makes_too_large(bytes: usize, limit: usize) -> PushError {
        PushError::TooLarge { bytes, limit }
    }
    fn makes_key() -> PushError {
        PushError::Key
    }
    fn makes_header_count() -> PushError {
        PushError::HeaderCount
    }
    fn makes_header_name() -> PushError {
        PushError::HeaderName
    }
    fn matches(value: PushError) {
        match value {
            PushError::Full { .. } => (),
            PushError::TooLarge { .. } => (),
            PushError::Key { .. } => (),
            PushError::HeaderCount { .. } => (),
            PushError::HeaderName { .. } => (),
        }
    }
    fn is(value: PushError) {
        fn all<T: Clone + Debug + Display + Error + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod reached {
    use super::*;

    fn makes_in_memory() -> Reached {
        Reached::InMemory
    }
    fn makes_synced() -> Reached {
        Reached::Synced
    }
    fn makes_quorum() -> Reached {
        Reached::Quorum
    }
    fn matches(value: Reached) {
        match value {
            Reached::InMemory { .. } => (),
            Reached::Synced { .. } => (),
            Reached::Quorum { .. } => (),
        }
    }
    fn is(value: Reached) {
        fn all<T: Clone + Debug + Hash + Ord + PartialEq + PartialOrd + Copy + Eq + Send + Sync + Unpin>(
            _: T,
        ) {
        }
        all(value)
    }
}

mod receipt {
    use super::*;

    fn reads_shard(value: Receipt) -> u32 {
        value.shard
    }
    fn reads_offset(value: Receipt) -> u64 {
        value.offset
    }
    fn reads_reached(value: Receipt) -> Reached {
        value.reached
    }
    fn is(value: Receipt) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod received {
    use super::*;

    fn calls_deliver_at(this: &Received) -> Option<SystemTime> {
        Received::deliver_at(this)
    }
    fn reads_shard(value: Received) -> u32 {
        value.shard
    }
    fn reads_offset(value: Received) -> u64 {
        value.offset
    }
    fn reads_timestamp(value: Received) -> Nanos {
        value.timestamp
    }
    fn reads_key(value: Received) -> Option<Bytes> {
        value.key
    }
    fn reads_value(value: Received) -> Bytes {
        value.value
    }
    fn reads_deletes(value: Received) -> bool {
        value.deletes
    }
    fn reads_headers(value: Received) -> ReceivedHeaders {
        value.headers
    }
    fn makes(
        fshard: u32,
        foffset: u64,
        ftimestamp: Nanos,
        fkey: Option<Bytes>,
        fvalue: Bytes,
        fdeletes: bool,
        fheaders: ReceivedHeaders,
    ) -> Received {
        Received {
            shard: fshard,
            offset: foffset,
            timestamp: ftimestamp,
            key: fkey,
            value: fvalue,
            deletes: fdeletes,
            headers: fheaders,
        }
    }
    fn is(value: Received) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod received_batch {
    use super::*;

    fn calls_shard(this: &ReceivedBatch) -> u32 {
        ReceivedBatch::shard(this)
    }
    fn calls_records<'s>(
        this: &'s ReceivedBatch,
    ) -> impl Iterator<Item = Result<ReceivedRef<'s>, SubscribeError>> {
        ReceivedBatch::records(this)
    }
    fn is(value: ReceivedBatch) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod received_headers {
    use super::*;

    fn calls_len(this: &ReceivedHeaders) -> usize {
        ReceivedHeaders::len(this)
    }
    fn calls_is_empty(this: &ReceivedHeaders) -> bool {
        ReceivedHeaders::is_empty(this)
    }
    fn calls_iter<'s>(this: &'s ReceivedHeaders) -> impl Iterator<Item = Header<'s>> {
        ReceivedHeaders::iter(this)
    }
    fn calls_get<'s>(this: &'s ReceivedHeaders, name: &str) -> Option<&'s [u8]> {
        ReceivedHeaders::get(this, name)
    }
    fn is(value: ReceivedHeaders) {
        fn all<T: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod received_ref {
    use super::*;

    fn calls_to_received<'a>(this: &ReceivedRef<'a>) -> Received {
        ReceivedRef::to_received(this)
    }
    fn reads_shard<'a>(value: ReceivedRef<'a>) -> u32 {
        value.shard
    }
    fn reads_offset<'a>(value: ReceivedRef<'a>) -> u64 {
        value.offset
    }
    fn reads_timestamp<'a>(value: ReceivedRef<'a>) -> Nanos {
        value.timestamp
    }
    fn reads_key<'a>(value: ReceivedRef<'a>) -> Option<&'a [u8]> {
        value.key
    }
    fn reads_value<'a>(value: ReceivedRef<'a>) -> &'a [u8] {
        value.value
    }
    fn reads_deletes<'a>(value: ReceivedRef<'a>) -> bool {
        value.deletes
    }
    fn reads_headers<'a>(value: ReceivedRef<'a>) -> Headers<'a> {
        value.headers
    }
    fn is<'a>(value: ReceivedRef<'a>) {
        fn all<T: Clone + Debug + Copy + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod record {
    use super::*;

    fn calls_new<'a>(value: impl Into<Payload<'a>>) -> Record<'a> {
        Record::new(value)
    }
    fn calls_deletion<'a>(key: impl Into<Payload<'a>>) -> Record<'a> {
        Record::deletion(key)
    }
    fn calls_key<'a>(this: Record<'a>, key: impl Into<Payload<'a>>) -> Record<'a> {
        Record::key(this, key)
    }
    fn calls_header<'a>(this: Record<'a>, name: &'a str, value: impl Into<Payload<'a>>) -> Record<'a> {
        Record::header(this, name, value)
    }
    fn calls_headers<'a>(this: Record<'a>, headers: &'a [Header<'a>]) -> Record<'a> {
        Record::headers(this, headers)
    }
    fn calls_timestamp<'a>(this: Record<'a>, timestamp: Nanos) -> Record<'a> {
        Record::timestamp(this, timestamp)
    }
    fn calls_deliver_at<'a>(this: Record<'a>, time: SystemTime) -> Record<'a> {
        Record::deliver_at(this, time)
    }
    fn is<'a>(value: Record<'a>) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod reply_error {
    use super::*;

    fn calls_into_job(this: ReplyError) -> Job {
        ReplyError::into_job(this)
    }
    fn calls_code(this: &ReplyError) -> ErrorCode {
        ReplyError::code(this)
    }
    fn calls_kind(this: &ReplyError) -> ErrorKind {
        ReplyError::kind(this)
    }
    fn is(value: ReplyError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod requester {
    use super::*;

    fn calls_request(
        this: &Requester,
        record: Record<'_>,
    ) -> impl Future<Output = Result<Bytes, PublishError>> + Send {
        Requester::request(this, record)
    }
    fn is(value: Requester) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod requester_builder {
    use super::*;

    fn calls_timeout(this: RequesterBuilder, timeout: Duration) -> RequesterBuilder {
        RequesterBuilder::timeout(this, timeout)
    }
    fn calls_open(this: RequesterBuilder) -> impl Future<Output = Result<Requester, PublishError>> + Send {
        RequesterBuilder::open(this)
    }
    fn is(value: RequesterBuilder) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod settle_error {
    use super::*;

    fn calls_into_job(this: SettleError) -> Job {
        SettleError::into_job(this)
    }
    fn calls_code(this: &SettleError) -> Option<ErrorCode> {
        SettleError::code(this)
    }
    fn calls_kind(this: &SettleError) -> ErrorKind {
        SettleError::kind(this)
    }
    fn is(value: SettleError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod shard_change {
    use super::*;

    fn calls_shard(this: &ShardChange) -> u32 {
        ShardChange::shard(this)
    }
    fn calls_is_gained(this: &ShardChange) -> bool {
        ShardChange::is_gained(this)
    }
    fn is(value: ShardChange) {
        fn all<T: Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod slow_policy {
    use super::*;

    const fn calls_as_str(this: SlowPolicy) -> &'static str {
        SlowPolicy::as_str(this)
    }
    fn makes_block() -> SlowPolicy {
        SlowPolicy::Block
    }
    fn makes_drop_new() -> SlowPolicy {
        SlowPolicy::DropNew
    }
    fn makes_drop_old() -> SlowPolicy {
        SlowPolicy::DropOld
    }
    fn matches(value: SlowPolicy) {
        match value {
            SlowPolicy::Block { .. } => (),
            SlowPolicy::DropNew { .. } => (),
            SlowPolicy::DropOld { .. } => (),
        }
    }
    fn is(value: SlowPolicy) {
        fn all<T: Clone + Debug + Hash + Ord + PartialEq + PartialOrd + Copy + Eq + Send + Sync + Unpin>(
            _: T,
        ) {
        }
        all(value)
    }
}

mod slow_tcp {
    use super::*;

    fn reads_udp_bytes_per_second(value: SlowTcp) -> u64 {
        value.udp_bytes_per_second
    }
    fn reads_tcp_bytes_per_second(value: SlowTcp) -> u64 {
        value.tcp_bytes_per_second
    }
    fn is(value: SlowTcp) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod start {
    use super::*;

    fn makes_latest() -> Start {
        Start::Latest
    }
    fn makes_earliest() -> Start {
        Start::Earliest
    }
    fn makes_offset(value: u64) -> Start {
        Start::Offset(value)
    }
    fn makes_time(value: Nanos) -> Start {
        Start::Time(value)
    }
    fn makes_last(value: u64) -> Start {
        Start::Last(value)
    }
    fn is(value: Start) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod state_changes {
    use super::*;

    fn calls_next(this: &mut StateChanges) -> impl Future<Output = Option<ClientState>> + Send {
        StateChanges::next(this)
    }
    fn is(value: StateChanges) {
        fn all<T: Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod stream_class {
    use super::*;

    fn makes_memory() -> StreamClass {
        StreamClass::Memory
    }
    fn makes_durable() -> StreamClass {
        StreamClass::Durable
    }
    fn makes_quorum() -> StreamClass {
        StreamClass::Quorum
    }
    fn makes_unlisted(value: u8) -> StreamClass {
        StreamClass::Unlisted(value)
    }
    fn is(value: StreamClass) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod stream_name {
    use super::*;

    fn calls_new(name: &str) -> Result<StreamName, NameError> {
        StreamName::new(name)
    }
    fn calls_in_catalogue(name: &str) -> Result<StreamName, NameError> {
        StreamName::in_catalogue(name)
    }
    fn calls_is_internal(this: &StreamName) -> bool {
        StreamName::is_internal(this)
    }
    fn calls_is_plain(this: &StreamName) -> bool {
        StreamName::is_plain(this)
    }
    fn calls_as_str<'s>(this: &'s StreamName) -> &'s str {
        StreamName::as_str(this)
    }
    fn is(value: StreamName) {
        fn all<
            T: Clone
                + Debug
                + Display
                + FromStr
                + Hash
                + Ord
                + PartialEq
                + PartialOrd
                + Eq
                + Send
                + Sync
                + Unpin,
        >(
            _: T,
        ) {
        }
        all(value)
    }
    fn is0(value: StreamName) -> impl AsRef<str> {
        value
    }
    fn is1(value: StreamName) -> impl Borrow<str> {
        value
    }
}

mod subscribe_builder {
    use super::*;

    fn calls_group(this: SubscribeBuilder, name: &str) -> GroupBuilder {
        SubscribeBuilder::group(this, name)
    }
    fn calls_key(this: SubscribeBuilder, key: impl AsRef<[u8]>) -> SubscribeBuilder {
        SubscribeBuilder::key(this, key)
    }
    fn calls_prefix(this: SubscribeBuilder, prefix: impl AsRef<[u8]>) -> SubscribeBuilder {
        SubscribeBuilder::prefix(this, prefix)
    }
    fn calls_start(this: SubscribeBuilder, start: Start) -> SubscribeBuilder {
        SubscribeBuilder::start(this, start)
    }
    fn calls_name(this: SubscribeBuilder, name: &str) -> SubscribeBuilder {
        SubscribeBuilder::name(this, name)
    }
    fn calls_shard(this: SubscribeBuilder, shard: u32) -> SubscribeBuilder {
        SubscribeBuilder::shard(this, shard)
    }
    fn calls_resume(this: SubscribeBuilder, position: Position) -> SubscribeBuilder {
        SubscribeBuilder::resume(this, position)
    }
    fn calls_policy(this: SubscribeBuilder, policy: SlowPolicy) -> SubscribeBuilder {
        SubscribeBuilder::policy(this, policy)
    }
    fn calls_window_bytes(this: SubscribeBuilder, bytes: u64) -> SubscribeBuilder {
        SubscribeBuilder::window_bytes(this, bytes)
    }
    fn calls_until_end(this: SubscribeBuilder) -> SubscribeBuilder {
        SubscribeBuilder::until_end(this)
    }
    fn calls_open(
        this: SubscribeBuilder,
    ) -> impl Future<Output = Result<Subscription, SubscribeError>> + Send {
        SubscribeBuilder::open(this)
    }
    fn is(value: SubscribeBuilder) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod subscribe_error {
    use super::*;

    fn calls_kind(this: &SubscribeError) -> ErrorKind {
        SubscribeError::kind(this)
    }
    fn makes_name(value: NameError) -> SubscribeError {
        SubscribeError::Name(value)
    }
    fn makes_connect(value: ConnectError) -> SubscribeError {
        SubscribeError::Connect(value)
    }
    fn makes_refused(code: ErrorCode, message: String) -> SubscribeError {
        SubscribeError::Refused { code, message }
    }
    fn makes_shards_changed(shards: u32) -> SubscribeError {
        SubscribeError::ShardsChanged { shards }
    }
    fn makes_damaged(reason: String) -> SubscribeError {
        SubscribeError::Damaged { reason }
    }
    fn makes_subscription_name(name: String) -> SubscribeError {
        SubscribeError::SubscriptionName { name }
    }
    fn makes_name_and_position() -> SubscribeError {
        SubscribeError::NameAndPosition
    }
    fn makes_not_named() -> SubscribeError {
        SubscribeError::NotNamed
    }
    fn makes_names_unsupported() -> SubscribeError {
        SubscribeError::NamesUnsupported
    }
    fn makes_name_and_shard() -> SubscribeError {
        SubscribeError::NameAndShard
    }
    fn makes_filter(value: FilterError) -> SubscribeError {
        SubscribeError::Filter(value)
    }
    fn makes_keys_in_other_shards(shard: u32) -> SubscribeError {
        SubscribeError::KeysInOtherShards { shard }
    }
    fn makes_filters_unsupported() -> SubscribeError {
        SubscribeError::FiltersUnsupported
    }
    fn makes_last_records_unsupported() -> SubscribeError {
        SubscribeError::LastRecordsUnsupported
    }
    fn makes_caught_up_unsupported() -> SubscribeError {
        SubscribeError::CaughtUpUnsupported
    }
    fn makes_cannot_catch_up(shard: u32) -> SubscribeError {
        SubscribeError::CannotCatchUp { shard }
    }
    fn makes_group(value: GroupError) -> SubscribeError {
        SubscribeError::Group(value)
    }
    fn makes_get_unsupported() -> SubscribeError {
        SubscribeError::GetUnsupported
    }
    fn makes_key_too_long(bytes: usize) -> SubscribeError {
        SubscribeError::KeyTooLong { bytes }
    }
    fn makes_key_without_order() -> SubscribeError {
        SubscribeError::KeyWithoutOrder
    }
    fn is(value: SubscribeError) {
        fn all<T: Clone + Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: SubscribeError) -> impl From<ConnectError> {
        value
    }
    fn is1(value: SubscribeError) -> impl From<FilterError> {
        value
    }
    fn is2(value: SubscribeError) -> impl From<GroupError> {
        value
    }
    fn is3(value: SubscribeError) -> impl From<MetadataError> {
        value
    }
    fn is4(value: SubscribeError) -> impl From<NameError> {
        value
    }
}

mod subscription {
    use super::*;

    fn calls_unreachable_shards(this: &Subscription) -> Vec<u32> {
        Subscription::unreachable_shards(this)
    }
    fn calls_version(this: &Subscription, key: impl AsRef<[u8]>) -> Option<Version> {
        Subscription::version(this, key)
    }
    fn calls_next(
        this: &mut Subscription,
    ) -> impl Future<Output = Result<Option<Delivery>, SubscribeError>> + Send {
        Subscription::next(this)
    }
    fn calls_next_until_caught_up(
        this: &mut Subscription,
    ) -> impl Future<Output = Result<Option<Delivery>, SubscribeError>> + Send {
        Subscription::next_until_caught_up(this)
    }
    fn calls_is_caught_up(this: &Subscription) -> Result<bool, SubscribeError> {
        Subscription::is_caught_up(this)
    }
    fn calls_next_buffered(this: &mut Subscription) -> Option<Delivery> {
        Subscription::next_buffered(this)
    }
    fn calls_next_batch(
        this: &mut Subscription,
    ) -> impl Future<Output = Result<Option<BatchDelivery>, SubscribeError>> + Send {
        Subscription::next_batch(this)
    }
    fn calls_next_batch_buffered(this: &mut Subscription) -> Option<BatchDelivery> {
        Subscription::next_batch_buffered(this)
    }
    fn calls_terms(this: &Subscription) -> Option<(SlowPolicy, u64)> {
        Subscription::terms(this)
    }
    fn calls_position(this: &Subscription) -> Position {
        Subscription::position(this)
    }
    fn calls_commit(this: &mut Subscription) -> impl Future<Output = Result<(), SubscribeError>> + Send {
        Subscription::commit(this)
    }
    fn is(value: Subscription) {
        fn all<T: Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod table {
    use super::*;

    fn calls_get(this: &Table, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, TableError> {
        Table::get(this, key)
    }
    fn calls_entry(this: &Table, key: impl AsRef<[u8]>) -> Result<Entry, TableError> {
        Table::entry(this, key)
    }
    fn calls_wait_until_current(this: &Table) -> impl Future<Output = Result<(), TableError>> + Send {
        Table::wait_until_current(this)
    }
    fn calls_wait_for(
        this: &Table,
        receipt: impl Into<IdReceipt> + Send,
    ) -> impl Future<Output = Result<(), TableError>> + Send {
        Table::wait_for(this, receipt)
    }
    fn calls_len(this: &Table) -> Result<usize, TableError> {
        Table::len(this)
    }
    fn calls_is_empty(this: &Table) -> Result<bool, TableError> {
        Table::is_empty(this)
    }
    fn calls_snapshot(this: &Table) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        Table::snapshot(this)
    }
    fn calls_changes(this: &Table) -> Result<Changes, TableError> {
        Table::changes(this)
    }
    fn calls_watch(this: &Table) -> Result<(Vec<(Bytes, Bytes)>, Changes), TableError> {
        Table::watch(this)
    }
    fn calls_is_following(this: &Table) -> bool {
        Table::is_following(this)
    }
    fn calls_is_rebuilding(this: &Table) -> bool {
        Table::is_rebuilding(this)
    }
    fn calls_gaps(this: &Table) -> Vec<Gap> {
        Table::gaps(this)
    }
    fn calls_partitioner_warning(this: &Table) -> Option<String> {
        Table::partitioner_warning(this)
    }
    fn calls_close(this: &Table) -> () {
        Table::close(this)
    }
    fn is(value: Table) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod table_builder {
    use super::*;

    fn calls_key(this: TableBuilder, key: impl AsRef<[u8]>) -> TableBuilder {
        TableBuilder::key(this, key)
    }
    fn calls_prefix(this: TableBuilder, prefix: impl AsRef<[u8]>) -> TableBuilder {
        TableBuilder::prefix(this, prefix)
    }
    fn calls_max_bytes(this: TableBuilder, bytes: u64) -> TableBuilder {
        TableBuilder::max_bytes(this, bytes)
    }
    fn calls_max_queued_bytes(this: TableBuilder, bytes: u64) -> TableBuilder {
        TableBuilder::max_queued_bytes(this, bytes)
    }
    fn calls_open_timeout(this: TableBuilder, timeout: Duration) -> TableBuilder {
        TableBuilder::open_timeout(this, timeout)
    }
    fn calls_open(this: TableBuilder) -> impl Future<Output = Result<Table, TableError>> + Send {
        TableBuilder::open(this)
    }
    fn is(value: TableBuilder) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod table_error {
    use super::*;

    fn calls_kind(this: &TableError) -> ErrorKind {
        TableError::kind(this)
    }
    fn makes_subscribe(value: SubscribeError) -> TableError {
        TableError::Subscribe(value)
    }
    fn makes_not_compacted(reason: &'static str) -> TableError {
        TableError::NotCompacted { reason }
    }
    fn makes_too_large(max_bytes: u64, keys: usize) -> TableError {
        TableError::TooLarge { max_bytes, keys }
    }
    fn makes_changes_overflowed(max_queued_bytes: u64) -> TableError {
        TableError::ChangesOverflowed { max_queued_bytes }
    }
    fn makes_repeated_gaps(last: Gap) -> TableError {
        TableError::RepeatedGaps { last }
    }
    fn makes_foreign_receipt(shard: u32) -> TableError {
        TableError::ForeignReceipt { shard }
    }
    fn makes_receipt_of_other_stream() -> TableError {
        TableError::ReceiptOfOtherStream
    }
    fn makes_closed() -> TableError {
        TableError::Closed
    }
    fn makes_timed_out(timeout: Duration, wait: Option<TransactionWait>) -> TableError {
        TableError::TimedOut { timeout, wait }
    }
    fn makes_no_version() -> TableError {
        TableError::NoVersion
    }
    fn is(value: TableError) {
        fn all<T: Clone + Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: TableError) -> impl From<SubscribeError> {
        value
    }
}

mod transaction_wait {
    use super::*;

    fn reads_stream(value: TransactionWait) -> String {
        value.stream
    }
    fn reads_shard(value: TransactionWait) -> u32 {
        value.shard
    }
    fn reads_open_for(value: TransactionWait) -> Duration {
        value.open_for
    }
    fn is(value: TransactionWait) {
        fn all<T: Clone + Debug + Display + PartialEq + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod transaction_waits {
    use super::*;

    fn calls_all(this: &TransactionWaits) -> Vec<TransactionWait> {
        TransactionWaits::all(this)
    }
    fn calls_in_stream(this: &TransactionWaits, stream: &str) -> Option<TransactionWait> {
        TransactionWaits::in_stream(this, stream)
    }
    fn is(value: TransactionWaits) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod transport {
    use super::*;

    fn makes_auto() -> Transport {
        Transport::Auto
    }
    fn makes_udp() -> Transport {
        Transport::Udp
    }
    fn makes_tcp() -> Transport {
        Transport::Tcp
    }
    fn is(value: Transport) {
        fn all<
            T: Clone + Debug + Default + Display + FromStr + Hash + PartialEq + Copy + Eq + Send + Sync + Unpin,
        >(
            _: T,
        ) {
        }
        all(value)
    }
}

mod transport_stats {
    use super::*;

    fn reads_transport(value: TransportStats) -> Transport {
        value.transport
    }
    fn reads_mtu_bytes(value: TransportStats) -> u16 {
        value.mtu_bytes
    }
    fn reads_round_trip(value: TransportStats) -> Duration {
        value.round_trip
    }
    fn reads_sent_packets(value: TransportStats) -> u64 {
        value.sent_packets
    }
    fn reads_lost_packets(value: TransportStats) -> u64 {
        value.lost_packets
    }
    fn reads_congestion_events(value: TransportStats) -> u64 {
        value.congestion_events
    }
    fn reads_black_holes(value: TransportStats) -> u64 {
        value.black_holes
    }
    fn is(value: TransportStats) {
        fn all<T: Clone + Debug + Default + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod try_send_error {
    use super::*;

    fn makes_full() -> TrySendError {
        TrySendError::Full
    }
    fn makes_failed(value: PublishError) -> TrySendError {
        TrySendError::Failed(value)
    }
    fn is(value: TrySendError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: TrySendError) -> impl From<PublishError> {
        value
    }
}

mod version {
    use super::*;

    fn reads_incarnation(value: Version) -> Incarnation {
        value.incarnation
    }
    fn is(value: Version) {
        fn all<T: Clone + Debug + Display + FromStr + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod versioned_ack {
    use super::*;

    fn calls_try_take(this: &VersionedAck) -> Option<Result<VersionedReceipt, PublishError>> {
        VersionedAck::try_take(this)
    }
    fn is(value: VersionedAck) {
        fn all<T: Debug + Future + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: VersionedAck) -> impl From<Ack> {
        value
    }
    fn is1(value: VersionedAck) -> impl From<IdAck> {
        value
    }
}

mod versioned_receipt {
    use super::*;

    fn reads_shard(value: VersionedReceipt) -> u32 {
        value.shard
    }
    fn reads_offset(value: VersionedReceipt) -> u64 {
        value.offset
    }
    fn reads_reached(value: VersionedReceipt) -> Reached {
        value.reached
    }
    fn reads_duplicate(value: VersionedReceipt) -> bool {
        value.duplicate
    }
    fn reads_version(value: VersionedReceipt) -> Version {
        value.version
    }
    fn is(value: VersionedReceipt) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

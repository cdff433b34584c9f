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

use std::{
    error::Error,
    ffi::OsString,
    fmt::{Debug, Display},
    hash::Hash,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};
use std::{io::Write, str::FromStr};

use clap::{ArgMatches, Command};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::runtime::Handle;
use tracing::Level;

use felix_broker::{
    Addresses, Authentication, AuthenticationMode, BindError, CatalogueError, Compaction, Compression,
    ConfigError, DataDirError, EmbeddedBroker, EmbeddedConfig, EmbeddedError, FullStreamSpec, Issuer,
    Kubernetes, LaneThreads, OverloadPolicy, Partitioner, RetentionSpec, Right, Rule, Server,
    SlowSubscriberPolicy, SlowSubscriberSpec, StartError, StreamClass, StreamSpec, TlsError, TokenError,
    User, settings::Bytes, settings::Invocation, settings::LogFormat, settings::LogLevel, settings::Millis,
    settings::Release, settings::Settings, settings::SettingsError,
};

mod addresses {
    use super::*;

    fn reads_quic(value: Addresses) -> SocketAddr {
        value.quic
    }
    fn reads_metrics(value: Addresses) -> SocketAddr {
        value.metrics
    }
    fn reads_admin(value: Addresses) -> SocketAddr {
        value.admin
    }
    fn is(value: Addresses) {
        fn all<T: Clone + Debug + Copy + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod authentication {
    use super::*;

    fn calls_check(this: &Authentication) -> Result<(), impl Error> {
        Authentication::check(this)
    }
    fn reads_mode(value: Authentication) -> AuthenticationMode {
        value.mode
    }
    fn reads_access(value: Authentication) -> Vec<Rule> {
        value.access
    }
    fn reads_kubernetes(value: Authentication) -> Option<Kubernetes> {
        value.kubernetes
    }
    fn reads_issuers(value: Authentication) -> Vec<Issuer> {
        value.issuers
    }
    fn reads_users(value: Authentication) -> Vec<User> {
        value.users
    }
    fn is(value: Authentication) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: Authentication) -> impl Deserialize<'de> {
        value
    }
}

mod authentication_mode {
    use super::*;

    fn reads_none(value: &AuthenticationMode) {
        if let AuthenticationMode::None { .. } = value {}
    }
    fn reads_audit(value: &AuthenticationMode) {
        if let AuthenticationMode::Audit { .. } = value {}
    }
    fn reads_token(value: &AuthenticationMode) {
        if let AuthenticationMode::Token { .. } = value {}
    }
    fn is(value: AuthenticationMode) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: AuthenticationMode) -> impl Deserialize<'de> {
        value
    }
}

mod bind_error {
    use super::*;

    fn reads_in_use(value: &BindError) {
        if let BindError::InUse { setting, address, .. } = value {
            let _: &&'static str = setting;
            let _: &SocketAddr = address;
        }
    }
    fn reads_failed(value: &BindError) {
        if let BindError::Failed {
            setting,
            address,
            source,
            ..
        } = value
        {
            let _: &&'static str = setting;
            let _: &SocketAddr = address;
            let _: &std::io::Error = source;
        }
    }
    fn is(value: BindError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod bytes {
    use super::*;

    fn reads_0(value: Bytes) -> u64 {
        value.0
    }
    fn is(value: Bytes) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod catalogue_error {
    use super::*;

    fn reads_change(value: &CatalogueError) {
        if let CatalogueError::Change { .. } = value {}
    }
    fn reads_store(value: &CatalogueError) {
        if let CatalogueError::Store { .. } = value {}
    }
    fn reads_logs(value: &CatalogueError) {
        if let CatalogueError::Logs { .. } = value {}
    }
    fn is(value: CatalogueError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod check {
    use super::*;

    fn calls_check(data_dir: &Path, out: &mut impl Write) -> Result<bool, impl Display + Debug> {
        felix_broker::check(data_dir, out)
    }
}

mod command {
    use super::*;

    fn calls_command() -> Command {
        felix_broker::settings::command()
    }
}

mod compaction {
    use super::*;

    fn reads_deletion_retention(value: Compaction) -> Option<u64> {
        value.deletion_retention
    }
    fn is(value: Compaction) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: Compaction) -> impl Deserialize<'de> {
        value
    }
}

mod compression {
    use super::*;

    fn reads_none(value: &Compression) {
        if let Compression::None { .. } = value {}
    }
    fn reads_zstd(value: &Compression) {
        if let Compression::Zstd { .. } = value {}
    }
    fn reads_lz4(value: &Compression) {
        if let Compression::Lz4 { .. } = value {}
    }
    fn is(value: Compression) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: Compression) -> impl Deserialize<'de> {
        value
    }
    fn is1(value: Compression) -> impl TryFrom<Option<String>> {
        value
    }
}

mod config_error {
    use super::*;

    fn reads_tls(value: &ConfigError) {
        if let ConfigError::Tls { .. } = value {}
    }
    fn reads_initial_suite(value: &ConfigError) {
        if let ConfigError::InitialSuite { .. } = value {}
    }
    fn is(value: ConfigError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod data_dir_error {
    use super::*;

    fn reads_unusable(value: &DataDirError) {
        if let DataDirError::Unusable { path, source, .. } = value {
            let _: &PathBuf = path;
            let _: &std::io::Error = source;
        }
    }
    fn reads_locked(value: &DataDirError) {
        if let DataDirError::Locked { path, .. } = value {
            let _: &PathBuf = path;
        }
    }
    fn reads_other_cluster(value: &DataDirError) {
        if let DataDirError::OtherCluster {
            path,
            expected,
            found,
            ..
        } = value
        {
            let _: &PathBuf = path;
            let _: &String = expected;
            let _: &String = found;
        }
    }
    fn reads_damaged(value: &DataDirError) {
        if let DataDirError::Damaged { path, reason, .. } = value {
            let _: &PathBuf = path;
            let _: &String = reason;
        }
    }
    fn is(value: DataDirError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod embedded {
    use super::*;

    fn calls_embedded(
        config: EmbeddedConfig,
    ) -> impl Future<Output = Result<EmbeddedBroker, EmbeddedError>> + Send {
        felix_broker::embedded(config)
    }
}

mod embedded_broker {
    use super::*;

    fn calls_addr(this: &EmbeddedBroker) -> SocketAddr {
        EmbeddedBroker::addr(this)
    }
    fn calls_addresses(this: &EmbeddedBroker) -> Addresses {
        EmbeddedBroker::addresses(this)
    }
    fn calls_kafka_addr(this: &EmbeddedBroker) -> Option<SocketAddr> {
        EmbeddedBroker::kafka_addr(this)
    }
    fn calls_admin_addr(this: &EmbeddedBroker) -> SocketAddr {
        EmbeddedBroker::admin_addr(this)
    }
    fn calls_admin_token<'s>(this: &'s EmbeddedBroker) -> &'s str {
        EmbeddedBroker::admin_token(this)
    }
    fn calls_ca_pem<'s>(this: &'s EmbeddedBroker) -> &'s [u8] {
        EmbeddedBroker::ca_pem(this)
    }
    fn calls_data_dir<'s>(this: &'s EmbeddedBroker) -> &'s Path {
        EmbeddedBroker::data_dir(this)
    }
    fn calls_create_stream(
        this: &EmbeddedBroker,
        name: &str,
        spec: StreamSpec,
    ) -> impl Future<Output = Result<(), EmbeddedError>> + Send {
        EmbeddedBroker::create_stream(this, name, spec)
    }
    fn calls_put_stream(
        this: &EmbeddedBroker,
        name: &str,
        spec: FullStreamSpec,
    ) -> impl Future<Output = Result<(), EmbeddedError>> + Send {
        EmbeddedBroker::put_stream(this, name, spec)
    }
    fn calls_delete_stream(
        this: &EmbeddedBroker,
        name: &str,
    ) -> impl Future<Output = Result<(), EmbeddedError>> + Send {
        EmbeddedBroker::delete_stream(this, name)
    }
    fn calls_set_authentication(
        this: &EmbeddedBroker,
        spec: Authentication,
    ) -> impl Future<Output = Result<(), EmbeddedError>> + Send {
        EmbeddedBroker::set_authentication(this, spec)
    }
    fn calls_metrics_text(this: &EmbeddedBroker) -> String {
        EmbeddedBroker::metrics_text(this)
    }
    fn calls_shutdown(this: EmbeddedBroker) -> impl Future<Output = ()> + Send {
        EmbeddedBroker::shutdown(this)
    }
    fn is(value: EmbeddedBroker) {
        fn all<T: Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod embedded_config {
    use super::*;

    fn reads_data_dir(value: EmbeddedConfig) -> Option<PathBuf> {
        value.data_dir
    }
    fn reads_settings(value: EmbeddedConfig) -> Settings {
        value.settings
    }
    fn is(value: EmbeddedConfig) {
        fn all<T: Clone + Debug + Default + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod embedded_error {
    use super::*;

    fn reads_start(value: &EmbeddedError) {
        if let EmbeddedError::Start { .. } = value {}
    }
    fn reads_io(value: &EmbeddedError) {
        if let EmbeddedError::Io { .. } = value {}
    }
    fn reads_name(value: &EmbeddedError) {
        if let EmbeddedError::Name { .. } = value {}
    }
    fn reads_catalogue(value: &EmbeddedError) {
        if let EmbeddedError::Catalogue { .. } = value {}
    }
    fn is(value: EmbeddedError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: EmbeddedError) -> impl From<CatalogueError> {
        value
    }
    fn is1(value: EmbeddedError) -> impl From<StartError> {
        value
    }
}

mod full_stream_spec {
    use super::*;

    fn reads_class(value: FullStreamSpec) -> StreamClass {
        value.class
    }
    fn reads_shards(value: FullStreamSpec) -> u16 {
        value.shards
    }
    fn reads_partitioner(value: FullStreamSpec) -> Partitioner {
        value.partitioner
    }
    fn reads_ring_bytes(value: FullStreamSpec) -> u64 {
        value.ring_bytes
    }
    fn reads_overload(value: FullStreamSpec) -> OverloadPolicy {
        value.overload
    }
    fn reads_slow_subscriber(value: FullStreamSpec) -> SlowSubscriberSpec {
        value.slow_subscriber
    }
    fn reads_retention(value: FullStreamSpec) -> Option<RetentionSpec> {
        value.retention
    }
    fn reads_compaction(value: FullStreamSpec) -> Option<Compaction> {
        value.compaction
    }
    fn reads_access(value: FullStreamSpec) -> Option<Vec<Rule>> {
        value.access
    }
    fn reads_publish_bytes_per_second(value: FullStreamSpec) -> Option<u64> {
        value.publish_bytes_per_second
    }
    fn reads_deduplication_window(value: FullStreamSpec) -> Option<u32> {
        value.deduplication_window
    }
    fn reads_compression(value: FullStreamSpec) -> Compression {
        value.compression
    }
    fn reads_max_bytes(value: FullStreamSpec) -> Option<u64> {
        value.max_bytes
    }
    fn reads_team(value: FullStreamSpec) -> Option<String> {
        value.team
    }
    fn is(value: FullStreamSpec) {
        fn all<T>(_: T) {}
        all(value)
    }
}

mod invocation {
    use super::*;

    fn reads_settings(value: Invocation) -> Settings {
        value.settings
    }
    fn reads_print_config(value: Invocation) -> bool {
        value.print_config
    }
    fn is(value: Invocation) {
        fn all<T: Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod issuer {
    use super::*;

    fn reads_name(value: Issuer) -> String {
        value.name
    }
    fn reads_url(value: Issuer) -> String {
        value.url
    }
    fn reads_audience(value: Issuer) -> String {
        value.audience
    }
    fn reads_user_claim(value: Issuer) -> Option<String> {
        value.user_claim
    }
    fn reads_groups_claim(value: Issuer) -> Option<String> {
        value.groups_claim
    }
    fn reads_ca_pem(value: Issuer) -> Option<String> {
        value.ca_pem
    }
    fn is(value: Issuer) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: Issuer) -> impl Deserialize<'de> {
        value
    }
}

mod kubernetes {
    use super::*;

    fn reads_issuer(value: Kubernetes) -> String {
        value.issuer
    }
    fn reads_audience(value: Kubernetes) -> String {
        value.audience
    }
    fn reads_keys(value: Kubernetes) -> Vec<Value> {
        value.keys
    }
    fn is(value: Kubernetes) {
        fn all<T: Clone + Debug + PartialEq + Serialize + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: Kubernetes) -> impl Deserialize<'de> {
        value
    }
}

mod lane_threads {
    use super::*;

    fn calls_start(lanes: Option<u32>) -> std::io::Result<LaneThreads> {
        LaneThreads::start(lanes)
    }
    fn calls_start_for(settings: &Settings) -> std::io::Result<LaneThreads> {
        LaneThreads::start_for(settings)
    }
    fn calls_handles<'s>(this: &'s LaneThreads) -> &'s [Handle] {
        LaneThreads::handles(this)
    }
    fn is(value: LaneThreads) {
        fn all<T: Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod largest_mtu {
    use super::*;

    const USED: u16 = felix_broker::settings::LARGEST_MTU;
}

mod log_format {
    use super::*;

    fn reads_text(value: &LogFormat) {
        if let LogFormat::Text { .. } = value {}
    }
    fn reads_json(value: &LogFormat) {
        if let LogFormat::Json { .. } = value {}
    }
    fn is(value: LogFormat) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod log_level {
    use super::*;

    fn reads_0(value: LogLevel) -> Level {
        value.0
    }
    fn is(value: LogLevel) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod mark_restored {
    use super::*;

    fn calls_mark_restored(data_dir: &Path, number: u32) -> Result<(), impl Display + Debug> {
        felix_broker::mark_restored(data_dir, number)
    }
}

mod max_lanes {
    use super::*;

    const USED: u8 = felix_broker::settings::MAX_LANES;
}

mod max_record_bytes {
    use super::*;

    const USED: u64 = felix_broker::settings::MAX_RECORD_BYTES;
}

mod metrics_page {
    use super::*;

    fn calls_metrics_page() -> String {
        felix_broker::reference::metrics_page()
    }
}

mod millis {
    use super::*;

    fn reads_0(value: Millis) -> Duration {
        value.0
    }
    fn is(value: Millis) {
        fn all<T: Clone + Debug + PartialEq + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod min_memory_budget {
    use super::*;

    const USED: u64 = felix_broker::settings::MIN_MEMORY_BUDGET;
}

mod overload_policy {
    use super::*;

    fn reads_pace(value: &OverloadPolicy) {
        if let OverloadPolicy::Pace { .. } = value {}
    }
    fn reads_shed(value: &OverloadPolicy) {
        if let OverloadPolicy::Shed { .. } = value {}
    }
    fn is(value: OverloadPolicy) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: OverloadPolicy) -> impl Deserialize<'de> {
        value
    }
}

mod partitioner {
    use super::*;

    fn reads_felix(value: &Partitioner) {
        if let Partitioner::Felix { .. } = value {}
    }
    fn reads_kafka(value: &Partitioner) {
        if let Partitioner::Kafka { .. } = value {}
    }
    fn is(value: Partitioner) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: Partitioner) -> impl Deserialize<'de> {
        value
    }
}

mod read {
    use super::*;

    fn calls_read(
        flags: &ArgMatches,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Invocation, SettingsError> {
        felix_broker::settings::read(flags, environment)
    }
}

mod release {
    use super::*;

    const fn calls_level(this: Release) -> u32 {
        Release::level(this)
    }
    const CURRENT: Release = Release::CURRENT;
    fn reads_v0_7(value: &Release) {
        if let Release::V0_7 { .. } = value {}
    }
    fn is(value: Release) {
        fn all<
            T: Clone
                + Debug
                + Display
                + FromStr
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

mod retention_spec {
    use super::*;

    fn calls_age(this: &RetentionSpec) -> Duration {
        RetentionSpec::age(this)
    }
    fn reads_age_seconds(value: RetentionSpec) -> Option<u64> {
        value.age_seconds
    }
    fn reads_bytes(value: RetentionSpec) -> Option<u64> {
        value.bytes
    }
    fn is(value: RetentionSpec) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: RetentionSpec) -> impl Deserialize<'de> {
        value
    }
}

mod right {
    use super::*;

    fn reads_publish(value: &Right) {
        if let Right::Publish { .. } = value {}
    }
    fn reads_subscribe(value: &Right) {
        if let Right::Subscribe { .. } = value {}
    }
    fn reads_manage(value: &Right) {
        if let Right::Manage { .. } = value {}
    }
    fn is(value: Right) {
        fn all<T: Clone + Debug + PartialEq + Serialize + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: Right) -> impl Deserialize<'de> {
        value
    }
}

mod rule {
    use super::*;

    fn calls_covers(this: &Rule, stream: &str) -> bool {
        Rule::covers(this, stream)
    }
    fn calls_has_prefix_or_manage(this: &Rule) -> bool {
        Rule::has_prefix_or_manage(this)
    }
    fn calls_bytes(this: &Rule) -> usize {
        Rule::bytes(this)
    }
    fn reads_service_account(value: Rule) -> Option<String> {
        value.service_account
    }
    fn reads_user(value: Rule) -> Option<String> {
        value.user
    }
    fn reads_group(value: Rule) -> Option<String> {
        value.group
    }
    fn reads_may(value: Rule) -> Vec<Right> {
        value.may
    }
    fn reads_prefix(value: Rule) -> Option<String> {
        value.prefix
    }
    fn is(value: Rule) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: Rule) -> impl Deserialize<'de> {
        value
    }
}

mod safe_mtu {
    use super::*;

    const USED: u16 = felix_broker::settings::SAFE_MTU;
}

mod server {
    use super::*;

    fn calls_start(
        settings: Settings,
        lanes: &[Handle],
        background: &Handle,
    ) -> impl Future<Output = Result<Server, StartError>> + Send {
        Server::start(settings, lanes, background)
    }
    fn calls_lanes(this: &Server) -> usize {
        Server::lanes(this)
    }
    fn calls_addresses(this: &Server) -> Addresses {
        Server::addresses(this)
    }
    fn calls_kafka_address(this: &Server) -> Option<SocketAddr> {
        Server::kafka_address(this)
    }
    fn calls_ca_file<'s>(this: &'s Server) -> Option<&'s PathBuf> {
        Server::ca_file(this)
    }
    fn calls_data_dir<'s>(this: &'s Server) -> &'s Path {
        Server::data_dir(this)
    }
    fn calls_lane_lost(this: &Server) -> impl Future<Output = ()> + Send {
        Server::lane_lost(this)
    }
    fn calls_needs_new_start(this: &Server) -> impl Future<Output = ()> + Send {
        Server::needs_new_start(this)
    }
    fn calls_shutdown(this: Server) -> impl Future<Output = ()> + Send {
        Server::shutdown(this)
    }
    fn is(value: Server) {
        fn all<T: Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod settings {
    use super::*;

    fn calls_defaults() -> Settings {
        Settings::defaults()
    }
    fn calls_to_yaml(this: &Settings) -> String {
        Settings::to_yaml(this)
    }
    fn calls_formats(this: &Settings) -> Release {
        Settings::formats(this)
    }
    fn reads_data_dir(value: Settings) -> PathBuf {
        value.data_dir
    }
    fn reads_cluster_id(value: Settings) -> Option<String> {
        value.cluster_id
    }
    fn reads_hold_formats_at(value: Settings) -> Option<Release> {
        value.hold_formats_at
    }
    fn reads_restores(value: Settings) -> Option<u32> {
        value.restores
    }
    fn reads_quic_bind(value: Settings) -> SocketAddr {
        value.quic_bind
    }
    fn reads_listen_tcp(value: Settings) -> Option<bool> {
        value.listen_tcp
    }
    fn reads_kafka_bind(value: Settings) -> Option<SocketAddr> {
        value.kafka_bind
    }
    fn reads_kafka_plaintext(value: Settings) -> Option<bool> {
        value.kafka_plaintext
    }
    fn reads_kafka_advertised_address(value: Settings) -> Option<String> {
        value.kafka_advertised_address
    }
    fn reads_kafka_external_bind(value: Settings) -> Option<SocketAddr> {
        value.kafka_external_bind
    }
    fn reads_kafka_external_address(value: Settings) -> Option<String> {
        value.kafka_external_address
    }
    fn reads_kafka_manage_topics(value: Settings) -> Option<bool> {
        value.kafka_manage_topics
    }
    fn reads_kafka_auto_create_topics(value: Settings) -> Option<bool> {
        value.kafka_auto_create_topics
    }
    fn reads_metrics_bind(value: Settings) -> SocketAddr {
        value.metrics_bind
    }
    fn reads_admin_bind(value: Settings) -> SocketAddr {
        value.admin_bind
    }
    fn reads_tls_cert(value: Settings) -> Option<PathBuf> {
        value.tls_cert
    }
    fn reads_tls_key(value: Settings) -> Option<PathBuf> {
        value.tls_key
    }
    fn reads_extra_tls_cert(value: Settings) -> Option<PathBuf> {
        value.extra_tls_cert
    }
    fn reads_extra_tls_key(value: Settings) -> Option<PathBuf> {
        value.extra_tls_key
    }
    fn reads_admin_token_file(value: Settings) -> Option<PathBuf> {
        value.admin_token_file
    }
    fn reads_join(value: Settings) -> Option<String> {
        value.join
    }
    fn reads_peer_ca(value: Settings) -> Option<PathBuf> {
        value.peer_ca
    }
    fn reads_peer_cert(value: Settings) -> Option<PathBuf> {
        value.peer_cert
    }
    fn reads_peer_key(value: Settings) -> Option<PathBuf> {
        value.peer_key
    }
    fn reads_peer_bind(value: Settings) -> SocketAddr {
        value.peer_bind
    }
    fn reads_advertised_host(value: Settings) -> Option<String> {
        value.advertised_host
    }
    fn reads_advertised_tls_name(value: Settings) -> Option<String> {
        value.advertised_tls_name
    }
    fn reads_broker_name(value: Settings) -> Option<String> {
        value.broker_name
    }
    fn reads_zone(value: Settings) -> Option<String> {
        value.zone
    }
    fn reads_catch_up_bytes_per_second(value: Settings) -> Bytes {
        value.catch_up_bytes_per_second
    }
    fn reads_lanes(value: Settings) -> Option<u32> {
        value.lanes
    }
    fn reads_busy_poll_us(value: Settings) -> Option<u32> {
        value.busy_poll_us
    }
    fn reads_udp_recv_buffer(value: Settings) -> Bytes {
        value.udp_recv_buffer
    }
    fn reads_udp_send_buffer(value: Settings) -> Bytes {
        value.udp_send_buffer
    }
    fn reads_initial_mtu(value: Settings) -> Option<u32> {
        value.initial_mtu
    }
    fn reads_mtu_upper_bound(value: Settings) -> Option<u32> {
        value.mtu_upper_bound
    }
    fn reads_ack_eliciting_threshold(value: Settings) -> u32 {
        value.ack_eliciting_threshold
    }
    fn reads_memory_budget(value: Settings) -> Option<Bytes> {
        value.memory_budget
    }
    fn reads_max_record_bytes(value: Settings) -> Bytes {
        value.max_record_bytes
    }
    fn reads_max_connections(value: Settings) -> u32 {
        value.max_connections
    }
    fn reads_many_connections(value: Settings) -> Option<bool> {
        value.many_connections
    }
    fn reads_block_timeout_ms(value: Settings) -> Millis {
        value.block_timeout_ms
    }
    fn reads_shutdown_drain_timeout_ms(value: Settings) -> Millis {
        value.shutdown_drain_timeout_ms
    }
    fn reads_log_format(value: Settings) -> LogFormat {
        value.log_format
    }
    fn reads_log_level(value: Settings) -> LogLevel {
        value.log_level
    }
    fn is(value: Settings) {
        fn all<T: Clone + Debug + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod settings_error {
    use super::*;

    fn reads_unknown_variable(value: &SettingsError) {
        if let SettingsError::UnknownVariable { name, .. } = value {
            let _: &String = name;
        }
    }
    fn reads_unknown_key(value: &SettingsError) {
        if let SettingsError::UnknownKey { key, path, .. } = value {
            let _: &String = key;
            let _: &PathBuf = path;
        }
    }
    fn reads_invalid(value: &SettingsError) {
        if let SettingsError::Invalid {
            place,
            value,
            expected,
            ..
        } = value
        {
            let _: &String = place;
            let _: &String = value;
            let _: &String = expected;
        }
    }
    fn reads_unreadable(value: &SettingsError) {
        if let SettingsError::Unreadable { path, source, .. } = value {
            let _: &PathBuf = path;
            let _: &std::io::Error = source;
        }
    }
    fn reads_syntax(value: &SettingsError) {
        if let SettingsError::Syntax { path, reason, .. } = value {
            let _: &PathBuf = path;
            let _: &String = reason;
        }
    }
    fn is(value: SettingsError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod settings_page {
    use super::*;

    fn calls_settings_page() -> String {
        felix_broker::reference::settings_page()
    }
}

mod slow_subscriber_policy {
    use super::*;

    const fn calls_name(this: SlowSubscriberPolicy) -> &'static str {
        SlowSubscriberPolicy::name(this)
    }
    const ALL: &[SlowSubscriberPolicy] = &SlowSubscriberPolicy::ALL;
    fn reads_drop_new(value: &SlowSubscriberPolicy) {
        if let SlowSubscriberPolicy::DropNew { .. } = value {}
    }
    fn reads_drop_old(value: &SlowSubscriberPolicy) {
        if let SlowSubscriberPolicy::DropOld { .. } = value {}
    }
    fn reads_block(value: &SlowSubscriberPolicy) {
        if let SlowSubscriberPolicy::Block { .. } = value {}
    }
    fn is(value: SlowSubscriberPolicy) {
        fn all<
            T: Clone
                + Debug
                + Default
                + Hash
                + Ord
                + PartialEq
                + PartialOrd
                + Serialize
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
    fn is0<'de>(value: SlowSubscriberPolicy) -> impl Deserialize<'de> {
        value
    }
}

mod slow_subscriber_spec {
    use super::*;

    fn reads_policy(value: SlowSubscriberSpec) -> SlowSubscriberPolicy {
        value.policy
    }
    fn reads_window_bytes(value: SlowSubscriberSpec) -> u64 {
        value.window_bytes
    }
    fn reads_allow_block(value: SlowSubscriberSpec) -> bool {
        value.allow_block
    }
    fn is(value: SlowSubscriberSpec) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: SlowSubscriberSpec) -> impl Deserialize<'de> {
        value
    }
}

mod start {
    use super::*;

    fn calls_start(format: LogFormat, level: LogLevel) -> () {
        felix_broker::logging::start(format, level)
    }
}

mod start_error {
    use super::*;

    fn reads_data_dir(value: &StartError) {
        if let StartError::DataDir { .. } = value {}
    }
    fn reads_store(value: &StartError) {
        if let StartError::Store { .. } = value {}
    }
    fn reads_catalogue(value: &StartError) {
        if let StartError::Catalogue { .. } = value {}
    }
    fn reads_tls(value: &StartError) {
        if let StartError::Tls { .. } = value {}
    }
    fn reads_config(value: &StartError) {
        if let StartError::Config { .. } = value {}
    }
    fn reads_token(value: &StartError) {
        if let StartError::Token { .. } = value {}
    }
    fn reads_bind(value: &StartError) {
        if let StartError::Bind { .. } = value {}
    }
    fn reads_cluster(value: &StartError) {
        if let StartError::Cluster { .. } = value {}
    }
    fn reads_io(value: &StartError) {
        if let StartError::Io { .. } = value {}
    }
    fn is(value: StartError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0(value: StartError) -> impl From<BindError> {
        value
    }
    fn is1(value: StartError) -> impl From<CatalogueError> {
        value
    }
    fn is2(value: StartError) -> impl From<ConfigError> {
        value
    }
    fn is3(value: StartError) -> impl From<DataDirError> {
        value
    }
    fn is5(value: StartError) -> impl From<TlsError> {
        value
    }
    fn is6(value: StartError) -> impl From<TokenError> {
        value
    }
}

mod stream_class {
    use super::*;

    const fn calls_has_logs(this: StreamClass) -> bool {
        StreamClass::has_logs(this)
    }
    fn reads_memory(value: &StreamClass) {
        if let StreamClass::Memory { .. } = value {}
    }
    fn reads_durable(value: &StreamClass) {
        if let StreamClass::Durable { .. } = value {}
    }
    fn reads_quorum(value: &StreamClass) {
        if let StreamClass::Quorum { .. } = value {}
    }
    fn is(value: StreamClass) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Copy + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: StreamClass) -> impl Deserialize<'de> {
        value
    }
}

mod stream_spec {
    use super::*;

    fn calls_check(this: &StreamSpec) -> Result<(), impl Error> {
        StreamSpec::check(this)
    }
    fn calls_immutable_difference(this: &StreamSpec, next: &StreamSpec) -> Option<&'static str> {
        StreamSpec::immutable_difference(this, next)
    }
    fn reads_class(value: StreamSpec) -> StreamClass {
        value.class
    }
    fn reads_shards(value: StreamSpec) -> u16 {
        value.shards
    }
    fn reads_ring_bytes(value: StreamSpec) -> u64 {
        value.ring_bytes
    }
    fn reads_overload(value: StreamSpec) -> OverloadPolicy {
        value.overload
    }
    fn reads_slow_subscriber(value: StreamSpec) -> SlowSubscriberSpec {
        value.slow_subscriber
    }
    fn is(value: StreamSpec) {
        fn all<T: Clone + Debug + Default + PartialEq + Serialize + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: StreamSpec) -> impl Deserialize<'de> {
        value
    }
}

mod tls_error {
    use super::*;

    fn reads_file(value: &TlsError) {
        if let TlsError::File { path, source, .. } = value {
            let _: &PathBuf = path;
            let _: &std::io::Error = source;
        }
    }
    fn reads_pem(value: &TlsError) {
        if let TlsError::Pem { path, reason, .. } = value {
            let _: &PathBuf = path;
            let _: &String = reason;
        }
    }
    fn reads_pair(value: &TlsError) {
        if let TlsError::Pair {
            certificate,
            key,
            reason,
            ..
        } = value
        {
            let _: &PathBuf = certificate;
            let _: &PathBuf = key;
            let _: &String = reason;
        }
    }
    fn reads_own_ca(value: &TlsError) {
        if let TlsError::OwnCa { .. } = value {}
    }
    fn is(value: TlsError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod token_error {
    use super::*;

    fn reads_file(value: &TokenError) {
        if let TokenError::File { path, source, .. } = value {
            let _: &PathBuf = path;
            let _: &std::io::Error = source;
        }
    }
    fn reads_too_short(value: &TokenError) {
        if let TokenError::TooShort { path, .. } = value {
            let _: &PathBuf = path;
        }
    }
    fn is(value: TokenError) {
        fn all<T: Debug + Display + Error + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
}

mod user {
    use super::*;

    fn reads_name(value: User) -> String {
        value.name
    }
    fn reads_password_hash(value: User) -> String {
        value.password_hash
    }
    fn is(value: User) {
        fn all<T: Clone + Debug + PartialEq + Serialize + Eq + Send + Sync + Unpin>(_: T) {}
        all(value)
    }
    fn is0<'de>(value: User) -> impl Deserialize<'de> {
        value
    }
}

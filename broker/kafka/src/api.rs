//! The table of the APIs that the broker advertises. Only ApiVersions and Metadata have flexible versions, with tagged fields.

use std::ops::RangeInclusive;

macro_rules! apis {
    ($($name:ident = $code:literal, $versions:expr;)+) => {
        /// An API that the broker advertises.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ApiKey {
            $(#[doc = concat!("API key ", $code, ".")] $name,)+
        }

        impl ApiKey {
            /// All of them, by ascending key.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// The API with this key, if it is advertised.
            pub const fn from_code(code: i16) -> Option<Self> {
                match code {
                    $($code => Some(Self::$name),)+
                    _ => None,
                }
            }

            /// The key in a request's header.
            pub const fn code(self) -> i16 {
                match self {
                    $(Self::$name => $code,)+
                }
            }

            /// Kafka's name, for logs and metrics.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }

            /// The advertised versions.
            pub const fn versions(self) -> RangeInclusive<i16> {
                match self {
                    $(Self::$name => $versions,)+
                }
            }
        }
    };
}

apis! {
    // Served from version 3. Without the older ones in the list, librdkafka silently stops compressing.
    Produce = 0, 0..=8;
    Fetch = 1, 4..=11;
    ListOffsets = 2, 1..=5;
    // librdkafka sizes its buffer by the response. Below version 10, a topic that does not exist takes too few bytes for that.
    Metadata = 3, 0..=10;
    OffsetCommit = 8, 1..=7;
    OffsetFetch = 9, 1..=5;
    FindCoordinator = 10, 0..=2;
    JoinGroup = 11, 0..=5;
    Heartbeat = 12, 0..=3;
    LeaveGroup = 13, 0..=3;
    SyncGroup = 14, 0..=3;
    DescribeGroups = 15, 0..=4;
    ListGroups = 16, 0..=2;
    SaslHandshake = 17, 0..=1;
    ApiVersions = 18, 0..=3;
    CreateTopics = 19, 0..=4;
    DeleteTopics = 20, 0..=3;
    DeleteRecords = 21, 0..=1;
    InitProducerId = 22, 0..=1;
    DescribeAcls = 29, 0..=1;
    CreateAcls = 30, 0..=1;
    DeleteAcls = 31, 0..=1;
    DescribeConfigs = 32, 0..=2;
    AlterConfigs = 33, 0..=1;
    DescribeLogDirs = 35, 0..=1;
    SaslAuthenticate = 36, 0..=1;
    CreatePartitions = 37, 0..=1;
    DeleteGroups = 42, 0..=1;
    IncrementalAlterConfigs = 44, 0..=0;
    OffsetDelete = 47, 0..=0;
}

//! The table of the APIs that the broker advertises. Each has at least the versions of Kafka 3.0, because some clients do not negotiate.

use std::ops::RangeInclusive;

macro_rules! apis {
    ($($name:ident = $code:literal, $versions:expr $(, flexible from $flexible:literal)?;)+) => {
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

            /// Whether this version has varints as lengths, and tagged fields at the end of each structure.
            pub const fn is_flexible(self, version: i16) -> bool {
                match self {
                    $($(Self::$name => version >= $flexible,)?)+
                    _ => false,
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
    Produce = 0, 0..=9, flexible from 9;
    // Later versions name topics only by id.
    Fetch = 1, 4..=13, flexible from 12;
    ListOffsets = 2, 1..=7, flexible from 6;
    // librdkafka sizes its buffer by the response. Below version 10, a topic that does not exist takes too few bytes for that.
    Metadata = 3, 0..=13, flexible from 9;
    OffsetCommit = 8, 1..=9, flexible from 8;
    OffsetFetch = 9, 1..=9, flexible from 6;
    FindCoordinator = 10, 0..=6, flexible from 3;
    JoinGroup = 11, 0..=9, flexible from 6;
    Heartbeat = 12, 0..=4, flexible from 4;
    LeaveGroup = 13, 0..=5, flexible from 4;
    SyncGroup = 14, 0..=5, flexible from 4;
    DescribeGroups = 15, 0..=5, flexible from 5;
    ListGroups = 16, 0..=5, flexible from 3;
    SaslHandshake = 17, 0..=1;
    ApiVersions = 18, 0..=4, flexible from 3;
    CreateTopics = 19, 0..=7, flexible from 5;
    DeleteTopics = 20, 0..=6, flexible from 4;
    DeleteRecords = 21, 0..=2, flexible from 2;
    InitProducerId = 22, 0..=5, flexible from 2;
    // Later versions of these four are for brokers, or for version 2 of the transaction protocol.
    AddPartitionsToTxn = 24, 0..=3, flexible from 3;
    AddOffsetsToTxn = 25, 0..=4, flexible from 3;
    EndTxn = 26, 0..=4, flexible from 3;
    TxnOffsetCommit = 28, 0..=4, flexible from 3;
    DescribeAcls = 29, 0..=3, flexible from 2;
    CreateAcls = 30, 0..=3, flexible from 2;
    DeleteAcls = 31, 0..=3, flexible from 2;
    DescribeConfigs = 32, 0..=4, flexible from 4;
    AlterConfigs = 33, 0..=2, flexible from 2;
    DescribeLogDirs = 35, 0..=4, flexible from 2;
    SaslAuthenticate = 36, 0..=2, flexible from 2;
    CreatePartitions = 37, 0..=3, flexible from 2;
    DeleteGroups = 42, 0..=2, flexible from 2;
    IncrementalAlterConfigs = 44, 0..=1, flexible from 1;
    // Without these two, Terraform deletes a topic to change its replication factor.
    AlterPartitionReassignments = 45, 0..=0, flexible from 0;
    ListPartitionReassignments = 46, 0..=0, flexible from 0;
    OffsetDelete = 47, 0..=0;
    DescribeProducers = 61, 0..=0, flexible from 0;
    DescribeTransactions = 65, 0..=0, flexible from 0;
    ListTransactions = 66, 0..=2, flexible from 0;
    ConsumerGroupHeartbeat = 68, 0..=1, flexible from 0;
    ConsumerGroupDescribe = 69, 0..=1, flexible from 0;
    // Version 0 of these four was a preview in Kafka 4.0.
    ShareGroupHeartbeat = 76, 1..=1, flexible from 0;
    ShareGroupDescribe = 77, 1..=1, flexible from 0;
    ShareFetch = 78, 1..=2, flexible from 0;
    ShareAcknowledge = 79, 1..=2, flexible from 0;
    DescribeShareGroupOffsets = 90, 0..=1, flexible from 0;
    AlterShareGroupOffsets = 91, 0..=0, flexible from 0;
}

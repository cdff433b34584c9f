//! The limits of the protocol, each with its reason. A decoder refuses what exceeds them before it allocates.

/// Maximum length of a frame body that every receiver has to accept: 16 MiB, enough for the largest batch and its head.
pub const MAX_FRAME_BYTES: usize = 16 << 20;

/// Largest batch in bytes, header included: a frame's body less 128 KiB for what a deliver frame puts before the batch.
/// That is a range and at most 64 KiB of selection, a byte for each of [`MAX_BATCH_RECORDS`].
pub const MAX_BATCH_BYTES: usize = MAX_FRAME_BYTES - (128 << 10);

/// Maximum size of a batch on a shared QUIC stream. A larger one gains nothing there, and would hold up the other shards.
pub const MAX_CHANNEL_BATCH_BYTES: usize = 128 << 10;

/// Maximum length in bytes of the body of a hello or a token renewal. The longest token and the longest text fit.
pub const MAX_HELLO_BYTES: usize = 32 << 10;

/// Maximum length in bytes of a client's other frame bodies, except batches. It leaves space for fields that newer versions add. A
/// broker holds this much for each QUIC stream that sends slowly.
pub const MAX_REQUEST_BYTES: usize = 4 << 10;

/// Maximum length in bytes of a broker's frame bodies, except batches. It leaves space for lists that newer versions add.
pub const MAX_ANSWER_BYTES: usize = 1 << 20;

/// Maximum number of records in one batch. A record can be as small as 2 bytes, so this bounds the work that a small frame can
/// cause.
pub const MAX_BATCH_RECORDS: u32 = 1 << 16;

/// Maximum number of headers on one record.
pub const MAX_RECORD_HEADERS: usize = 64;

/// Longest name of a record header, in bytes of UTF-8.
pub const MAX_HEADER_NAME_BYTES: usize = 255;

/// Longest key of a record in bytes: 64 KiB less one, so that keys stay cheap to hash and compare.
pub const MAX_KEY_BYTES: usize = (64 << 10) - 1;

/// Longest id of a record in bytes.
pub const MAX_ID_BYTES: usize = 255;

/// Longest stream name in bytes: what Kubernetes allows an object name to be, so every object name is a stream name.
pub const MAX_STREAM_NAME_BYTES: usize = 253;

/// Longest name of a subscription in bytes. Every shard keeps every name of its stream in memory.
pub const MAX_SUBSCRIPTION_NAME_BYTES: usize = 63;

/// Maximum number of offsets in one offset commit. At 12 bytes each they fit into [`MAX_REQUEST_BYTES`] beside the longest names.
pub const MAX_COMMIT_POSITIONS: usize = 256;

/// Maximum number of shards of a stream that a client has to handle. Brokers allow fewer.
pub const MAX_SHARDS: u32 = 1024;

/// Longest text in a control frame in bytes: messages, cluster ids, agents.
pub const MAX_TEXT_BYTES: usize = 1024;

/// Longest authentication token in bytes: a JSON web token with generous claims fits.
pub const MAX_TOKEN_BYTES: usize = 16 << 10;

/// Maximum number of batches that a publisher may have unacknowledged on one shard. The broker remembers the offsets of this many
/// of a producer's latest batches, so a retry of any of them is acknowledged with its original offset.
pub const MAX_UNACKED_BATCHES: usize = 64;

/// Maximum number of entries in one acks frame: one for each batch that can be unacknowledged.
pub const MAX_ACKS_PER_FRAME: usize = MAX_UNACKED_BATCHES;

/// Maximum number of keys and prefixes in a subscription's filter.
pub const MAX_FILTER_PATTERNS: usize = 64;

/// Maximum length in bytes of all keys and prefixes of a filter together. They fit into [`MAX_REQUEST_BYTES`] beside the longest name.
pub const MAX_FILTER_BYTES: usize = 2 << 10;

/// Maximum number of entries in one settle frame. At 17 bytes each they fit into [`MAX_REQUEST_BYTES`].
pub const MAX_SETTLEMENTS: usize = 192;

/// A broker ends a jobs frame at about this many bytes, unless its one record is larger. So a member begins before all has arrived.
pub const USUAL_JOBS_BYTES: usize = 1 << 20;

/// How many bytes of [`DEAD_LETTER_HEADER`](crate::DEAD_LETTER_HEADER) do not count against the largest record, so that a record of
/// that size can become a dead letter. The longest names of a stream and a group fit.
pub const DEAD_LETTER_ALLOWANCE_BYTES: usize = 1 << 10;

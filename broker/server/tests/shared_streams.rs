//! Shared QUIC streams on one broker, which carry the batches of many shards on channels.

mod frames;
pub(crate) mod publishers;

use felix_broker::{EmbeddedBroker, settings::Millis};
use felix_wire::{Frame, SlowPolicy};
use quinn::{Connection, Endpoint, RecvStream, SendStream};

use crate::support::{TIMEOUT, broker_of, wire, within};

/// The fewest shards for which a client shares a QUIC stream.
pub(crate) const SHARDS: u16 = 16;
/// A shard is stalled once a blocking subscriber is so many bytes behind.
const WINDOW_BYTES: usize = 64 << 10;

/// A subscriber of shard 0 that has the policy `block`, and does not read.
struct Blocker {
    connection: Connection,
    _held: (Endpoint, [(SendStream, RecvStream); 2]),
}

impl Blocker {
    /// Starts a broker with a memory stream, and subscribes.
    async fn with_broker() -> (EmbeddedBroker, Self) {
        let broker = broker_of(
            |settings| settings.block_timeout_ms = Millis(TIMEOUT),
            |spec| {
                spec.shards = SHARDS;
                spec.ring_bytes = 4 << 20;
                spec.slow_subscriber.window_bytes = WINDOW_BYTES as u64;
                spec.slow_subscriber.allow_block = true;
            },
        )
        .await;
        let (endpoint, connection, control, answers) = wire::greeted(&broker).await;
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        let subscribe = wire::encoded(&wire::subscribe(Some(SlowPolicy::Block), 1));
        within(send.write_all(&subscribe)).await.unwrap();
        assert!(matches!(wire::read_frame(&mut recv).await, Frame::Subscribed(_)));
        let blocker = Self {
            connection,
            _held: (endpoint, [(control, answers), (send, recv)]),
        };
        (broker, blocker)
    }

    fn leave(&self) {
        self.connection.close(0_u8.into(), b"");
    }
}

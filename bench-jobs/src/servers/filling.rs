//! Fills a log with records that can be verified when they are read.

use felix_client::Publisher;
use felix_latency::engine::felix::FelixSender;
use felix_latency::engine::load::{Load, UNANSWERED_BATCHES, Until};
use felix_latency::engine::publishers::{Publishers, Span};

/// What logs are filled with.
pub(crate) const FILLING: Load = Load {
    batch: 64,
    unanswered: UNANSWERED_BATCHES,
    ..Load::new(1, 4096)
};

/// Publishes a number of filler records and waits for their acks.
pub(crate) async fn fill(publisher: Publisher, records: u64) -> anyhow::Result<()> {
    let mut publishers = Publishers::new([FelixSender::new(publisher, true)], FILLING);
    publishers
        .publish(Span::unpaced(Until::Sequence(records)))
        .await?;
    Ok(())
}

//! Stands in for the NATS client in a build without it.

use std::sync::Arc;

use felix_latency::engine::load::Span;
use felix_latency::engine::meter::Meter;
use felix_latency::engine::pace::Pace;
use felix_latency::engine::payload::Pattern;
use felix_latency::engine::subscribers::Consume;

use crate::access::Access;
use crate::plan::Case;

/// Whether this program can measure NATS.
pub(crate) const AVAILABLE: bool = false;

/// Never constructed: this build has no NATS client.
pub(crate) enum Publisher {}

/// Never constructed: this build has no NATS client.
pub(crate) enum Subscriber {}

pub(crate) async fn open(_: &Case, _: &Access) -> anyhow::Result<Publisher> {
    Err(missing())
}

pub(crate) async fn subscribe(_: &Case, _: &Access) -> anyhow::Result<Subscriber> {
    Err(missing())
}

impl Consume for Subscriber {
    async fn consume_all(&mut self, _: &mut Meter) -> anyhow::Result<()> {
        match *self {}
    }
}

pub(crate) async fn publish(
    publisher: &mut Publisher,
    _: &Arc<Pattern>,
    _: &Case,
    _: Span,
    _: &Arc<Pace>,
) -> anyhow::Result<Vec<u64>> {
    match *publisher {}
}

pub(crate) async fn create_replicated_stream(_: &[Access]) -> anyhow::Result<Access> {
    Err(missing())
}

pub(crate) fn missing() -> anyhow::Error {
    anyhow::anyhow!("this felix-bench was built without NATS: build it with --features nats")
}

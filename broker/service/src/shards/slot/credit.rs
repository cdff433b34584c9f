//! Holds the publishers of a compacted shard to the pace of compaction. [`PublishCredit`] decides how much they may add.

use std::sync::Arc;

use felix_core::PublishCredit;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Notify;

/// What the compacted shards of a broker tell its task of compaction.
#[derive(Debug, Default)]
pub(crate) struct CreditSignals {
    /// A credit has become low, so a round is due, or a new term has got its first batch and has to be measured.
    pub(crate) low: Notify,
    /// How often a credit was used up.
    pub(crate) used_up: Counter,
}

#[derive(Debug)]
pub(in crate::shards) struct Credit {
    pub(in crate::shards) left: PublishCredit,
    signals: Arc<CreditSignals>,
}

impl Credit {
    pub(in crate::shards) fn new(signals: &Arc<CreditSignals>) -> Self {
        Self {
            left: PublishCredit::default(),
            signals: Arc::clone(signals),
        }
    }

    pub(super) fn spend(&mut self, bytes: u64) {
        let before = self.left;
        self.left.spend(bytes);
        if self.left.is_low() && !before.is_low() {
            self.signals.low.notify_one();
        }
        if self.left.is_used_up() && !before.is_used_up() {
            self.signals.used_up.inc();
        }
    }
}

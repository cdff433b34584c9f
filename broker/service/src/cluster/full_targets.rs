//! The brokers that get no replicas of quorum shards for a while, because one did not fit on their disk. Only the catalogue's leader knows
//! them, so its successor tries each once more. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The first and the longest pause. It doubles, because each try fills the volume again.
const PAUSES: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(16 * 60));

/// The end and the length of each broker's last pause. Times count from any fixed moment.
#[derive(Default)]
pub(super) struct FullTargets(BTreeMap<u64, (Duration, Duration)>);

impl FullTargets {
    /// Records that a replica does not fit on a broker. Returns the pause if one begins.
    pub(super) fn record(&mut self, broker: u64, now: Duration) -> Option<Duration> {
        self.0.retain(|_, (end, _)| now < *end + PAUSES.1);
        let pause = match self.0.get(&broker) {
            Some((end, _)) if now < *end => return None,
            Some((_, pause)) => PAUSES.1.min(2 * *pause),
            None => PAUSES.0,
        };
        self.0.insert(broker, (now + pause, pause));
        Some(pause)
    }

    pub(super) fn at(&self, now: Duration) -> BTreeSet<u64> {
        let paused = self.0.iter().filter(|(_, (end, _))| now < *end);
        paused.map(|(broker, _)| *broker).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_while_a_broker_stays_full() {
        let mut full = FullTargets::default();
        let minutes = Duration::from_mins;
        let pauses = [0, 0, 1, 3, 7, 15, 31, 70].map(|now| full.record(4, minutes(now)));
        let expected = [
            Some(1),
            None,
            Some(2),
            Some(4),
            Some(8),
            Some(16),
            Some(16),
            Some(1),
        ];
        assert_eq!(pauses, expected.map(|pause| pause.map(minutes)));
        assert_eq!(
            (full.at(minutes(70)), full.at(minutes(71))),
            ([4].into(), [].into())
        );
    }
}

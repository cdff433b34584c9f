//! Three brokers fill every kind of state to its limit, in any order, and then each of them takes over all quorum shards.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

const BUDGET: u64 = 96 << 20;
/// State grows by this many bytes at a time.
const STEP: u64 = 128 << 10;

#[derive(Clone, Copy, Default)]
struct Shard {
    core: StateSize,
    /// Only quorum shards have this.
    replicated: StateSize,
    window: u64,
}

/// Each broker leads one durable shard and one quorum shard.
#[derive(Default)]
struct Cluster {
    durable: [Shard; 3],
    quorum: [Shard; 3],
}

impl Cluster {
    fn state(&self, broker: usize, leads: impl Fn(usize) -> bool) -> StateBytes {
        let durable = self.durable[broker];
        let mut sum = StateBytes::of_shard(durable.core, durable.window).to_array();
        for (number, shard) in self.quorum.iter().enumerate() {
            let core = if leads(number) {
                shard.core
            } else {
                StateSize::default()
            };
            let replica = StateBytes::of_replica(core, shard.replicated, shard.window);
            for (sum, bytes) in sum.iter_mut().zip(replica.to_array()) {
                *sum += bytes;
            }
        }
        StateBytes::from_array(sum)
    }

    fn limits(&self, broker: usize, followers: Shortages) -> StateLimits {
        StateLimits {
            budget: BUDGET,
            state: self.state(broker, |shard| shard == broker),
            followers,
            reserved: 0,
            stream: None,
        }
    }

    fn grow(&mut self, broker: usize, is_quorum: bool, kind: usize) {
        let mut followers = Shortages::default();
        if is_quorum {
            for other in (0..3).filter(|other| *other != broker) {
                followers.0 |= self.limits(other, Shortages::default()).own_shortages().0;
            }
        }
        let limits = self.limits(broker, followers);
        let shards = if is_quorum {
            &mut self.quorum
        } else {
            &mut self.durable
        };
        let shard = &mut shards[broker];
        match kind {
            0 if limits.control_room() >= STEP => shard.core.control += STEP,
            1 if !limits.is_short_for_postponing() => shard.core.postponed += STEP,
            2 if limits.has_room_for_ids() => shard.core.ids = shard.window.min(shard.core.ids + STEP),
            // Many groups postpone the few jobs that each may have.
            3 if limits.postponed_pressure() < MemoryPressure::Critical => shard.core.postponed += STEP,
            _ => {}
        }
        // Postponed jobs wait for `replicate`.
        shard.replicated.control = shard.core.control;
        shard.replicated.ids = shard.core.ids;
    }

    fn replicate(&mut self) {
        for shard in &mut self.quorum {
            shard.replicated = shard.core;
        }
    }

    /// Gives random shards windows that take up to all that the admin API accepts.
    fn with_windows(random: &mut StdRng) -> Self {
        let mut cluster = Self::default();
        let mut left = 3 * cluster.limits(0, Shortages::default()).average_for_windows();
        for _ in 0..random.random_range(0..5) {
            let asked = left / random.random_range(1..3);
            left -= asked;
            let broker = random.random_range(0..3);
            if random.random() {
                cluster.quorum[broker].window += asked / 4;
            } else {
                cluster.durable[broker].window += asked;
            }
        }
        cluster
    }

    /// Takes the steps in turn until none can have an effect any more. The replicas follow after each round.
    fn fill(&mut self, steps: &[(usize, bool, usize)]) {
        for _ in 0..BUDGET / 2 / STEP {
            for &(broker, is_quorum, kind) in steps {
                self.grow(broker, is_quorum, kind);
            }
            self.replicate();
        }
    }
}

#[test]
fn all_state_stays_within_its_limit_when_one_broker_takes_over_all_shards() {
    let mut most = 0;
    for seed in 0..30 {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut cluster = Cluster::with_windows(random);
        for _ in 0..30 {
            let kind = random.random_range(0..4);
            let is_quorum = random.random();
            // One broker fills alone, or all three do at once.
            let brokers = if random.random_range(0..4) == 0 {
                0..3
            } else {
                let broker = random.random_range(0..3);
                broker..broker + 1
            };
            cluster.fill(&Vec::from_iter(brokers.map(|broker| (broker, is_quorum, kind))));
        }
        for broker in 0..3 {
            let reserve = cluster.limits(broker, Shortages::default()).reserve();
            let held = cluster.state(broker, |_| true).held + reserve;
            // Each of the three leaders may take its last step twice: in its core, and in the replicated state.
            assert!(
                held <= shares::STATE.of(BUDGET) + 12 * STEP,
                "seed {seed}: {held}"
            );
            most = most.max(held);
        }
    }
    assert!(
        most > shares::STATE.of(BUDGET) / 10 * 9,
        "no seed fills the limits"
    );
}

#[test]
fn three_leaders_that_postpone_before_they_hear_of_each_other_share_the_limit() {
    let mut cluster = Cluster::default();
    for broker in 0..3 {
        while !cluster
            .limits(broker, Shortages::default())
            .is_short_for_postponing()
        {
            cluster.quorum[broker].core.postponed += STEP;
        }
    }
    cluster.replicate();
    let held = cluster.state(0, |_| true).held;
    assert!((BUDGET / 4..BUDGET / 4 + 6 * STEP).contains(&held), "{held}");
}

#[test]
fn state_producers_and_the_buffers_of_the_log_leave_memory_to_records() {
    // The buffers for direct I/O take at most an eighth.
    assert!(shares::STATE.of(BUDGET) + shares::FORMER_PRODUCERS.of(BUDGET) + BUDGET / 8 <= BUDGET / 16 * 15);
}

#[test]
fn windows_fill_completely_beside_all_other_state_and_after_a_failover() {
    let mut cluster = Cluster::default();
    let largest = cluster.limits(0, Shortages::default()).average_for_windows() / 4;
    cluster.quorum.iter_mut().for_each(|shard| shard.window = largest);
    for kind in 0..3 {
        cluster.fill(&[0, 1, 2].map(|broker| (broker, true, kind)));
    }
    assert!(cluster.quorum.iter().all(|shard| shard.core.ids == largest));
    let alone = StateLimits {
        state: cluster.state(0, |_| true),
        ..cluster.limits(0, Shortages::default())
    };
    assert!(alone.has_room_for_ids());
    assert!(alone.room_for_windows() < alone.reserve() + 12 * STEP);
}

#[test]
fn postponed_jobs_beyond_their_limit_take_nothing_from_groups_or_ids() {
    let mut cluster = Cluster::default();
    cluster.quorum[1].replicated.postponed = BUDGET;
    let limits = cluster.limits(0, Shortages::default());
    assert!(limits.is_short_for_postponing());
    assert!(limits.has_room_for_ids() && !limits.is_short_for_groups());
    assert_eq!(limits.control_room(), BUDGET / 8);
}

#[test]
fn the_few_records_of_many_groups_leave_memory_for_new_members() {
    for is_quorum in [false, true] {
        let mut cluster = Cluster::default();
        let limits = |cluster: &Cluster| cluster.limits(0, Shortages::default());
        while limits(&cluster).control_pressure() < MemoryPressure::Critical {
            (0..3).for_each(|broker| cluster.grow(broker, is_quorum, 0));
        }
        assert!(limits(&cluster).control_room() > BUDGET / 50);
    }
}

#[test]
fn only_the_largest_shrink_to_their_fair_share() {
    assert_eq!(fair_share(vec![500, 0, 10, 45], 100), 45);
    assert_eq!(fair_share(vec![500, 0, 10, 500], 100), 45);
    assert_eq!(fair_share(vec![80, 20], 100), u64::MAX);
}

//! Runs the rule against a model of a broker, in steps of a millisecond.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

const STEP: Duration = Duration::from_millis(1);
/// The bytes that the publishers write in a step unless they are held back.
const FULL: f64 = 300_000.0;
const BATCHES_IN_A_STEP: u32 = 10;
const SATURATED: Duration = Duration::from_millis(2);

/// All rates are parts of [`FULL`].
#[derive(Clone, Copy, Debug)]
struct Readers {
    /// Their rate beside publishers that are not held back.
    starved: f64,
    /// What they gain of the rate that the publishers lose.
    gain: f64,
    /// The limit of their link or their application.
    most: f64,
    steps_between_reads: u32,
    scheduling_delay: Duration,
}

const STARVED: Readers = Readers {
    starved: 0.2,
    gain: 3.0,
    most: f64::INFINITY,
    steps_between_reads: 10,
    scheduling_delay: SATURATED,
};

struct Model {
    rule: Rule,
    now: Instant,
    publisher_wakes_at: Instant,
    /// How far the readers are behind. They read the log only while that is more than the ring holds.
    lag: f64,
}

#[derive(Debug, Default)]
struct Outcome {
    published: f64,
    read: f64,
    waited: Duration,
}

impl Model {
    const RING: f64 = 100.0;

    fn new(lag: f64) -> Self {
        let now = Instant::now();
        Self {
            rule: Rule::new(&FOR_READERS, now),
            now,
            publisher_wakes_at: now,
            lag,
        }
    }

    fn run(&mut self, readers: Readers, seconds: u32) -> Outcome {
        let steps = seconds * 1000;
        let mut outcome = Outcome::default();
        let mut published_since_read = 0.0;
        for step in 1..=steps {
            let published = self.publish(&mut outcome.waited);
            outcome.published += published / f64::from(steps);
            published_since_read += published;
            self.lag += published;
            if step % readers.steps_between_reads == 0 {
                let between = f64::from(readers.steps_between_reads);
                let loss = 1.0 - published_since_read / between;
                let rate = readers.most.min(readers.starved + readers.gain * loss);
                outcome.read += self.read(rate * between, readers) / f64::from(steps);
                published_since_read = 0.0;
            }
        }
        outcome
    }

    /// Takes one step.
    fn publish(&mut self, waited: &mut Duration) -> f64 {
        let mut published = 0.0;
        let batch = 1.0 / f64::from(BATCHES_IN_A_STEP);
        for _ in 0..BATCHES_IN_A_STEP {
            self.now += STEP / BATCHES_IN_A_STEP;
            if self.publisher_wakes_at <= self.now {
                let wait = self.rule.poll_wait(self.now);
                self.rule.record_held((batch * FULL) as u64, self.now);
                self.publisher_wakes_at = self.now + wait;
                *waited += wait;
                published += batch;
            }
        }
        published
    }

    fn read(&mut self, most: f64, readers: Readers) -> f64 {
        let read = most.min(self.lag);
        if self.lag > Self::RING {
            self.rule.record_favoured((read * FULL) as u64, self.now);
            self.rule.record_scheduling_delay(readers.scheduling_delay);
        }
        self.lag -= read;
        read
    }
}

fn beside(readers: Readers, seconds: u32) -> Outcome {
    Model::new(1e9).run(readers, seconds)
}

#[test]
fn readers_that_are_slow_have_stopped_or_keep_up_make_nobody_wait() {
    let pausing = Readers {
        steps_between_reads: 120,
        ..STARVED
    };
    let stopped = Readers {
        steps_between_reads: u32::MAX,
        ..STARVED
    };
    let trickling = Readers {
        most: 0.05,
        ..STARVED
    };
    let replaying = Readers {
        starved: 1.5,
        ..STARVED
    };
    let on_an_idle_broker = Readers {
        scheduling_delay: Duration::from_micros(80),
        ..STARVED
    };
    for readers in [pausing, stopped, trickling, replaying, on_an_idle_broker] {
        assert_eq!(beside(readers, 2).waited, Duration::ZERO, "{readers:?}");
    }
}

#[test]
fn a_hold_that_does_not_speed_up_the_readers_is_tried_ever_more_rarely() {
    for most in [0.1, 0.5, 0.95] {
        let on_a_slow_link = Readers {
            starved: most,
            most,
            ..STARVED
        };
        let mut model = Model::new(1e9);
        let (first, later) = (model.run(on_a_slow_link, 10), model.run(on_a_slow_link, 17));
        assert!(
            first.published > 0.94 && later.published > 0.99,
            "{first:?} {later:?}"
        );
    }
}

#[test]
fn a_reader_on_a_slow_link_that_gains_a_little_does_not_set_the_pace() {
    let also_starved = Readers {
        starved: 0.3,
        most: 0.6,
        ..STARVED
    };
    let outcome = beside(also_starved, 10);
    assert!(outcome.published > 0.94, "{outcome:?}");
}

#[test]
fn starved_readers_keep_up_and_cost_the_publishers_little() {
    let outcome = Model::new(0.0).run(STARVED, 10);
    assert!(outcome.read > 0.95 * outcome.published, "{outcome:?}");
    assert!(outcome.published > 0.75, "{outcome:?}");
}

#[test]
fn readers_that_are_starved_after_they_were_slow_are_helped_again() {
    let mut model = Model::new(1e9);
    model.run(Readers { most: 0.2, ..STARVED }, 7);
    model.run(STARVED, 17);
    let outcome = model.run(STARVED, 5);
    assert!(outcome.read > outcome.published, "{outcome:?}");
}

#[test]
fn publishers_are_free_as_soon_as_the_readers_stop() {
    let mut model = Model::new(1e9);
    assert!(model.run(STARVED, 1).waited > Duration::ZERO);
    let stopped = Readers {
        steps_between_reads: u32::MAX,
        ..STARVED
    };
    assert!(model.run(stopped, 1).waited <= MAX_PAUSE);
    assert_eq!(model.run(stopped, 1).waited, Duration::ZERO);
}

#[test]
fn publishers_keep_half_of_their_rate_beside_any_readers() {
    for seed in 0..10 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut model = Model::new(random.random_range(0.0..5000.0));
        for _ in 0..5 {
            let readers = Readers {
                starved: random.random_range(0.0..1.2),
                gain: random.random_range(0.0..2.0),
                most: random.random_range(0.0..2.0),
                steps_between_reads: random.random_range(1..130),
                ..STARVED
            };
            let outcome = model.run(readers, 1);
            assert!(outcome.published > 0.49, "seed {seed}: {readers:?} {outcome:?}");
        }
    }
}

/// A replay takes `taken` of the broker, and publishers use the remainder, up to `wanted`. Returns the parts that both get in 10 s.
fn replay_beside_publishers(taken: f64, wanted: f64) -> (f64, f64) {
    const STEPS: u32 = 10_000;
    /// A broker reads this many times the bytes that it could publish instead.
    const READ_PER_PUBLISHED: f64 = 4.0;
    let mut now = Instant::now();
    let mut rule = Rule::new(&FOR_PUBLISHERS, now);
    let (mut replay, mut publishers) = (0.0, 0.0);
    for _ in 0..STEPS {
        now += STEP;
        let mut read = 0.0;
        if rule.poll_wait(now).is_zero() {
            read = taken;
            rule.record_held((read * READ_PER_PUBLISHED * FULL) as u64, now);
            rule.record_scheduling_delay(SATURATED);
        }
        let published = wanted.min(1.0 - read);
        rule.record_favoured((published * FULL) as u64, now);
        replay += read / f64::from(STEPS);
        publishers += published / f64::from(STEPS);
    }
    (replay, publishers)
}

#[test]
fn a_replay_leaves_the_publishers_half_of_the_broker_and_keeps_half_of_its_rate() {
    for taken in [0.3, 0.6, 0.8, 0.9] {
        let (replay, publishers) = replay_beside_publishers(taken, 1.0);
        assert!(
            publishers > 0.5 && replay > taken / 2.0,
            "{taken}: {replay} {publishers}"
        );
    }
}

#[test]
fn a_replay_keeps_its_rate_beside_publishers_that_want_no_more() {
    let (replay, _) = replay_beside_publishers(0.8, 0.2);
    assert!(replay > 0.95 * 0.8, "{replay}");
}

#[test]
fn any_wait_is_bounded_and_follows_recent_bytes_of_the_other_side() {
    let mut longest = Duration::ZERO;
    for (seed, parameters) in (0..20).zip([&FOR_READERS, &FOR_PUBLISHERS].into_iter().cycle()) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut now = Instant::now();
        let mut rule = Rule::new(parameters, now);
        for _ in 0..1000 {
            now += Duration::from_micros(random.random_range(0..20_000));
            let bytes = random.random_range(0..1 << 20);
            rule.record_scheduling_delay(SATURATED);
            if random.random_ratio(1, 4) {
                rule.record_favoured(bytes, now);
                continue;
            }
            let wait = rule.poll_wait(now);
            rule.record_held(bytes, now);
            assert!(
                wait.is_zero() || now <= rule.last_favoured() + MAX_PAUSE,
                "seed {seed}"
            );
            longest = longest.max(wait);
        }
    }
    assert_eq!(longest, MAX_WAIT);
}

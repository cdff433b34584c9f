//! Tests of the send window, with a link in simulated time.

use std::collections::VecDeque;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A loop sends records to the shards in turn for ten minutes. `rate` gives the link's bytes a second at each time. Returns the longest
/// wait for an ack.
fn longest_wait(shards: usize, size: usize, rate: impl Fn(Duration) -> f64) -> Duration {
    let mut window = SendWindow::new(TIMEOUT);
    let mut claims = Vec::from_iter((0..shards).map(|_| Claim::default()));
    let mut held = vec![0; shards];
    let mut link = VecDeque::new();
    let start = Instant::now();
    let mut now = start;
    let mut next = 0;
    let mut longest = Duration::ZERO;
    while now - start < 10 * TIMEOUT {
        while claims[next].covers(held[next] + size) || window.try_claim(&mut claims[next], held[next], size)
        {
            held[next] += size;
            link.push_back((next, now));
            next = (next + 1) % shards;
        }
        let (shard, since) = link.pop_front().expect("the link is never idle");
        now += Duration::from_secs_f64(size as f64 / rate(now - start));
        held[shard] -= size;
        window.acknowledge(size, since, now);
        window.set(&mut claims[shard], held[shard]);
        longest = longest.max(now - since);
    }
    longest
}

/// Lets a new shard take all that it can, and returns that.
fn fill(window: &mut SendWindow, claim: &mut Claim, size: usize) -> usize {
    let mut held = 0;
    while window.try_claim(claim, held, size) {
        held += size;
    }
    held
}

#[test]
fn no_record_of_a_loop_comes_near_its_timeout() {
    for shards in [1, 4, 32, 256] {
        for (size, rate) in [(1000, 25e3), (50_000, 1e6), (500_000, 100e3), (1 << 20, 200e3)] {
            let waited = longest_wait(shards, size, |_| rate);
            assert!(waited <= TIMEOUT / 2, "{shards} shards, {size} bytes: {waited:?}");
        }
    }
}

#[test]
fn the_window_follows_a_link_that_gets_slower() {
    let halving = |time: Duration| 2e6 / f64::from(1 << (time.as_secs() / 100));
    assert!(longest_wait(32, 10_000, halving) < TIMEOUT * 3 / 4);
}

#[test]
fn the_window_opens_within_a_few_round_trips_and_outlasts_a_pause() {
    let mut window = SendWindow::new(TIMEOUT);
    let now = Instant::now();
    let mut round_trip = |now| {
        let mut claim = Claim::default();
        let held = fill(&mut window, &mut claim, 1000);
        window.acknowledge(held, now, now);
        window.set(&mut claim, 0);
        held
    };
    assert!((0..8).any(|_| round_trip(now) > 8 << 20));
    assert!((0..2).all(|_| round_trip(now + 10 * TIMEOUT) > 8 << 20));
}

#[test]
fn shards_without_acks_leave_room_for_the_others() {
    for (hung_shards, size) in [(1, 1 << 20), (3, 1000)] {
        let mut window = SendWindow::new(TIMEOUT);
        let mut now = Instant::now();
        window.acknowledge(500_000, now, now);
        for _ in 0..hung_shards {
            fill(&mut window, &mut Claim::default(), size);
        }
        let mut claim = Claim::default();
        for _ in 0..60 {
            assert!(window.try_claim(&mut claim, 0, 100));
            now += Duration::from_secs(1);
            window.acknowledge(100, now, now);
        }
    }
}

#[test]
fn other_shards_count_with_their_records_and_not_with_their_advances() {
    let mut window = SendWindow::new(TIMEOUT);
    let now = Instant::now();
    window.acknowledge(100 << 20, now, now);
    let mut claims = [(); 10].map(|()| Claim::default());
    for claim in &mut claims {
        assert!(window.try_claim(claim, 0, 1000));
        assert!(claim.covers(100_000));
    }
    assert_eq!(window.held_beside(&claims[0]), 9000);
    window.set(&mut claims[1], 0);
    assert_eq!(window.held_beside(&claims[0]), 8000);
}

//! The three slow-subscriber policies in the plain case: a subscription that does not read while much is published.

use crate::support::{INCARNATION, batch, cost, origin, shard_with_publishers};
use felix_core::{Admission, Attach, CursorId, Delivery, Effect, Publish, PublisherId, Shard, sync_at_once};
use felix_wire::{Gap, GapReason, Incarnation, Lost, Nanos, Offset, ProducerId, SlowPolicy, Start};

/// Batches in the window and in the ring.
const WINDOW: u64 = 4;
const RING: u64 = 8;

fn batch_cost() -> u64 {
    cost(&batch(origin(1, 0, 0), 2, 50))
}

struct Fixture {
    shard: Shard,
    published: u64,
}

impl Fixture {
    fn new() -> Self {
        let shard = shard_with_publishers(RING * batch_cost());
        Self { shard, published: 0 }
    }

    fn attach(&mut self, policy: SlowPolicy, start: Start) -> CursorId {
        let window = WINDOW * batch_cost();
        self.shard
            .attach(Attach {
                start,
                incarnation: Incarnation(0),
                policy,
                window,
            })
            .unwrap()
            .0
    }

    /// Publishes batches of two records each while they are admitted. Returns whether all were.
    fn publish(&mut self, batches: u64) -> bool {
        for _ in 0..batches {
            if self.shard.admit() == Admission::Wait {
                return false;
            }
            let mut effects = Vec::new();
            let batch = batch(origin(1, 0, 2 * self.published), 2, 50);
            let publish = self
                .shard
                .publish(PublisherId(1), batch, Nanos(self.published), &mut effects);
            assert!(matches!(publish, Publish::Taken));
            sync_at_once(&mut self.shard, &mut effects);
            self.published += 1;
        }
        true
    }

    fn poll(&mut self, cursor: CursorId, credit: u64) -> (Vec<String>, Vec<Effect>) {
        let mut out = Vec::new();
        let mut effects = Vec::new();
        self.shard.poll(cursor, credit, &mut out, &mut effects);
        (out.iter().map(show).collect(), effects)
    }

    /// Whether publishers have ever waited for it and it still lags.
    fn blocks_publishers(&self, cursor: CursorId, memory_is_short: bool) -> bool {
        self.shard.blocks_publishers(cursor, &mut 0, memory_is_short)
    }

    fn read(&mut self, cursor: CursorId) -> Vec<String> {
        self.poll(cursor, u64::MAX).0
    }
}

fn show(delivery: &Delivery) -> String {
    match delivery {
        Delivery::Batch { from, to, .. } => format!("{from}..{to}"),
        Delivery::Gap(Gap {
            from,
            to: Some(to),
            lost: Lost::Exactly(lost),
            reason,
        }) => {
            format!("{reason:?} {from}..{to} ({lost})")
        }
        Delivery::Gap(gap) => format!("{gap:?}"),
    }
}

#[test]
fn drop_new_keeps_the_oldest_then_reports_one_gap() {
    let mut fixture = Fixture::new();
    let cursor = fixture.attach(SlowPolicy::DropNew, Start::Latest);
    fixture.publish(100);
    assert_eq!(
        fixture.shard.dropped().drop_new,
        192,
        "counted before the gap is delivered"
    );
    assert_eq!(fixture.shard.pinned_bytes(), WINDOW * batch_cost());
    assert_eq!(fixture.poll(cursor, 1).0, ["0..2"]);
    fixture.publish(1);
    // The gap is delivered although no record follows it.
    assert_eq!(
        fixture.read(cursor),
        ["2..4", "4..6", "6..8", "DropNew 8..202 (194)"]
    );
    assert_eq!(fixture.read(cursor), [""; 0]);
    assert_eq!(
        (fixture.shard.dropped().drop_new, fixture.shard.pinned_bytes()),
        (194, 0)
    );
    fixture.publish(2);
    assert_eq!(fixture.read(cursor), ["202..204", "204..206"]);
}

#[test]
fn a_batch_that_many_hold_is_counted_once() {
    let mut fixture = Fixture::new();
    for _ in 0..10 {
        fixture.attach(SlowPolicy::DropNew, Start::Latest);
    }
    fixture.publish(100);
    let alone = WINDOW * batch_cost();
    let entries = 9 * WINDOW * 192;
    assert_eq!(fixture.shard.pinned_bytes(), alone + entries);
}

#[test]
fn when_memory_is_short_windows_shrink_and_report_a_gap() {
    for policy in [SlowPolicy::DropNew, SlowPolicy::DropOld] {
        let mut fixture = Fixture::new();
        let cursor = fixture.attach(policy, Start::Latest);
        fixture.publish(3);
        fixture.shard.release_memory(u64::MAX);
        let held = (fixture.shard.ring_bytes(), fixture.shard.pinned_bytes());
        assert_eq!(held, (0, 0), "{policy:?}");
        // Until it reads, it does not pin later batches either.
        fixture.publish(2 * RING);
        assert_eq!(fixture.shard.pinned_bytes(), 0, "{policy:?}");
        let counted = fixture.shard.dropped();
        assert_eq!(counted.drop_new + counted.drop_old, 38);
        assert_eq!(fixture.read(cursor), [format!("{policy:?} 0..38 (38)")]);
        // The window is as before.
        fixture.publish(WINDOW);
        assert_eq!(fixture.read(cursor).len() as u64, WINDOW);
        assert_eq!(fixture.shard.dropped(), counted);
    }
}

#[test]
fn when_memory_is_short_a_window_shrinks_no_further_than_it_must() {
    let mut fixture = Fixture::new();
    let cursor = fixture.attach(SlowPolicy::DropNew, Start::Latest);
    fixture.publish(WINDOW);
    // The cursor pins what the ring evicts. One of four batches has to be freed, and halving frees two.
    fixture.shard.release_memory(1);
    assert_eq!(fixture.shard.pinned_bytes(), WINDOW / 2 * batch_cost());
    assert_eq!(fixture.read(cursor), ["0..2", "2..4", "DropNew 4..8 (4)"]);
}

#[test]
fn releasing_the_backlog_spares_a_subscription_that_lacks_only_the_newest_batch() {
    for policy in [SlowPolicy::DropNew, SlowPolicy::DropOld] {
        let mut fixture = Fixture::new();
        let stalled = fixture.attach(SlowPolicy::DropNew, Start::Latest);
        fixture.publish(2);
        let fast = fixture.attach(policy, Start::Latest);
        fixture.publish(1);
        fixture.shard.release_backlog(u64::MAX);
        assert_eq!(fixture.shard.pinned_bytes(), batch_cost());
        assert_eq!(fixture.read(fast), ["4..6"]);
        assert_eq!(fixture.read(stalled), ["DropNew 0..6 (6)"]);
    }
}

#[test]
fn when_memory_is_short_a_window_that_loses_nothing_stays_as_it_is() {
    let mut fixture = Fixture::new();
    // This subscription pins more, and frees enough alone.
    let _other = fixture.attach(SlowPolicy::DropNew, Start::Latest);
    fixture.publish(1);
    let cursor = fixture.attach(SlowPolicy::DropOld, Start::Latest);
    fixture.publish(1);
    fixture.shard.release_memory(300);
    assert_eq!(fixture.read(cursor), ["2..4"]);
    fixture.publish(3);
    assert_eq!(fixture.read(cursor), ["4..6", "6..8", "8..10"]);
}

#[test]
fn when_memory_is_short_nobody_loses_what_a_blocking_subscription_holds_anyway() {
    let mut fixture = Fixture::new();
    let earlier = fixture.attach(SlowPolicy::DropNew, Start::Latest);
    let earlier_old = fixture.attach(SlowPolicy::DropOld, Start::Latest);
    fixture.publish(1);
    let _blocking = fixture.attach(SlowPolicy::Block, Start::Latest);
    let beside = fixture.attach(SlowPolicy::DropNew, Start::Latest);
    fixture.publish(2);
    fixture.shard.release_memory(u64::MAX);
    assert_eq!(fixture.read(beside), ["2..4", "4..6"]);
    assert_eq!(fixture.read(earlier), ["DropNew 0..6 (6)"]);
    assert_eq!(fixture.read(earlier_old), ["DropOld 0..2 (2)", "2..4", "4..6"]);
}

#[test]
fn when_memory_is_short_a_blocking_subscription_keeps_all_and_is_known() {
    let mut fixture = Fixture::new();
    let cursor = fixture.attach(SlowPolicy::Block, Start::Latest);
    assert!(fixture.publish(WINDOW));
    assert!(!fixture.blocks_publishers(cursor, true), "the ring holds all");
    fixture.shard.release_memory(u64::MAX);
    assert_eq!(fixture.shard.pinned_bytes(), WINDOW * batch_cost());
    assert!(fixture.blocks_publishers(cursor, true) && !fixture.blocks_publishers(cursor, false));
    assert!(!fixture.publish(1));
    assert!(
        fixture.blocks_publishers(cursor, false),
        "a publisher waits for it"
    );
    let caught_up = fixture.attach(SlowPolicy::Block, Start::Latest);
    assert!(!fixture.blocks_publishers(caught_up, true), "it is not its fault");
    assert_eq!(fixture.poll(cursor, 1).0.len(), 1);
    assert!(
        fixture.blocks_publishers(cursor, false),
        "one batch is not enough"
    );
    assert_eq!(fixture.read(cursor).len() as u64, WINDOW - 1);
    assert!(!fixture.blocks_publishers(cursor, true));
}

#[test]
fn drop_old_keeps_the_newest_after_one_gap() {
    let mut fixture = Fixture::new();
    let cursor = fixture.attach(SlowPolicy::DropOld, Start::Latest);
    fixture.publish(100);
    assert_eq!(fixture.shard.dropped().drop_old, 192);
    let gap = fixture.shard.pending_gap(cursor).unwrap();
    assert_eq!(
        (gap.from, gap.to, gap.lost),
        (Offset(0), Some(Offset(192)), Lost::Exactly(192))
    );
    assert_eq!(
        fixture.read(cursor),
        [
            "DropOld 0..192 (192)",
            "192..194",
            "194..196",
            "196..198",
            "198..200"
        ]
    );
    assert_eq!(
        (
            fixture.shard.pending_gap(cursor),
            fixture.shard.dropped().drop_old
        ),
        (None, 192)
    );
}

#[test]
fn block_makes_publishers_wait_and_lets_them_on() {
    let mut fixture = Fixture::new();
    let cursor = fixture.attach(SlowPolicy::Block, Start::Latest);
    assert!(!fixture.publish(100));
    assert_eq!(fixture.published, WINDOW);
    assert_eq!(fixture.shard.admit(), Admission::Wait);
    assert_eq!(
        fixture.poll(cursor, 1),
        (vec!["0..2".to_owned()], vec![Effect::WakePublishers])
    );
    assert!(!fixture.publish(100));
    assert_eq!(fixture.published, WINDOW + 1);
    let mut effects = Vec::new();
    fixture.shard.detach(cursor, &mut effects);
    assert_eq!(effects, [Effect::WakePublishers]);
    assert!(fixture.publish(100));
}

#[test]
fn admission_is_checked_once_the_last_blocking_cursor_has_read() {
    let mut fixture = Fixture::new();
    let cursors = [
        SlowPolicy::DropOld,
        SlowPolicy::Block,
        SlowPolicy::Block,
        SlowPolicy::Block,
    ]
    .map(|policy| fixture.attach(policy, Start::Latest));
    assert!(!fixture.publish(100));
    let [drops, first, leaves, last] = cursors;
    let mut seen = 0;
    assert!(fixture.shard.blocks_publishers(last, &mut seen, false));
    fixture.read(drops);
    fixture.read(first);
    fixture.shard.detach(leaves, &mut Vec::new());
    // A publisher that asks for admission and is refused counts as a wait.
    fixture.shard.close_publisher(ProducerId(1), Nanos(0));
    assert!(!fixture.shard.blocks_publishers(last, &mut seen, false));
    assert!(!fixture.publish(1));
    assert_eq!(fixture.poll(last, 1).1, [Effect::WakePublishers]);
}

#[test]
fn the_loss_of_a_detached_cursor_stays_counted() {
    let mut fixture = Fixture::new();
    let new = fixture.attach(SlowPolicy::DropNew, Start::Latest);
    let old = fixture.attach(SlowPolicy::DropOld, Start::Latest);
    fixture.publish(100);
    let before = fixture.shard.dropped();
    assert_eq!((before.drop_new, before.drop_old), (192, 192));
    fixture.shard.detach(new, &mut Vec::new());
    fixture.shard.detach(old, &mut Vec::new());
    fixture.publish(1);
    assert_eq!(fixture.shard.dropped(), before);
}

#[test]
fn beginning_in_the_past_is_no_slowness() {
    let mut fixture = Fixture::new();
    fixture.publish(100);
    for policy in [SlowPolicy::DropNew, SlowPolicy::DropOld, SlowPolicy::Block] {
        let cursor = fixture.attach(policy, Start::Earliest);
        // The ring holds 8 batches, the window 4: the ring evicts these unread, and the cursor pins them.
        let first = 2 * fixture.published - 16;
        assert!(fixture.publish(WINDOW - 1), "{policy:?}");
        let read = fixture.read(cursor);
        assert_eq!(read.len() as u64, RING + WINDOW - 1, "{policy:?}");
        assert_eq!(read[0], format!("{first}..{}", first + 2));
        fixture.shard.detach(cursor, &mut Vec::new());
    }
}

#[test]
fn what_no_window_covers_is_freed() {
    let mut fixture = Fixture::new();
    fixture.publish(RING);
    let cursor = fixture.attach(SlowPolicy::DropNew, Start::Earliest);
    fixture.shard.set_ring_bytes(2 * batch_cost());
    assert_eq!(
        fixture.shard.pinned_bytes(),
        (RING - 2) * batch_cost(),
        "nothing is lost by a smaller ring"
    );
    fixture.publish(WINDOW + 2);
    assert_eq!(
        fixture.shard.pinned_bytes(),
        WINDOW * batch_cost(),
        "a slow reader holds its window"
    );
    let read = fixture.read(cursor);
    assert_eq!(read.last().unwrap(), "DropNew 8..28 (20)");
}

#[test]
fn a_window_smaller_than_a_batch_keeps_one() {
    let mut fixture = Fixture::new();
    let attach = |policy| Attach {
        start: Start::Latest,
        incarnation: Incarnation(0),
        policy,
        window: 1,
    };
    let new = fixture.shard.attach(attach(SlowPolicy::DropNew)).unwrap().0;
    let old = fixture.shard.attach(attach(SlowPolicy::DropOld)).unwrap().0;
    fixture.publish(10);
    assert_eq!(fixture.read(new), ["0..2", "DropNew 2..20 (18)"]);
    assert_eq!(fixture.read(old), ["DropOld 0..18 (18)", "18..20"]);
    fixture.publish(1);
    assert_eq!(fixture.read(old), ["20..22"], "one batch is never too much");
}

#[test]
fn starts_are_found_in_the_ring() {
    let mut fixture = Fixture::new();
    fixture.publish(20);
    let cursor = fixture.attach(SlowPolicy::DropNew, Start::Offset(Offset(35)));
    assert_eq!(fixture.read(cursor), ["35..36", "36..38", "38..40"]);
    let cursor = fixture.attach(SlowPolicy::DropNew, Start::Time(Nanos(18)));
    assert_eq!(fixture.read(cursor), ["36..38", "38..40"]);
    let cursor = fixture.attach(SlowPolicy::DropNew, Start::Time(Nanos(99)));
    assert_eq!(fixture.read(cursor), [""; 0]);
    let attach = Attach {
        start: Start::Offset(Offset(3)),
        incarnation: INCARNATION,
        policy: SlowPolicy::DropNew,
        window: WINDOW * batch_cost(),
    };
    let (cursor, from) = fixture.shard.attach(attach).unwrap();
    assert_eq!(from, Offset(3), "the gap is the first delivery");
    let gap = Gap {
        from: Offset(3),
        to: Some(Offset(24)),
        reason: GapReason::NotKept,
        lost: Lost::AtMost(21),
    };
    assert_eq!(
        fixture.read(cursor)[..2],
        [format!("{gap:?}"), "24..26".to_owned()]
    );
}

#[test]
fn a_time_from_which_on_records_are_no_longer_kept_begins_with_a_gap() {
    let mut fixture = Fixture::new();
    // The last evicted batch has the time 11.
    fixture.publish(20);
    let gap = Gap {
        from: Offset(0),
        to: Some(Offset(24)),
        reason: GapReason::NotKept,
        lost: Lost::AtMost(24),
    };
    for (time, reported) in [(0, true), (11, true), (12, false)] {
        let start = Start::Time(Nanos(time));
        let cursor = fixture.attach(SlowPolicy::DropNew, start);
        let read = fixture.read(cursor);
        let gaps = if reported {
            vec![format!("{gap:?}")]
        } else {
            vec![]
        };
        assert_eq!(read[..gaps.len()], gaps, "{time}");
        assert_eq!(read[gaps.len()], "24..26", "{time}");
    }
    // Also where nothing at all is kept.
    fixture.shard.set_ring_bytes(0);
    let cursor = fixture.attach(SlowPolicy::DropNew, Start::Time(Nanos(19)));
    assert!(fixture.read(cursor)[0].contains("to: Some(Offset(40)), reason: NotKept"));
    let cursor = fixture.attach(SlowPolicy::DropNew, Start::Time(Nanos(20)));
    assert_eq!(fixture.read(cursor), [""; 0]);
}

#[test]
fn an_offset_of_a_former_incarnation_starts_at_the_current_one() {
    let mut fixture = Fixture::new();
    fixture.publish(2);
    let thousand = Start::Offset(Offset(1000));
    let attach = |start, incarnation| Attach {
        start,
        incarnation,
        policy: SlowPolicy::DropNew,
        window: 1 << 16,
    };
    assert!(fixture.shard.attach(attach(thousand, INCARNATION)).is_err());
    for (start, gap_from) in [(thousand, 1000), (Start::Earliest, 0), (Start::Latest, 0)] {
        let (cursor, from) = fixture.shard.attach(attach(start, Incarnation(6))).unwrap();
        assert_eq!(from, Offset(0));
        let gap = Gap {
            from: Offset(gap_from),
            to: None,
            reason: GapReason::FormerIncarnation,
            lost: Lost::Unknown,
        };
        let reported = [format!("{gap:?}"), "0..2".to_owned(), "2..4".to_owned()];
        assert_eq!(fixture.read(cursor), reported);
    }
    // What the current incarnation has evicted by then is a gap of its own.
    fixture.publish(RING);
    let (cursor, from) = fixture.shard.attach(attach(thousand, Incarnation(6))).unwrap();
    assert_eq!(from, Offset(0));
    let read = fixture.read(cursor);
    assert!(read[0].contains("FormerIncarnation"), "{read:?}");
    let gap = Gap {
        from: Offset(0),
        to: Some(Offset(4)),
        reason: GapReason::NotKept,
        lost: Lost::AtMost(4),
    };
    assert_eq!(read[1..3], [format!("{gap:?}"), "4..6".to_owned()]);
}

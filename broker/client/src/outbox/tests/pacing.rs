//! Tests of the outbox under a rate limit.

use felix_wire::{FRAME_HEAD_LEN, Frame, Reserve};

use super::*;

const LIMIT: u64 = 40_000;

/// A throttled outbox that has written three batches of about 4 KB.
fn throttled() -> (Outbox, Vec<Ack>, Vec<Bytes>) {
    let mut outbox = outbox(limits());
    outbox.set_rate_limit(Some(LIMIT), true);
    let acks = (0..3).map(|_| push(&mut outbox, &[0; 3800]).unwrap()).collect();
    outbox.seal().unwrap();
    let frames = write_all(&mut outbox);
    (outbox, acks, frames)
}

fn reservation_of(frames: &[Bytes]) -> Bytes {
    let bytes = frames
        .iter()
        .map(|frame| (frame.len() - FRAME_HEAD_LEN) as u32)
        .sum();
    let mut frame = bytes::BytesMut::new();
    Frame::Reserve(Reserve { bytes }).encode(&mut frame);
    frame.freeze()
}

#[test]
fn senders_wait_when_a_few_seconds_of_the_limit_are_buffered() {
    let accepted = |limit, size| {
        let mut outbox = outbox(limits());
        outbox.set_rate_limit(limit, false);
        std::iter::from_fn(|| push(&mut outbox, &vec![0; size]).ok()).count()
    };
    assert_eq!(accepted(Some(10_500), 1000), 19, "two seconds, with the headers");
    assert_eq!(accepted(Some(10_000), 20_000), 7, "almost eight records");
    assert_eq!(accepted(Some(2000), 60_000), 7, "also if each takes 30 s");
    assert_eq!(accepted(Some(1024), 60_000), 1, "a record of any size");
    assert_eq!(accepted(None, 60_000), 17);
}

#[test]
fn a_requester_buffers_a_small_part_of_its_timeout() {
    let accepted = |seconds, size| {
        let mut outbox = outbox(limits()).with_request_timeout(Some(Duration::from_secs(seconds)));
        outbox.set_rate_limit(Some(10_500), false);
        std::iter::from_fn(|| push(&mut outbox, &vec![0; size]).ok()).count()
    };
    assert_eq!(accepted(8, 1000), 4, "half a second, with the headers");
    assert_eq!(accepted(8, 20_000), 1);
    assert_eq!(accepted(3600, 1000), 19, "no more than a publisher");
}

#[test]
fn skipped_batches_are_written_again_as_they_are_reserved() {
    let (mut outbox, acks, frames) = throttled();
    assert!(matches!(outbox.skipped(0), Next::Continue));
    // A quarter of a second holds two of them.
    let (first, second) = frames.split_at(2);
    assert_eq!(write_all(&mut outbox), [reservation_of(first)]);
    assert!(matches!(outbox.reserved(), Next::Continue));
    assert_eq!(
        write_all(&mut outbox),
        [first, &[reservation_of(second)]].concat()
    );
    assert!(matches!(outbox.reserved(), Next::Continue));
    assert_eq!(write_all(&mut outbox), second);
    for (offset, ack) in (0..).zip(acks) {
        outbox.answer(stored(offset));
        assert_eq!(ack.try_take().unwrap().unwrap().offset, offset);
    }
    assert!(outbox.next_frame().is_none() && outbox.is_idle());
}

#[test]
fn a_reservation_covers_the_skipped_batches_and_the_unwritten_ones() {
    let (mut outbox, _acks, mut frames) = throttled();
    let _last = push(&mut outbox, b"x").unwrap();
    outbox.seal().unwrap();
    frames.push(outbox.next_frame().unwrap().clone());
    outbox.skipped(2);
    assert_eq!(write_all(&mut outbox), [reservation_of(&frames[2..])]);
    // The batches before the skipped ones are answered meanwhile.
    for offset in 0..2 {
        assert!(matches!(outbox.answer(stored(offset)), Next::Continue));
    }
    outbox.reserved();
    assert_eq!(write_all(&mut outbox), frames[2..]);
}

#[test]
fn reservations_end_with_the_throttling_and_at_a_leader_without_a_limit() {
    let (mut outbox, _acks, frames) = throttled();
    outbox.skipped(0);
    write_all(&mut outbox);
    outbox.set_rate_limit(None, false);
    outbox.reserved();
    assert_eq!(write_all(&mut outbox), frames);

    let (mut outbox, _acks, frames) = throttled();
    for (takes_reservations, first) in [(true, reservation_of(&frames[..2])), (false, frames[0].clone())] {
        outbox.restart_pacing(takes_reservations);
        outbox.opened(INCARNATION);
        assert_eq!(outbox.next_frame(), Some(&first));
    }
}

#[test]
fn a_skipped_batch_that_times_out_is_not_stored_unless_it_was_sent_before() {
    for (was_sent_before, kind) in [(false, ErrorKind::Retry), (true, ErrorKind::Unknown)] {
        let (mut outbox, acks, _) = throttled();
        if was_sent_before {
            outbox.opened(INCARNATION);
            write_all(&mut outbox);
        }
        outbox.skipped(0);
        assert_eq!(outbox.is_retrying(), was_sent_before);
        let later = Instant::now() + TIMEOUT;
        outbox.restart_timeouts(later);
        assert!(!outbox.expire(later, TIMEOUT, || None));
        assert!(outbox.expire(later + TIMEOUT, TIMEOUT, || None));
        assert!(
            acks.iter()
                .all(|ack| ack.try_take().unwrap().unwrap_err().kind() == kind)
        );
    }
}

#[test]
fn notices_that_fit_nothing_sent_stop_the_publisher() {
    let (mut outbox, _acks, _) = throttled();
    assert!(matches!(outbox.skipped(4), Next::Stop(_)));
    assert!(matches!(outbox.reserved(), Next::Stop(_)));
}

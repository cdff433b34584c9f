//! Tests of compression and of the linger.

use felix_wire::Codec;

use super::*;

const LINGER: Duration = Duration::from_millis(5);

fn compressing() -> Outbox {
    let mut outbox = outbox(limits());
    outbox.adopt_compression(Some(Compression::Lz4));
    outbox
}

fn lingering(linger: Duration) -> Outbox {
    outbox(Limits { linger, ..limits() })
}

/// Seals a batch that compresses well.
fn seal_zeros(outbox: &mut Outbox) -> Ack {
    let ack = push(outbox, &[0; 2000]).unwrap();
    assert!(outbox.seal().is_ok());
    ack
}

fn codecs(outbox: &Outbox) -> Vec<Codec> {
    let batches = outbox.sealed.iter();
    batches.map(|sealed| sealed.batch.header().codec).collect()
}

#[test]
fn a_batch_keeps_its_codec_when_the_stream_changes_and_when_it_is_renumbered() {
    let mut outbox = compressing();
    let _first = seal_zeros(&mut outbox);
    outbox.adopt_compression(Some(Compression::Zstd));
    let _second = seal_zeros(&mut outbox);
    outbox.adopt_compression(None);
    let _third = seal_zeros(&mut outbox);
    assert!(matches!(outbox.opened(Incarnation(2)), Next::Reopen));
    assert_eq!(codecs(&outbox), [Codec::Lz4, Codec::Zstd, Codec::None]);
}

#[test]
fn requests_stay_plain() {
    let mut outbox = outbox(limits()).with_request_timeout(Some(TIMEOUT));
    outbox.adopt_compression(Some(Compression::Lz4));
    let _request = seal_zeros(&mut outbox);
    assert_eq!(codecs(&outbox), [Codec::None]);
}

#[test]
fn unacknowledged_bytes_count_before_compression() {
    let mut outbox = compressing();
    let _first = seal_zeros(&mut outbox);
    assert!(write_all(&mut outbox)[0].len() < limits().eager_bytes);
    let _second = push(&mut outbox, b"x").unwrap();
    assert!(!outbox.is_due());
    outbox.answer(stored(0));
    assert_eq!(outbox.sealed_bytes, 0);
    assert!(outbox.is_due());
}

#[test]
fn a_batch_lingers_from_its_first_record_on() {
    let mut outbox = lingering(LINGER);
    let _first = push(&mut outbox, b"x").unwrap();
    let end = outbox.open.as_ref().unwrap().since + LINGER;
    let _second = push(&mut outbox, b"y").unwrap();
    assert_eq!(outbox.deadline(TIMEOUT), Some(end));
    outbox.expire(end - Duration::from_nanos(1), TIMEOUT, || None);
    assert!(!outbox.is_due());
    assert_eq!(outbox.filling_batch(), Some(0));
    outbox.expire(end, TIMEOUT, || None);
    assert_eq!(
        outbox.filling_batch(),
        None,
        "a stalled shard attracts no records"
    );
    assert!(outbox.deadline(TIMEOUT) > Some(end), "the timer does not spin");
    assert!(outbox.seal_due());
    assert_eq!(outbox.sealed[0].batch.records(), 2);
}

#[test]
fn a_full_batch_does_not_linger_and_no_linger_outlasts_its_share_of_the_timeout() {
    let mut outbox = lingering(Duration::MAX);
    let _large = push(&mut outbox, &[0; 5000]).unwrap();
    assert!(outbox.seal_due());
    let _small = push(&mut outbox, b"x").unwrap();
    let end = outbox.open.as_ref().unwrap().since + TIMEOUT / LINGER_DIVISOR;
    assert_eq!(outbox.deadline(TIMEOUT), Some(end));
    outbox.expire(end, TIMEOUT, || None);
    assert_eq!(outbox.sealed.len(), 2);
}

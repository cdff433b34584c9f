//! Members of groups get the records of compressed batches as plain jobs.

use felix_broker::{Compression, EmbeddedBroker, EmbeddedConfig, FullStreamSpec, embedded, settings::Bytes};
use felix_wire::{Batch, Frame, MemberCredit, OpenRequest, Outcome, USUAL_JOBS_BYTES};
use futures::future::join_all;

use crate::{
    groups::workers::{next_job, open},
    requests::responder,
    support::{
        STREAM, client_of,
        compression::{KINDS, compressed, compressed_broker, compressible, origin, records},
        member::{RawMember, join_request},
        metric, number_of, numbered, until_metric,
        wire::{greeted, greeted_by, narrow, open_publish, opened_by, publisher, read_frame, responses},
        within,
    },
};

const USED: &str = "felix_memory_used_bytes{share=\"rings\"}";

/// A broker whose share `rings` has 10 MiB, with a compressed stream.
async fn small_broker() -> EmbeddedBroker {
    let mut config = EmbeddedConfig::default();
    config.settings.memory_budget = Some(Bytes(32 << 20));
    let broker = embedded(config).await.unwrap();
    let spec = FullStreamSpec {
        compression: Compression::Zstd,
        ..FullStreamSpec::memory()
    };
    broker.put_stream(STREAM, spec).await.unwrap();
    broker
}

#[tokio::test]
async fn a_batch_is_not_unpacked_for_each_of_its_jobs() {
    for kind in KINDS {
        let broker = compressed_broker(kind, |_| {}).await;
        let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
        let mut member = RawMember::join(&connection, join_request("billing", 1))
            .await
            .unwrap();
        let (mut send, _acks) = publisher(&connection).await;
        let batch = records(0..100, |number| numbered(number, 10_000));
        within(send.write_all(&compressed(batch, origin(7, 0))))
            .await
            .unwrap();
        let mut first = None;
        for index in 0..100 {
            member.credit(1).await;
            let (offset, attempt) = member.jobs(1).await[0];
            assert_eq!((offset, attempt), (*first.get_or_insert(offset) + index, 1));
        }
        let failed = first.unwrap() + 50;
        member.settle(Outcome::Nack, failed..failed + 1).await;
        member.credit(1).await;
        assert_eq!(member.jobs(1).await, [(failed, 2)]);
        let unpacked = metric(&broker.metrics_text(), "felix_unpacked_bytes_total").unwrap();
        assert!((1_000_000..10_000_000).contains(&unpacked), "{unpacked}");
    }
}

#[tokio::test]
async fn a_few_failed_jobs_do_not_keep_their_batches() {
    let broker = compressed_broker(KINDS[0], |spec| {
        spec.ring_bytes = 64 << 10;
        spec.slow_subscriber.window_bytes = 64 << 10;
    })
    .await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    let (mut send, _acks) = publisher(&connection).await;
    let failed = Vec::from_iter((0..64).map(|batch| 50 * batch));
    for &first in &failed {
        // It is stored in a little more than 6 KB.
        let batch = records(first..first + 50, |number| compressible(number, 1000));
        member.credit(50).await;
        within(send.write_all(&compressed(batch, origin(7, first))))
            .await
            .unwrap();
        member.jobs(50).await;
    }
    for &first in &failed {
        member.settle(Outcome::Nack, first..first + 1).await;
        member.settle(Outcome::Ack, first + 1..first + 50).await;
    }
    until_metric(&broker, USED, |bytes| bytes < 300_000).await;
    member.credit(64).await;
    let expected = Vec::from_iter(failed.iter().map(|&offset| (offset, 2)));
    assert_eq!(member.jobs(64).await, expected);
}

#[tokio::test]
async fn stalled_members_hold_little_memory_and_delay_no_other() {
    let broker = small_broker().await;
    let (_endpoint, narrowed, _send, _recv) = greeted_by(&broker, narrow(&broker, 64 << 10)).await;
    let mut stalled = Vec::new();
    for number in 0..16 {
        let request = join_request(&format!("stalled{number}"), 1);
        let mut member = RawMember::join(&narrowed, request).await.unwrap();
        member.credit(8).await;
        stalled.push(member);
    }
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut healthy = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    let (mut send, _acks) = publisher(&connection).await;
    let batch = records(0..9, |number| numbered(number, 100_000));
    within(send.write_all(&compressed(batch, origin(7, 0))))
        .await
        .unwrap();
    until_metric(&broker, USED, |bytes| bytes > 3 << 20).await;
    let expected = Vec::from_iter((0..8).map(|offset| (offset, 1)));
    healthy.credit(8).await;
    assert_eq!(healthy.jobs(8).await, expected);
    for member in &mut stalled {
        let used = metric(&broker.metrics_text(), USED).unwrap();
        assert!(used < 7 << 20, "{used}");
        assert_eq!(member.jobs(8).await, expected);
    }
}

#[tokio::test]
async fn members_of_one_connection_do_not_unpack_their_batches_for_each_slice() {
    let broker = small_broker().await;
    let (_endpoint, connection, _send, _recv) = greeted_by(&broker, narrow(&broker, 64 << 10)).await;
    let mut members = Vec::new();
    for id in 1..=24 {
        let request = join_request("billing", id);
        members.push(RawMember::join(&connection, request).await.unwrap());
    }
    // One batch for each member. Together they have twice the size of the share.
    let batches = members.len() as u64;
    let (mut send, mut recv) = publisher(&connection).await;
    for first in (0..batches).map(|batch| 9 * batch) {
        let batch = records(first..first + 9, |number| numbered(number, 100_000));
        within(send.write_all(&compressed(batch, origin(7, first))))
            .await
            .unwrap();
        assert_eq!(responses(&mut recv, 1).await, [Ok(first)]);
    }
    let reads = members.iter_mut().map(|member| async move {
        member.credit(9).await;
        member.jobs(9).await
    });
    let mut jobs = join_all(reads).await.concat();
    jobs.sort_unstable();
    assert_eq!(jobs, Vec::from_iter((0..9 * batches).map(|offset| (offset, 1))));
    // Memory gets short while the members unpack, so most do that again at their turn. A pause of the test costs one more.
    let unpacked = metric(&broker.metrics_text(), "felix_unpacked_bytes_total").unwrap();
    assert!(unpacked < 4 * batches * 900_000, "{unpacked}");
}

#[tokio::test]
async fn credit_and_frames_count_plain_bytes() {
    const CREDIT_BYTES: u64 = 3_000_000;
    let broker = compressed_broker(KINDS[0], |_| {}).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    let (mut send, mut recv) = publisher(&connection).await;
    for first in (0..50).map(|batch| 10 * batch) {
        let batch = records(first..first + 10, |number| numbered(number, 20_000));
        within(send.write_all(&compressed(batch, origin(7, first))))
            .await
            .unwrap();
    }
    responses(&mut recv, 50).await;
    let credit = MemberCredit {
        records: 500,
        bytes: CREDIT_BYTES,
    };
    member.send(&Frame::MemberCredit(credit)).await;
    let mut received = 0;
    while received < CREDIT_BYTES {
        let Frame::Jobs(jobs) = member.next().await else {
            panic!("no jobs")
        };
        let batches = jobs
            .batches
            .into_iter()
            .map(|entry| Batch::check(entry.batch).unwrap());
        let bytes: usize = batches.map(|batch| batch.into_plain().unwrap().len()).sum();
        assert!(bytes <= USUAL_JOBS_BYTES, "{bytes}");
        received += bytes as u64;
    }
    assert!(received < CREDIT_BYTES + 21_000, "{received}");
    // This fails if more jobs come first.
    member.settle(Outcome::Ack, 0..1).await;
    member.until_stored().await;
}

#[tokio::test]
async fn compressed_requests_get_their_replies() {
    let broker = compressed_broker(KINDS[0], |_| {}).await;
    let client = client_of(&broker).await;
    let member = open(responder(&client)).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let Frame::OpenPublish(publish) = open_publish(7) else {
        unreachable!()
    };
    let request = OpenRequest {
        publish,
        timeout_ms: 60_000,
    };
    let (mut send, mut recv) = opened_by(&connection, Frame::OpenRequest(request)).await;
    let batch = records(0..3, |number| numbered(number, 2000));
    within(send.write_all(&compressed(batch, origin(7, 0))))
        .await
        .unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    for number in 0..3 {
        let job = next_job(&member).await;
        assert_eq!(number_of(&job.record().value), number);
        job.reply("done").unwrap();
        let reply = read_frame(&mut recv).await;
        assert!(
            matches!(&reply, Frame::Reply(reply) if reply.offset.0 == number),
            "{reply:?}"
        );
    }
}

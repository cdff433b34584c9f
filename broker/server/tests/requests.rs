//! Request and reply with the real client and one broker.

use std::time::{Duration, Instant};

use bytes::BytesMut;
use felix_broker::{EmbeddedBroker, StreamClass};
use felix_client::{
    Client, ErrorCode, ErrorKind, GroupBuilder, GroupEvent, Member, PublishError, Record, Requester, Start,
};
use felix_wire::{Frame, OpenRequest, take_frame};
use futures::future::join_all;
use tokio::task::JoinSet;

use crate::{
    groups::workers::{member_of, next_job, open},
    support::{
        STREAM, TIMEOUT, broker_with, client_of, next_number, number_of, numbered, publish, until_metric,
        wire::{batch, greeted, open_publish, opened_by, responses},
        within,
    },
};

async fn start(shards: u16) -> (EmbeddedBroker, Client) {
    let broker = broker_with(|spec| spec.shards = shards).await;
    let client = client_of(&broker).await;
    (broker, client)
}

/// A responder whose session does not expire on a busy machine.
pub(crate) fn responder(client: &Client) -> GroupBuilder {
    client.responder(STREAM).session_timeout(TIMEOUT)
}

pub(crate) async fn requester(client: &Client, timeout: Duration) -> Requester {
    within(client.requester(STREAM).timeout(timeout).open())
        .await
        .unwrap()
}

/// Replies to each request with its own value, in the background.
pub(crate) fn echo(member: &Member) {
    let member = member.clone();
    tokio::spawn(async move {
        while let Ok(Some(GroupEvent::Job(job))) = member.next().await {
            if job.is_request() {
                let value = job.record().value.clone();
                job.reply(value).unwrap();
            } else {
                job.ack();
            }
        }
    });
}

/// Sends requests with these numbers at once, and expects each one's own value back.
pub(crate) async fn assert_echoed(requester: &Requester, numbers: std::ops::Range<u64>, bytes: usize) {
    let ask = async |number| {
        let value = numbered(number, bytes);
        assert!(requester.request(Record::new(&value)).await.unwrap() == value);
    };
    within(join_all(numbers.map(ask))).await;
}

fn code_of(error: &PublishError) -> Option<ErrorCode> {
    let PublishError::Refused { code, .. } = error else {
        return None;
    };
    Some(*code)
}

#[tokio::test]
async fn each_request_gets_its_own_reply() {
    let (broker, client) = start(3).await;
    for _ in 0..2 {
        echo(&open(responder(&client_of(&broker).await)).await);
    }
    let one = requester(&client, TIMEOUT).await;
    let other = requester(&client, TIMEOUT).await;
    for number in 0..20 {
        assert_echoed(&one, number..number + 1, 64).await;
    }
    tokio::join!(
        assert_echoed(&one, 0..500, 64),
        assert_echoed(&other, 500..1000, 64)
    );
    assert_echoed(&one, 0..3, 1 << 20).await;
}

#[tokio::test]
async fn an_ack_shares_a_packet_with_a_quick_reply_and_does_not_wait_for_a_slow_one() {
    let (broker, client) = start(1).await;
    let member = open(responder(&client)).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let Frame::OpenPublish(publish) = open_publish(7) else {
        panic!()
    };
    let timeout_ms = u32::MAX;
    let request = Frame::OpenRequest(OpenRequest { timeout_ms, publish });
    let (mut send, mut recv) = opened_by(&connection, request).await;
    // On a busy machine, some replies are too slow.
    let mut sequence = 0;
    within(async {
        let mut reads = 0;
        while reads != 1 {
            send.write_all(&batch(7, sequence, b"?")).await.unwrap();
            next_job(&member).await.reply("!").unwrap();
            let mut bytes = BytesMut::new();
            let mut frames = Vec::new();
            reads = 0;
            sequence += 1;
            while frames.len() < 2 {
                // A chunk is the data of one packet.
                bytes.extend(recv.read_chunk(usize::MAX, true).await.unwrap().unwrap().bytes);
                reads += 1;
                while let Some((kind, body)) = take_frame(&mut bytes, 1 << 10).unwrap() {
                    frames.push(Frame::decode(kind, body).unwrap());
                }
            }
            assert!(
                matches!(frames[..], [Frame::Acks(_), Frame::Reply(_)]),
                "{frames:?}"
            );
        }
    })
    .await;
    within(send.write_all(&batch(7, sequence, b"?"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(sequence)]);
}

#[tokio::test]
async fn without_a_responder_requests_fail_at_once_and_are_not_stored() {
    let (_broker, client) = start(1).await;
    let requester = requester(&client, 2 * TIMEOUT).await;
    let assert_refused = async || {
        let requests = (0..50).map(|_| requester.request(Record::new("anyone?")));
        for outcome in within(join_all(requests)).await {
            let error = outcome.unwrap_err();
            assert_eq!(
                (code_of(&error), error.kind()),
                (Some(ErrorCode::NoResponders), ErrorKind::Retry)
            );
        }
    };
    assert_refused().await;
    let member = open(responder(&client)).await;
    echo(&member);
    assert_echoed(&requester, 7..8, 8).await;
    let mut all = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    assert_eq!(next_number(&mut all).await, 7);
    within(member.close()).await.unwrap();
    assert_refused().await;
}

#[tokio::test]
async fn another_responder_replies_when_one_is_killed() {
    let (broker, client) = start(2).await;
    let doomed = client_of(&broker).await;
    let first = open(responder(&doomed).session_timeout(Duration::from_secs(4))).await;
    let requester = requester(&client, TIMEOUT).await;
    let kill = async {
        for _ in 0..20 {
            let job = next_job(&first).await;
            let value = job.record().value.clone();
            job.reply(value).unwrap();
        }
        let _unanswered = next_job(&first).await;
        echo(&open(responder(&client)).await);
        doomed.close().await;
    };
    tokio::join!(assert_echoed(&requester, 0..200, 64), kill);
}

#[tokio::test]
async fn requests_end_in_time_when_the_only_responder_is_killed() {
    let (broker, client) = start(1).await;
    let doomed = client_of(&broker).await;
    let only = open(responder(&doomed).session_timeout(Duration::from_secs(4))).await;
    let requester = requester(&client, Duration::from_secs(8)).await;
    let kill = async {
        let _unanswered = next_job(&only).await;
        doomed.close().await;
    };
    let (outcome, ()) = tokio::join!(within(requester.request(Record::new("taken"))), kill);
    assert_eq!(outcome.unwrap_err().kind(), ErrorKind::Unknown);
    within(async {
        loop {
            let error = requester.request(Record::new("later")).await.unwrap_err();
            if code_of(&error) == Some(ErrorCode::NoResponders) {
                break;
            }
            assert_eq!(error.kind(), ErrorKind::Unknown, "{error}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_request_whose_requester_is_gone_or_has_timed_out_is_not_handed_out() {
    let (broker, client) = start(1).await;
    let member = open(responder(&client)).await;
    let mut all = within(client.subscribe(STREAM).open()).await.unwrap();

    let doomed = client_of(&broker).await;
    let gone = requester(&doomed, TIMEOUT).await;
    let kill = async {
        assert_eq!(next_number(&mut all).await, 0);
        doomed.close().await;
    };
    let (outcome, ()) = tokio::join!(within(gone.request(Record::new(numbered(0, 8)))), kill);
    assert_eq!(outcome.unwrap_err().kind(), ErrorKind::Unknown);
    until_metric(&broker, "felix_connections", |connections| connections == 1).await;

    // The request has to leave the client within this time, also on a busy machine.
    let timeout = Duration::from_secs(2);
    let hasty = requester(&client, timeout).await;
    let error = within(hasty.request(Record::new(numbered(1, 8))))
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unknown, "{error}");
    // The broker counts the timeout from when it has stored the request.
    assert_eq!(next_number(&mut all).await, 1);
    tokio::time::sleep(timeout + Duration::from_millis(1)).await;

    let patient = requester(&client, TIMEOUT).await;
    let reply = async {
        let job = next_job(&member).await;
        assert_eq!(number_of(&job.record().value), 2);
        job.reply(numbered(2, 8)).unwrap();
    };
    tokio::join!(assert_echoed(&patient, 2..3, 8), reply);
}

#[tokio::test]
async fn requests_that_wait_for_an_overloaded_responder_may_be_retried() {
    let (broker, client) = start(1).await;
    let _never_free = open(responder(&client)).await;
    let requester = requester(&client, Duration::from_secs(1)).await;
    let mut outcomes = JoinSet::new();
    let error = within(async {
        loop {
            let requester = requester.clone();
            outcomes.spawn(async move { requester.request(Record::new("surplus")).await.unwrap_err() });
            tokio::time::sleep(Duration::from_millis(50)).await;
            while let Some(error) = outcomes.try_join_next().map(Result::unwrap) {
                if matches!(error, PublishError::RespondersOverloaded) {
                    return error;
                }
            }
        }
    });
    assert_eq!(error.await.kind(), ErrorKind::Retry);
    until_metric(&broker, "felix_requests_shed_total", |shed| shed > 0).await;
}

#[tokio::test]
async fn a_stopping_broker_refuses_new_requests_and_waits_for_replies_and_jobs() {
    let (broker, client) = start(1).await;
    let member = open(responder(&client)).await;
    let requester = requester(&client, TIMEOUT).await;
    let worker = open(member_of(&client, "billing")).await;
    let stop = async {
        let request = next_job(&member).await;
        let job = next_job(&worker).await;
        let left = request
            .deadline()
            .unwrap()
            .saturating_duration_since(Instant::now());
        assert!(!left.is_zero() && left <= TIMEOUT && job.deadline().is_none());
        echo(&member);
        let stopping = tokio::spawn(broker.shutdown());
        let refused = loop {
            if let Err(error) = requester.request(Record::new("later")).await {
                break error;
            }
        };
        assert_eq!(code_of(&refused), Some(ErrorCode::ShuttingDown), "{refused}");
        // A broker that does not wait is gone within this time.
        let pause = || tokio::time::sleep(Duration::from_millis(300));
        pause().await;
        request.reply(numbered(1, 8)).unwrap();
        pause().await;
        job.nack_after(Duration::from_millis(100));
        loop {
            let job = next_job(&worker).await;
            let is_last = job.attempt() == 2;
            job.ack();
            if is_last {
                break;
            }
        }
        worker.begin_close();
        stopping.await.unwrap();
    };
    tokio::join!(assert_echoed(&requester, 1..2, 8), within(stop));
}

#[tokio::test]
async fn a_refused_reply_leaves_its_job_to_the_program() {
    let (_broker, client) = start(1).await;
    let member = open(responder(&client)).await;
    let requester = requester(&client, TIMEOUT).await;
    publish(&client, 0..1, 8).await;
    let job = next_job(&member).await;
    assert!(!job.is_request());
    let error = job.reply("to nobody").unwrap_err();
    assert!(error.to_string().contains("ack() the job instead"), "{error}");
    error.into_job().ack();
    let reply = async {
        let error = next_job(&member).await.reply(vec![0; (1 << 20) + 1]).unwrap_err();
        assert_eq!(error.code(), ErrorCode::RecordTooLarge);
        error.into_job().reply(numbered(1, 8)).unwrap();
    };
    tokio::join!(assert_echoed(&requester, 1..2, 8), reply);
}

#[tokio::test]
async fn durable_streams_and_a_timeout_of_zero_are_refused() {
    let broker = broker_with(|spec| spec.class = StreamClass::Durable).await;
    let client = client_of(&broker).await;
    let error = within(client.requester(STREAM).open()).await.unwrap_err();
    assert!(error.to_string().contains("need a memory stream"), "{error}");
    let error = within(client.responder(STREAM).open()).await.unwrap_err();
    assert!(error.to_string().contains("class memory"), "{error}");
    let error = within(client.requester(STREAM).timeout(Duration::ZERO).open()).await;
    assert!(error.unwrap_err().to_string().contains("must not be 0"));
}

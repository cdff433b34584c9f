//! Clients that replace their connections for bulk traffic, and the broker's room for those.

use std::sync::Arc;

use felix_broker::{EmbeddedBroker, StreamClass, StreamSpec, settings::Bytes};
use felix_client::{Client, SlowPolicy, Start, Transport};
use felix_quic::Purpose;
use felix_wire::{Frame, ShardId, StreamName, Subscribe};

use crate::{
    clients_connect_over_tcp::OVER_TCP,
    groups::workers::{member_of, next_job, number_and_attempt, open},
    requests::{assert_echoed, echo, requester, responder},
    support::{
        STREAM, TIMEOUT, broker_of, broker_with, builder, metric, next_number, publish, publish_with,
        until_metric, wire, within,
    },
};

async fn eager(broker: &EmbeddedBroker, transport: Transport) -> Client {
    let builder = builder(broker.addr(), broker.ca_pem()).transport(transport);
    within(builder.eager_moves().connect()).await.unwrap()
}

/// Repeats a round until the broker's only client has moved all its shards to TCP, and then all to UDP.
async fn there_and_back(broker: &EmbeddedBroker, client: &Client, mut round: impl AsyncFnMut(u64)) {
    let counts = || {
        let text = broker.metrics_text();
        ["felix_connections", OVER_TCP].map(|series| metric(&text, series).unwrap())
    };
    let mut number = 0;
    for over_tcp in [1, 0] {
        within(async {
            while counts() != [1, over_tcp] {
                round(number).await;
                number += 1;
            }
        })
        .await;
    }
    assert_eq!(client.reconnects(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_and_jobs_come_once_while_their_client_moves() {
    for class in [StreamClass::Memory, StreamClass::Durable] {
        let broker = broker_with(|spec| {
            spec.class = class;
            spec.slow_subscriber.allow_block = class == StreamClass::Memory;
        })
        .await;
        let client = eager(&broker, Transport::Auto).await;
        let mut builders = vec![
            client.subscribe(STREAM),
            client.subscribe(STREAM).start(Start::Last(5)),
        ];
        builders.push(if class == StreamClass::Memory {
            client.subscribe(STREAM).policy(SlowPolicy::Block)
        } else {
            client.subscribe(STREAM).name("audit")
        });
        let mut subscriptions = Vec::new();
        for builder in builders {
            subscriptions.push(within(builder.open()).await.unwrap());
        }
        let member = open(member_of(&client, "billing")).await;
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        there_and_back(&broker, &client, async |round| {
            let numbers = 20 * round..20 * (round + 1);
            let reading = subscriptions.iter_mut().map(async |subscription| {
                for number in numbers.clone() {
                    assert_eq!(next_number(subscription).await, number);
                }
            });
            tokio::join!(
                futures::future::join_all(reading),
                publish_with(&publisher, numbers.clone(), 2000)
            );
            let mut handled = Vec::new();
            for _ in numbers.clone() {
                let job = next_job(&member).await;
                handled.push(number_and_attempt(&job));
                job.ack();
            }
            handled.sort_unstable();
            assert_eq!(handled, Vec::from_iter(numbers.map(|number| (number, 1))));
        })
        .await;
        assert!(
            metric(
                &broker.metrics_text(),
                "felix_transport_bytes_total{transport=\"tcp\"}"
            )
            .unwrap()
                > 40_000
        );
        client.close().await;
        broker.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_request_gets_its_reply_while_requester_and_responder_move() {
    let broker = broker_with(|_| {}).await;
    let client = eager(&broker, Transport::Auto).await;
    echo(&open(responder(&client)).await);
    let requester = requester(&client, TIMEOUT).await;
    there_and_back(&broker, &client, async |_| {
        tokio::join!(
            assert_echoed(&requester, 0..30, 100),
            assert_echoed(&requester, 30..32, 200_000)
        );
    })
    .await;
    client.close().await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_that_is_not_read_opens_no_second_cursor() {
    let broker = broker_with(|spec| spec.slow_subscriber.allow_block = true).await;
    let client = eager(&broker, Transport::Auto).await;
    let mut subscription = within(client.subscribe(STREAM).policy(SlowPolicy::Block).open())
        .await
        .unwrap();
    for transport in [Transport::Tcp, Transport::Udp] {
        within(async {
            while client.transport_stats().unwrap().transport != transport {
                publish(&client, 0..1, 100).await;
                assert_eq!(metric(&broker.metrics_text(), "felix_subscriptions"), Some(1));
            }
        })
        .await;
    }
    assert_eq!(next_number(&mut subscription).await, 0);
    client.close().await;
    broker.shutdown().await;
}

async fn connect_for(broker: &EmbeddedBroker, purpose: Purpose) -> Option<quinn::Connection> {
    let mut config = wire::config(broker.ca_pem());
    config.initial_dst_cid_provider(Arc::new(move || {
        quinn::ConnectionId::new(&[&rand::random::<[u8; 16]>(), purpose.mark()].concat())
    }));
    let endpoint = quinn::Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap();
    within(endpoint.connect_with(config, broker.addr(), "localhost").unwrap())
        .await
        .ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_broker_declines_connections_for_bulk_and_takes_ordinary_ones() {
    let broker = broker_of(|settings| settings.memory_budget = Some(Bytes(32 << 20)), |_| {}).await;
    assert!(connect_for(&broker, Purpose::LargeWindows).await.is_none());
    let mut admitted = Vec::new();
    while let Some(connection) = connect_for(&broker, Purpose::BulkOverTcp).await {
        admitted.push((greet(&connection).await, connection));
    }
    assert!((1..=6).contains(&admitted.len()), "{}", admitted.len());
    assert!(connect_for(&broker, Purpose::Ordinary).await.is_some());
    assert_eq!(
        metric(&broker.metrics_text(), "felix_connections_refused_total"),
        Some(0)
    );
    drop(admitted);
    within(async { while connect_for(&broker, Purpose::BulkOverTcp).await.is_none() {} }).await;
    broker.shutdown().await;
}

async fn greet(connection: &quinn::Connection) -> (quinn::SendStream, quinn::RecvStream) {
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&wire::encoded(&wire::hello())))
        .await
        .unwrap();
    assert!(matches!(wire::read_frame(&mut recv).await, Frame::Welcome(_)));
    (send, recv)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_publishers_with_large_windows_stop_no_other_stream() {
    let broker = broker_of(
        |settings| {
            settings.memory_budget = Some(Bytes(256 << 20));
            settings.block_timeout_ms.0 = 2 * TIMEOUT;
        },
        |spec| {
            spec.slow_subscriber.allow_block = true;
            spec.slow_subscriber.window_bytes = 1 << 20;
        },
    )
    .await;
    broker.create_stream("free", StreamSpec::memory()).await.unwrap();
    let holder = wire::greeted(&broker).await;
    let blocking = Subscribe {
        policy: Some(SlowPolicy::Block),
        credit: 1,
        ..Subscribe::new(
            StreamName::new(STREAM).unwrap(),
            ShardId(0),
            felix_wire::Start::Latest,
        )
    };
    let mut held = within(holder.1.open_bi()).await.unwrap();
    within(held.0.write_all(&wire::encoded(&Frame::Subscribe(blocking))))
        .await
        .unwrap();
    until_metric(&broker, "felix_subscriptions", |count| count == 1).await;

    let connection = connect_for(&broker, Purpose::LargeWindows).await.unwrap();
    let _control = greet(&connection).await;
    let value = vec![0; 256 << 10];
    let mut blocked = Vec::new();
    for producer in 1..=4 {
        let (mut send, recv) = wire::publisher_of(&connection, producer).await;
        for sequence in 0..20 {
            let written = within(send.write_all(&wire::batch(producer, sequence, &value))).await;
            // This budget parks one of them. The broker may end the others.
            assert!(written.is_ok() || producer > 1);
        }
        blocked.push((send, recv));
    }
    let mut first = wire::open_publish(9);
    if let Frame::OpenPublish(open) = &mut first {
        open.stream = StreamName::new("free").unwrap();
    }
    let (mut send, mut recv) = wire::opened_by(&connection, first).await;
    for sequence in 0..20 {
        within(send.write_all(&wire::batch(9, sequence, &value)))
            .await
            .unwrap();
        assert_eq!(wire::responses(&mut recv, 1).await, [Ok(sequence)]);
    }
    connection.close(0u32.into(), b"");
    drop((holder, held, blocked));
    broker.shutdown().await;
}

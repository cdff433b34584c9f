//! Clients over TCP: how they get there, what the broker shows of them, and the broker's TCP port.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use felix_broker::{EmbeddedBroker, EmbeddedConfig, StreamSpec, embedded, settings::Bytes};
use felix_client::{Client, ConnectError, Delivery, SlowPolicy, Transport};
use hyper::Method;
use tokio::task::JoinSet;

use crate::groups::workers::{member_of, next_job, number_and_attempt, open};
use crate::support::{
    STREAM, broker_of, broker_with, broker_with_lanes, builder, by_lane,
    http::Api,
    metric, next_number, publish, publish_with,
    tcp::{PortForward, bind_both},
    until_metric, within,
};

pub(crate) const OVER_TCP: &str = "felix_transport_connections{transport=\"tcp\"}";
const OVER_UDP: &str = "felix_transport_connections{transport=\"udp\"}";

async fn connect(address: SocketAddr, broker: &EmbeddedBroker, transport: Transport) -> Client {
    within(builder(address, broker.ca_pem()).transport(transport).connect())
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_cross_between_the_transports_and_the_broker_shows_who_uses_which() {
    let broker = broker_with(|spec| spec.slow_subscriber.window_bytes = 4 << 20).await;
    let tcp = connect(broker.addr(), &broker, Transport::Tcp).await;
    let udp = connect(broker.addr(), &broker, Transport::Udp).await;
    for (from, to) in [(&tcp, &udp), (&udp, &tcp)] {
        let mut subscription = within(to.subscribe(STREAM).open()).await.unwrap();
        publish(from, 0..100, 10).await;
        publish(from, 100..110, 200_000).await;
        for number in 0..110 {
            assert_eq!(next_number(&mut subscription).await, number);
        }
    }
    let stats = tcp.transport_stats().unwrap();
    assert_eq!(
        (stats.transport, stats.mtu_bytes, stats.lost_packets),
        (Transport::Tcp, 63_700, 0)
    );
    assert_eq!(udp.transport_stats().unwrap().transport, Transport::Udp);

    let api = Api {
        address: broker.admin_addr(),
        ca_pem: broker.ca_pem().to_vec(),
        token: broker.admin_token().to_owned(),
    };
    let (_, list) = api.call(Method::GET, "/api/v1/clients", None).await;
    let listed = list["clients"].as_array().unwrap().iter();
    let transports: BTreeSet<_> = listed
        .map(|client| client["transport"].as_str().unwrap())
        .collect();
    assert_eq!(transports, ["tcp", "udp"].into());
    until_metric(&broker, OVER_TCP, |count| count == 1).await;
    tcp.close().await;
    until_metric(&broker, OVER_TCP, |count| count == 0).await;
    until_metric(&broker, OVER_UDP, |count| count == 1).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_udp_gets_no_answer_a_client_with_the_defaults_connects_and_reconnects() {
    let broker = broker_with(|_| {}).await;
    let forward = PortForward::to(broker.addr()).await;
    let builder = Client::builder(&forward.address.to_string()).ca_pem(broker.ca_pem());
    let client = within(builder.connect()).await.unwrap();
    let mut subscription = within(client.subscribe(STREAM).open()).await.unwrap();
    for number in 0..3 {
        publish(&client, number..number + 1, 100).await;
        assert_eq!(next_number(&mut subscription).await, number);
        assert_eq!(client.transport_stats().unwrap().transport, Transport::Tcp);
        forward.cut();
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_fell_back_returns_to_udp_without_a_loss_or_a_repeat() {
    let broker = broker_with(|_| {}).await;
    let mut forward = PortForward::to(broker.addr()).await;
    let client = connect(forward.address, &broker, Transport::Auto).await;
    let mut subscription = within(client.subscribe(STREAM).open()).await.unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let member = open(member_of(&client, "billing")).await;
    publish_with(&publisher, 0..1, 100).await;
    assert_eq!(next_number(&mut subscription).await, 0);
    let held = next_job(&member).await;
    assert_eq!(client.transport_stats().unwrap().transport, Transport::Tcp);

    forward.pass_udp();
    within(async {
        for number in 1.. {
            let has_left_tcp = metric(&broker.metrics_text(), OVER_TCP) == Some(0);
            publish_with(&publisher, number..number + 1, 100).await;
            assert_eq!(next_number(&mut subscription).await, number);
            let job = next_job(&member).await;
            assert_eq!(number_and_attempt(&job), (number, 1));
            job.ack();
            if has_left_tcp {
                break;
            }
        }
    })
    .await;
    held.ack();
    assert_eq!(client.transport_stats().unwrap().transport, Transport::Udp);
    assert_eq!(client.reconnects(), 0);
    within(member.close()).await.unwrap();
    client.close().await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_that_is_not_read_while_it_returns_to_udp_is_told_of_every_loss() {
    const RECORDS: u64 = 4096;
    let broker = broker_with(|spec| spec.slow_subscriber.window_bytes = 1 << 20).await;
    let mut forward = PortForward::to(broker.addr()).await;
    let client = connect(forward.address, &broker, Transport::Auto).await;
    let subscribe = client.subscribe(STREAM).policy(SlowPolicy::DropNew);
    let mut subscription = within(subscribe.open()).await.unwrap();
    forward.pass_udp();
    // The subscription stays on TCP until it is read.
    until_metric(&broker, OVER_UDP, |count| count > 0).await;
    publish(&client, 0..RECORDS, 8192).await;

    let mut next = 0;
    let mut lost = 0;
    while next < RECORDS {
        let (from, to) = match within(subscription.next()).await.unwrap().unwrap() {
            Delivery::Record(record) => (record.offset, record.offset + 1),
            Delivery::Gap(gap) => {
                lost += gap.records().unwrap();
                (gap.from, gap.to.unwrap())
            }
        };
        assert_eq!(from, next);
        next = to;
    }
    let series = format!("felix_subscribe_dropped_total{{stream=\"{STREAM}\",policy=\"drop_new\"}}");
    let counted = metric(&broker.metrics_text(), &series).unwrap();
    println!("{lost} lost, {counted} counted");
    assert!(0 < lost && lost <= counted, "{lost} lost, {counted} counted");
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_returns_to_udp_although_the_broker_refuses_new_clients() {
    // This budget has room for some 130 clients.
    let broker = broker_of(|settings| settings.memory_budget = Some(Bytes(32 << 20)), |_| {}).await;
    let mut forward = PortForward::to(broker.addr()).await;
    let mut clients = vec![connect(forward.address, &broker, Transport::Auto).await];
    for _ in 0..16 {
        clients.push(connect(broker.addr(), &broker, Transport::Tcp).await);
    }
    let mut crowd = JoinSet::new();
    let new_client = builder(broker.addr(), broker.ca_pem());
    for _ in 0..130 {
        crowd.spawn(new_client.clone().transport(Transport::Udp).connect());
    }
    let refused = "felix_limit_refusals_total{limit=\"connections\"}";
    until_metric(&broker, refused, |count| count > 0).await;

    forward.pass_udp();
    until_metric(&broker, OVER_TCP, |count| count == 16).await;
    assert_eq!(clients[0].transport_stats().unwrap().transport, Transport::Udp);
    drop((clients, crowd));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_one_shard_meet_on_one_lane_whatever_their_transport() {
    let broker = broker_with_lanes(4, |_| {}).await;
    let mut clients = Vec::new();
    for shard in 0..4 {
        for transport in [Transport::Udp, Transport::Tcp] {
            let builder = builder(broker.addr(), broker.ca_pem()).transport(transport);
            clients.push(within(builder.near_shard(STREAM, shard).connect()).await.unwrap());
        }
        until_metric(&broker, "felix_connections", |count| {
            count == clients.len() as u64
        })
        .await;
        let lanes = by_lane(&broker.metrics_text(), "felix_lane_connections");
        assert!(lanes.iter().all(|count| [0, 2].contains(count)), "{lanes:?}");
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_tcp_the_default_works_and_the_error_of_tcp_names_the_remedy() {
    // No other test has this address, so nothing else listens on the broker's port.
    let broker = broker_of(
        |settings| (settings.quic_bind, settings.listen_tcp) = (([127, 0, 28, 1], 0).into(), Some(false)),
        |_| {},
    )
    .await;
    publish(&connect(broker.addr(), &broker, Transport::Auto).await, 0..1, 100).await;
    let over_tcp = builder(broker.addr(), broker.ca_pem()).transport(Transport::Tcp);
    let refused = within(async {
        loop {
            // On a busy machine, the timeout may come before the first attempt has failed.
            let attempt = over_tcp
                .clone()
                .connect_timeout(Duration::from_millis(200))
                .connect();
            let refused = attempt.await.unwrap_err();
            if !matches!(refused, ConnectError::TimedOut { .. }) {
                return refused.to_string();
            }
        }
    })
    .await;
    assert!(
        refused.contains("listens on TCP") && refused.contains("auto"),
        "{refused}"
    );
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tcp_port_that_is_in_use_stops_the_broker_only_if_tcp_was_asked_for() {
    let (taken, _) = bind_both([127, 0, 28, 2]).await;
    let mut config = EmbeddedConfig::default();
    config.settings.quic_bind = taken.local_addr().unwrap();
    let mut asking = config.clone();
    asking.settings.listen_tcp = Some(true);
    let refused = embedded(asking).await.map(drop).unwrap_err().to_string();
    assert!(
        refused.contains("quic_bind (TCP)") && refused.contains("in use"),
        "{refused}"
    );

    let broker = embedded(config).await.unwrap();
    broker.create_stream(STREAM, StreamSpec::memory()).await.unwrap();
    publish(&connect(broker.addr(), &broker, Transport::Auto).await, 0..1, 100).await;
    broker.shutdown().await;
}

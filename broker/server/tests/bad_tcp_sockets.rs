//! TCP sockets that never become a client are closed soon, stay within their limits, and do not disturb good clients.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use felix_broker::{EmbeddedBroker, settings::Bytes};
use felix_client::{Client, Transport};
use futures::future::join_all;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time::sleep,
};

use crate::support::{
    STREAM, broker_of, broker_with, builder, metric, next_number, publish,
    tcp::framed,
    until_metric,
    wire::{Over, greeted},
    within,
};

const USED: &str = "felix_memory_used_bytes{share=\"connections\"}";
/// What the smallest budget allows.
const SOCKETS: usize = 112;

async fn good_client(broker: &EmbeddedBroker, transport: Transport) -> Client {
    let builder = builder(broker.addr(), broker.ca_pem()).transport(transport);
    within(builder.connect()).await.unwrap()
}

/// A datagram that begins like the first one of a QUIC client, and cannot be decrypted.
fn false_initial() -> Vec<u8> {
    let mut datagram = vec![0x55; 1200];
    datagram[..6].copy_from_slice(&[0xc0, 0, 0, 0, 1, 8]);
    framed(&datagram)
}

/// What bad sockets send at once, and what they then send at one byte a second.
pub(crate) fn bad_inputs() -> [(Vec<u8>, Vec<u8>); 9] {
    let initial = false_initial();
    [
        (Vec::new(), Vec::new()),
        (Vec::new(), initial.clone()),
        (initial[..100].to_vec(), initial[100..].to_vec()),
        (initial, Vec::new()),
        (b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec(), Vec::new()),
        (u32::MAX.to_le_bytes().to_vec(), Vec::new()),
        (vec![0; 4], Vec::new()),
        (framed(&[0x40; 1200]), Vec::new()),
        ((0..100_000).map(|_| rand::random()).collect(), Vec::new()),
    ]
}

/// Connects and sends, and returns when the broker has closed the socket.
pub(crate) async fn until_closed(broker: SocketAddr, (at_once, slowly): (Vec<u8>, Vec<u8>)) {
    let mut stream = TcpStream::connect(broker).await.unwrap();
    let (mut reading, mut writing) = stream.split();
    let sending = async {
        writing.write_all(&at_once).await.ok();
        for byte in slowly {
            writing.write_u8(byte).await.ok();
            sleep(Duration::from_secs(1)).await;
        }
        std::future::pending().await
    };
    let mut answer = Vec::new();
    tokio::select! {
        _ = reading.read_to_end(&mut answer) => {}
        () = sending => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_is_closed_and_gives_its_memory_back_while_good_clients_go_on() {
    let broker = broker_with(|_| {}).await;
    let good = [
        good_client(&broker, Transport::Udp).await,
        good_client(&broker, Transport::Tcp).await,
    ];
    let mut subscription = within(good[1].subscribe(STREAM).open()).await.unwrap();
    let bad = join_all(bad_inputs().map(|input| until_closed(broker.addr(), input)));
    let publishing = async {
        for number in 0..20 {
            publish(&good[number as usize % 2], number..number + 1, 100).await;
            assert_eq!(next_number(&mut subscription).await, number);
        }
    };
    tokio::join!(within(bad), publishing);
    for client in good {
        client.close().await;
    }
    until_metric(&broker, USED, |bytes| bytes == 0).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_sockets_displace_each_other_and_lock_nobody_out() {
    const MAX_CONNECTIONS: u32 = 16;
    let broker = broker_of(|settings| settings.max_connections = MAX_CONNECTIONS, |_| {}).await;
    let mut silent = Vec::new();
    for _ in 0..4 * MAX_CONNECTIONS {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
        silent.push(socket.connect(broker.addr()).await.unwrap());
    }
    for transport in [Transport::Tcp, Transport::Udp] {
        publish(&good_client(&broker, transport).await, 0..1, 100).await;
    }
    let refusals = |limit| format!("felix_limit_refusals_total{{limit=\"{limit}\"}}");
    until_metric(&broker, &refusals("unauthenticated"), |count| count > 0).await;
    assert_eq!(metric(&broker.metrics_text(), &refusals("connections")), Some(0));
    // The sockets that are left do not delay the shutdown.
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_sockets_do_not_take_the_last_memory() {
    let broker = broker_of(|settings| settings.memory_budget = Some(Bytes(32 << 20)), |_| {}).await;
    let mut clients = Vec::new();
    for _ in 0..SOCKETS - 5 {
        clients.push(greeted(&Over(Transport::Tcp, &broker)).await);
    }
    let _silent = join_all((0..5).map(|_| TcpStream::connect(broker.addr()))).await;
    let displaced = "felix_limit_refusals_total{limit=\"unauthenticated\"}";
    until_metric(&broker, displaced, |count| count > 0).await;
    publish(&good_client(&broker, Transport::Udp).await, 0..1, 100).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sockets_beyond_the_budget_are_refused_until_one_leaves() {
    let broker = broker_of(|settings| settings.memory_budget = Some(Bytes(32 << 20)), |_| {}).await;
    let mut clients = Vec::new();
    for _ in 0..SOCKETS {
        clients.push(greeted(&Over(Transport::Tcp, &broker)).await);
    }
    within(until_closed(broker.addr(), Default::default())).await;
    let text = broker.metrics_text();
    assert_eq!(
        metric(&text, "felix_limit_refusals_total{limit=\"tcp_sockets\"}"),
        Some(1)
    );
    let budget = metric(&text, "felix_memory_budget_bytes{share=\"connections\"}").unwrap();
    // A quarter of the share is for QUIC streams, and an eighth of the rest for clients over UDP.
    assert!((budget / 2..=budget * 21 / 32).contains(&metric(&text, USED).unwrap()));
    let over_udp = join_all((0..SOCKETS / 10).map(|_| good_client(&broker, Transport::Udp))).await;
    join_all(over_udp.iter().map(Client::close)).await;
    clients[0].1.close(0u32.into(), b"");
    publish(&good_client(&broker, Transport::Tcp).await, 0..1, 100).await;
    broker.shutdown().await;
}

/// Records per second that a client publishes in one trial.
async fn rate(client: &Client) -> f64 {
    let start = Instant::now();
    let mut records = 0;
    while start.elapsed() < Duration::from_secs(4) {
        publish(client, 0..2000, 1024).await;
        records += 2000;
    }
    f64::from(records) / start.elapsed().as_secs_f64()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it compares rates, which needs a quiet machine"]
async fn good_clients_keep_their_rate() {
    const TRIALS: usize = 5;
    /// Sockets of each kind. Each connects again a tenth of a second after it was closed.
    const EACH: usize = 10;
    let broker = broker_with(|_| {}).await;
    let come_again = async |input: (Vec<u8>, Vec<u8>)| {
        loop {
            until_closed(broker.addr(), input.clone()).await;
            sleep(Duration::from_millis(100)).await;
        }
    };
    for transport in [Transport::Udp, Transport::Tcp] {
        let client = good_client(&broker, transport).await;
        let mut ratios = Vec::new();
        for _ in 0..TRIALS {
            let baseline = rate(&client).await;
            let bad = join_all((0..EACH).flat_map(|_| bad_inputs()).map(&come_again));
            tokio::select! {
                disturbed = rate(&client) => ratios.push(disturbed / baseline),
                _ = bad => {}
            }
        }
        ratios.sort_by(f64::total_cmp);
        println!("{transport}: rate beside bad sockets divided by the rate without: {ratios:.2?}");
        assert!(std::env::var_os("LONG").is_none() || ratios[TRIALS / 2] >= 0.8);
    }
    broker.shutdown().await;
}

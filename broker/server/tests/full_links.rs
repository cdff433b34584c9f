//! Small frames do not wait behind the bulk data that fills a link. Delays are counted in the bytes that the link carries meanwhile.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use crate::support::{STREAM, broker_with, builder, client_of, numbered, within};
use felix_broker::{EmbeddedBroker, StreamSpec};
use felix_client::{Client, Record, Transport};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpSocket,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    task::JoinSet,
    time,
};

const RECORD: usize = 300_000;
const RECORDS: u64 = 64;
/// Half of what passes if a frame waits for one packet of each busy shard.
const MAX_DELAY_BYTES: usize = 800_000;

/// Copies at up to 1.6 MB/s.
async fn pump(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, carried: Arc<AtomicUsize>) {
    let mut buffer = vec![0; 8000];
    while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
        carried.fetch_add(bytes, Relaxed);
        to.write_all(&buffer[..bytes]).await.ok();
        time::sleep(Duration::from_millis(4)).await;
    }
}

fn socket() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(128 << 10).unwrap();
    socket.set_nodelay(true).unwrap();
    socket
}

/// A broker with a stream of 32 shards, a client behind a slow link, and the bytes that the link has carried.
async fn start() -> (EmbeddedBroker, Client, Arc<AtomicUsize>) {
    let broker = broker_with(|spec| spec.shards = 32).await;
    broker.create_stream("small", StreamSpec::memory()).await.unwrap();
    let front = socket();
    front.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let front = front.listen(1).unwrap();
    let carried = Arc::new(AtomicUsize::new(0));
    let accepting = async {
        let near = front.accept().await.unwrap().0.into_split();
        let far = socket().connect(broker.addr()).await.unwrap().into_split();
        tokio::spawn(pump(near.0, far.1, Arc::clone(&carried)));
        tokio::spawn(pump(far.0, near.1, Arc::clone(&carried)));
    };
    let builder = builder(front.local_addr().unwrap(), broker.ca_pem()).transport(Transport::Tcp);
    let (client, ()) = tokio::join!(within(builder.connect()), within(accepting));
    (broker, client.unwrap(), carried)
}

/// Sends large records to all shards. Each task ends with the ack of one.
async fn send_bulk(client: &Client) -> JoinSet<()> {
    let publisher = Arc::new(within(client.publisher(STREAM).open()).await.unwrap());
    let mut acks = JoinSet::new();
    for number in 0..RECORDS {
        let publisher = Arc::clone(&publisher);
        acks.spawn(async move {
            let record = Record::new(numbered(number, RECORD)).key(number.to_string());
            publisher.send(record).await.unwrap().await.unwrap();
        });
    }
    acks
}

/// A busy machine may delay some of the exchanges, so the shortest counts.
async fn assert_prompt(carried: &AtomicUsize, exchange: impl AsyncFn()) {
    let mut delays = Vec::new();
    for _ in 0..3 {
        let before = carried.load(Relaxed);
        within(exchange()).await;
        delays.push(carried.load(Relaxed) - before);
    }
    assert!(delays.iter().any(|bytes| *bytes < MAX_DELAY_BYTES), "{delays:?}");
}

#[tokio::test]
async fn an_ack_overtakes_a_wide_subscription() {
    let (broker, client, carried) = start().await;
    let small = within(client.publisher("small").open()).await.unwrap();
    let _subscription = within(client.subscribe(STREAM).open()).await.unwrap();
    let near = client_of(&broker).await;
    within(send_bulk(&near).await.join_all()).await;
    assert_prompt(&carried, async || {
        small.send(Record::new("?")).await.unwrap().await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn batches_arrive_one_by_one_and_control_frames_and_small_batches_overtake_them() {
    let (_broker, client, carried) = start().await;
    let small = within(client.publisher("small").open()).await.unwrap();
    let mut acks = send_bulk(&client).await;
    within(acks.join_next()).await.unwrap().unwrap();
    let before_the_first_ack = carried.load(Relaxed);
    assert!(before_the_first_ack < 12 * RECORD, "{before_the_first_ack}");
    assert_prompt(&carried, async || {
        small.send(Record::new("?")).await.unwrap().await.unwrap();
    })
    .await;
    assert_prompt(&carried, async || {
        client.subscribe("small").open().await.unwrap();
    })
    .await;
}

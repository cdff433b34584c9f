//! Two threads with wake affinity relay between their connections: small messages wake only one of them.

use bytes::Bytes;
use felix_quic::{RecvStream, SendStream, wake_affinity};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{mpsc, oneshot};

use super::{Server, endpoint, stream, within};

/// A thread with a server, and the streams of its one client.
struct Lane {
    runtime: Handle,
    send: SendStream,
    recv: RecvStream,
    _stop: oneshot::Sender<()>,
}

impl Lane {
    /// The server passes what it reads to `read`, and writes what comes from `to_write`.
    async fn start(read: mpsc::UnboundedSender<Bytes>, mut to_write: mpsc::UnboundedReceiver<Bytes>) -> Self {
        let owned = wake_affinity::enable(&mut Builder::new_current_thread())
            .enable_all()
            .build()
            .unwrap();
        let runtime = owned.handle().clone();
        let (stop, stopped) = oneshot::channel();
        std::thread::spawn(move || {
            wake_affinity::enter(owned.handle());
            owned.block_on(stopped).ok();
        });
        let server = runtime
            .spawn(async { Server::start(|config| config) })
            .await
            .unwrap();
        let (near, far) = server.connect(endpoint(None)).await;
        let (send, mut from_client) = stream(&near, &far).await;
        let (mut to_client, recv) = stream(&far, &near).await;
        runtime.spawn(wake_affinity::lend(Box::pin(async move {
            while let Ok(Some(chunk)) = from_client.read_chunk(usize::MAX).await {
                read.send(chunk).ok();
            }
        })));
        runtime.spawn(wake_affinity::lend(Box::pin(async move {
            while let Some(chunk) = to_write.recv().await {
                to_client.write_chunk(chunk).await.ok();
            }
        })));
        Self {
            runtime,
            send,
            recv,
            _stop: stop,
        }
    }

    fn sleeps(&self) -> u64 {
        self.runtime.metrics().worker_park_count(0)
    }

    async fn expect(&mut self, message: &Bytes) {
        let mut received = Vec::new();
        while received.len() < message.len() {
            self.recv.read(&mut received).await.unwrap().unwrap();
        }
        assert!(received == *message);
    }
}

/// Relays a message there and back a few times, and returns how many of the threads that has woken.
async fn threads_woken_by_round_trips(one: &mut Lane, other: &mut Lane) -> usize {
    let message = Bytes::from("small");
    let before = (one.sleeps(), other.sleeps());
    for _ in 0..5 {
        one.send.write_chunk(message.clone()).await.unwrap();
        other.expect(&message).await;
        other.send.write_chunk(message.clone()).await.unwrap();
        one.expect(&message).await;
    }
    usize::from(one.sleeps() > before.0) + usize::from(other.sleeps() > before.1)
}

#[tokio::test]
async fn small_messages_come_together_on_one_thread_after_each_burst() {
    let (to_one, for_one) = mpsc::unbounded_channel();
    let (to_other, for_other) = mpsc::unbounded_channel();
    let mut one = Lane::start(to_other.clone(), for_one).await;
    let mut other = Lane::start(to_one.clone(), for_other).await;
    let bulk: Bytes = (0..=u8::MAX).cycle().take(512 << 10).collect();
    within(async {
        for _ in 0..3 {
            while threads_woken_by_round_trips(&mut one, &mut other).await != 1 {}
            to_one.send(bulk.clone()).unwrap();
            to_other.send(bulk.clone()).unwrap();
            tokio::join!(one.expect(&bulk), other.expect(&bulk));
        }
    })
    .await;
}

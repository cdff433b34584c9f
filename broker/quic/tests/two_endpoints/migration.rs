//! A connection survives a change of the client's address.

use super::*;

/// A NAT between a client and a server.
struct Nat {
    inside: tokio::net::UdpSocket,
    outside: tokio::net::UdpSocket,
}

async fn socket() -> tokio::net::UdpSocket {
    tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap()
}

impl Nat {
    /// Forwards datagrams until `work` is complete.
    async fn forward_during<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            done = within(work) => done,
            never = forward(&self.inside, &self.outside) => match never {},
            never = forward(&self.outside, &self.inside) => match never {},
        }
    }
}

async fn forward(from: &tokio::net::UdpSocket, to: &tokio::net::UdpSocket) -> std::convert::Infallible {
    let mut datagram = [0; 2048];
    loop {
        let length = from.recv(&mut datagram).await.unwrap();
        to.send(&datagram[..length]).await.unwrap();
    }
}

/// The server gives up a new address that does not answer, and returns to the former one. Its loss timer still runs then, although
/// nothing is in flight there. See the setting for quinn-proto in `.cargo/config.toml`.
#[tokio::test]
async fn a_new_address_that_never_answers_does_not_end_the_connection() {
    let server = Server::start(|config| config.mtu_discovery_config(None));
    let client = endpoint(None);
    let nat = Nat {
        inside: socket().await,
        outside: socket().await,
    };
    nat.inside.connect(client.local_addr()).await.unwrap();
    nat.outside.connect(server.endpoint.local_addr()).await.unwrap();
    let connecting = client.connect_with(
        server.trust.clone(),
        nat.inside.local_addr().unwrap(),
        "localhost",
    );
    let opening = async {
        let incoming = server.endpoint.accept().await.unwrap();
        let far = incoming.accept(None).unwrap().established().await.unwrap();
        let near = connecting.unwrap().established().await.unwrap();
        // Once this stream is acknowledged, the server has nothing in flight.
        let streams = stream(&near, &far).await;
        let (mut last, unread) = stream(&far, &near).await;
        last.finish();
        last.stopped().await;
        (far, streams, unread)
    };
    let (far, (mut send, mut recv), _unread) = nat.forward_during(opening).await;

    // The server may send three times as much to a new address as it has received from it. This is enough for all its probes.
    let sent = Bytes::from_static(&[1; 8000]);
    within(send.write_chunk(sent.clone())).await.unwrap();
    let silent = socket().await;
    silent.connect(server.endpoint.local_addr()).await.unwrap();
    let mut received = Vec::new();
    while received.len() < sent.len() {
        tokio::select! {
            read = within(recv.read(&mut received)) => assert!(read.unwrap().is_some()),
            never = forward(&nat.inside, &silent) => match never {},
        }
    }
    // The expiry of the loss timer has no effect that the test could wait for.
    let closed = tokio::time::timeout(Duration::from_secs(1), far.closed()).await;
    assert!(closed.is_err(), "{closed:?}");

    within(send.write_chunk("b".into())).await.unwrap();
    send.finish();
    assert_eq!(nat.forward_during(recv.read_chunk(1)).await, Ok(Some("b".into())));
    nat.forward_during(send.stopped()).await;
    assert_eq!(far.remote_address(), nat.outside.local_addr().unwrap());
    assert_eq!(far.close_reason(), None);
}

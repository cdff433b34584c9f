//! Real sockets on the loopback interface: what the kernel holds for them stays within what they have paid for.

use std::io::IoSlice;

use felix_quic::tcp::SendHalf as _;
use socket2::SockRef;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket},
};

use super::{
    kernel::{self, Direction},
    *,
};
use crate::base::memory::{KERNEL_BYTES, SMALL_BUFFER_BYTES};

const TIMEOUT: Duration = Duration::from_secs(60);
/// What a program gets with the default `rmem_max` and `wmem_max`.
const USUAL_CAP: usize = 416 << 10;

/// A client's socket and the broker's.
async fn connect(buffers: &Arc<TcpBuffers>, sockets: &Pool) -> (TcpStream, Stream) {
    let listener = crate::net::tcp::listen_for_clients(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = TcpListener::from_std(listener).unwrap();
    let client = TcpSocket::new_v4().unwrap();
    // A larger buffer could take all that a test leaves unread.
    client.set_recv_buffer_size(16 << 10).unwrap();
    let client = client.connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    accepted.set_nodelay(true).unwrap();
    begin_small(&accepted);
    let permit = buffers.permit([sockets.try_acquire().unwrap()]);
    (client, permit.stream(accepted))
}

async fn transfer(
    from: &mut (impl AsyncWriteExt + Unpin),
    to: &mut (impl AsyncReadExt + Unpin),
    bytes: usize,
) {
    let sent = Vec::from_iter((0..251).cycle().take(bytes));
    let mut received = vec![0; bytes];
    let both = async { tokio::try_join!(from.write_all(&sent), to.read_exact(&mut received)) };
    time::timeout(TIMEOUT, both).await.unwrap().unwrap();
    assert!(sent == received);
}

/// Writes until the socket is full, and returns what the kernel holds then.
async fn fill(stream: &mut Stream) -> usize {
    let (_, half) = stream.split();
    half.stream().writable().await.unwrap();
    while half.try_send(&[IoSlice::new(&vec![0; 100_000])]).is_ok() {}
    kernel::queued(&SockRef::from(half.stream()), Direction::Send)
}

#[tokio::test]
async fn without_room_a_socket_goes_on_with_small_buffers() {
    let buffers = TcpBuffers::new(0, TIMEOUT);
    let (mut client, mut broker) = connect(&buffers, &Pool::new(1)).await;
    transfer(&mut client, &mut broker, 200_000).await;
    transfer(&mut broker, &mut client, 200_000).await;
    let sending = fill(&mut broker).await;
    let receiving = SockRef::from(broker.split().1.stream())
        .recv_buffer_size()
        .unwrap();
    assert_eq!(receiving, SMALL_BUFFER_BYTES);
    assert!((sending + receiving) as u64 <= KERNEL_BYTES, "{sending}");
}

#[tokio::test]
async fn a_busy_buffer_grows_and_an_idle_one_shrinks_to_two_segments_once_its_window_is_used() {
    let buffers = TcpBuffers::new(1 << 20, TIMEOUT);
    let (mut client, mut broker) = connect(&buffers, &Pool::new(1)).await;
    transfer(&mut client, &mut broker, 2 << 20).await;
    let size = |broker: &mut Stream| {
        SockRef::from(broker.split().1.stream())
            .recv_buffer_size()
            .unwrap()
    };
    assert_eq!((buffers.used(), buffers.may_overcommit()), (1 << 20, false));
    assert_eq!(buffers.shrink(Instant::now() + TIMEOUT), 0);
    assert_eq!((buffers.used(), buffers.may_overcommit()), (0, true));
    buffers.fair_size.store(SMALL_BUFFER_BYTES, Relaxed);
    transfer(&mut client, &mut broker, 2 << 20).await;
    // The loopback interface has segments of almost 64 KiB.
    assert!((250 << 10..=256 << 10).contains(&size(&mut broker)));
    assert_eq!((buffers.used(), buffers.may_overcommit()), (0, true));
    drop(broker);
    assert!(!buffers.may_overcommit());
}

#[tokio::test]
async fn on_a_usual_node_a_receive_buffer_has_what_it_pays_for_also_after_it_has_shrunk() {
    const MEMORY: usize = 1 << 20;
    kernel::CAP.set(USUAL_CAP);
    let buffers = TcpBuffers::new(MEMORY as u64, TIMEOUT);
    let (mut client, mut broker) = connect(&buffers, &Pool::new(1)).await;
    for _ in 0..2 {
        transfer(&mut client, &mut broker, 4 << 20).await;
        let socket = SockRef::from(broker.split().1.stream());
        let size = socket.recv_buffer_size().unwrap();
        assert!((MEMORY / 16 * 15..=MEMORY).contains(&size), "{size}");
        assert_eq!(buffers.used(), MEMORY as u64);
        transfer(&mut client, &mut broker, 1).await;
        buffers.shrink(Instant::now() + TIMEOUT);
        buffers.fair_size.store(SMALL_BUFFER_BYTES, Relaxed);
        transfer(&mut client, &mut broker, 2 << 20).await;
        buffers.fair_size.store(LARGEST, Relaxed);
    }
}

#[tokio::test]
async fn on_a_usual_node_a_send_buffer_holds_what_it_pays_for_and_no_more() {
    const MEMORY: usize = 1 << 20;
    kernel::CAP.set(USUAL_CAP);
    let buffers = TcpBuffers::new(MEMORY as u64, TIMEOUT);
    let (mut client, mut broker) = connect(&buffers, &Pool::new(1)).await;
    transfer(&mut broker, &mut client, 4 << 20).await;
    // These stand for a long path, on which the kernel enlarges the buffer for the bytes in flight.
    let socket = SockRef::from(broker.split().1.stream());
    socket.set_tcp_notsent_lowat(1 << 30).unwrap();
    transfer(&mut broker, &mut client, 4 << 20).await;
    let held = fill(&mut broker).await;
    assert!((MEMORY / 4 * 3..=MEMORY).contains(&held), "{held}");
}

#[tokio::test]
async fn a_burst_within_an_old_window_loses_no_packet_and_is_an_overcommit_that_closing_frees() {
    const BURST: usize = 150_000;
    let buffers = TcpBuffers::new(1 << 20, TIMEOUT);
    let (mut client, mut broker) = connect(&buffers, &Pool::new(1)).await;
    transfer(&mut client, &mut broker, 2 << 20).await;
    buffers.shrink(Instant::now() + TIMEOUT);
    let overcommit = || buffers.overcommits().remove(0);
    assert_eq!((buffers.used(), overcommit().bytes), (0, 0));
    let arrived = async {
        client.write_all(&vec![0; BURST]).await.unwrap();
        while overcommit().bytes < (BURST - SMALL_BUFFER_BYTES) as u64 {
            tokio::task::yield_now().await;
        }
    };
    time::timeout(TIMEOUT, arrived).await.unwrap();
    (overcommit().close)();
    let socket = SockRef::from(broker.split().1.stream());
    assert_eq!(kernel::queued(&socket, Direction::Receive), 0);
    assert!(broker.read_u8().await.is_err() && client.read_u8().await.is_err());
}

#[tokio::test]
async fn a_client_that_reads_nothing_keeps_its_memory_until_it_is_closed() {
    let buffers = TcpBuffers::new(4 << 20, TIMEOUT);
    let sockets = Pool::new(1);
    let (mut client, mut broker) = connect(&buffers, &sockets).await;
    transfer(&mut broker, &mut client, 2 << 20).await;
    while fill(&mut broker).await <= SMALL_BUFFER_BYTES {}
    let later = Instant::now() + TIMEOUT;
    assert_eq!(buffers.shrink(later), 0);
    assert!(buffers.used() > 0);
    assert_eq!(buffers.shrink(later + TIMEOUT), 1);
    assert!(broker.write_all(b"x").await.is_err());
    drop(broker);
    assert_eq!((buffers.used(), sockets.count()), (0, 0));
}

#[tokio::test]
async fn a_closed_socket_keeps_its_permit_until_the_client_has_its_last_bytes() {
    let buffers = TcpBuffers::new(4 << 20, TIMEOUT);
    let sockets = Pool::new(1);
    let (mut client, mut broker) = connect(&buffers, &sockets).await;
    while fill(&mut broker).await <= SMALL_BUFFER_BYTES {}
    drop(broker);
    assert_eq!(sockets.count(), 1);
    client.read_to_end(&mut Vec::new()).await.unwrap();
    let returned = async {
        while sockets.count() > 0 {
            tokio::task::yield_now().await;
        }
    };
    time::timeout(TIMEOUT, returned).await.unwrap();
}

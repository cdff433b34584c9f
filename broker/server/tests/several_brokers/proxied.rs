//! Brokers that reach each other through a proxy, which can cut UDP and TCP separately.

use std::{
    collections::{HashMap, hash_map::Entry},
    net::{IpAddr, SocketAddr},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use hyper::Method;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::watch,
    task::JoinSet,
};

use super::test_cluster::{CLIENT_PORT, PEER_PORT, TestCluster};

/// A broker advertises the address of the one whose number is higher by this, where the proxy listens.
const PROXY: u8 = 100;
const MAX_BROKERS: u8 = 4;

/// What becomes of all TCP connections between brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Tcp {
    #[default]
    Passes,
    /// Nothing is read, and what was held back arrives afterwards.
    Stalls,
    IsClosed,
}

#[derive(Clone, Copy, Default)]
struct Faults {
    tcp: Tcp,
    /// The broker whose datagrams from and to peers are dropped.
    without_udp: Option<IpAddr>,
}

pub(super) struct Proxied {
    pub(super) cluster: TestCluster,
    faults: watch::Sender<Faults>,
    /// By the number of the broker that was dialled.
    tcp_bytes: Vec<Arc<AtomicUsize>>,
    _tasks: JoinSet<()>,
}

impl Proxied {
    pub(super) async fn with_three_brokers(tcp: Tcp) -> Self {
        let mut cluster = TestCluster::new();
        cluster.takes_tcp_ports = false;
        cluster.join(&[PROXY, PROXY + 1, PROXY + 2]);
        let faults = watch::Sender::new(Faults {
            tcp,
            without_udp: None,
        });
        let tcp_bytes: Vec<_> = (0..MAX_BROKERS).map(|_| Arc::default()).collect();
        let mut tasks = JoinSet::new();
        for (number, received) in (0..).zip(&tcp_bytes) {
            // Clients are sent to the advertised address too, and meet no fault.
            let for_clients = (CLIENT_PORT, watch::channel(Faults::default()).1, Arc::default());
            for (port, faults, tcp_bytes) in
                [for_clients, (PEER_PORT, faults.subscribe(), Arc::clone(received))]
            {
                let near = cluster.address(PROXY + number, port);
                let broker = cluster.address(number, port);
                let relay = Relay {
                    broker,
                    faults,
                    tcp_bytes,
                };
                tasks.spawn(relay.clone().udp(UdpSocket::bind(near).await.unwrap()));
                tasks.spawn(relay.tcp(TcpListener::bind(near).await.unwrap()));
            }
        }
        let mut proxied = Self {
            cluster,
            faults,
            tcp_bytes,
            _tasks: tasks,
        };
        for number in 0..3 {
            proxied.start(number).await;
        }
        assert_eq!(
            proxied.cluster.call(0, Method::POST, "cluster/found").await.0,
            200
        );
        proxied.cluster.until_healthy().await;
        proxied
    }

    pub(super) async fn start(&mut self, number: u8) {
        let host = self.cluster.address(PROXY + number, 0).ip();
        self.cluster.flags.insert("advertised-host", host.to_string());
        self.cluster.start(number).await;
    }

    pub(super) fn set_tcp(&self, tcp: Tcp) {
        self.faults.send_modify(|faults| faults.tcp = tcp);
    }

    pub(super) fn cut_udp_of(&self, number: Option<u8>) {
        let address = number.map(|number| self.cluster.address(number, 0).ip());
        self.faults.send_modify(|faults| faults.without_udp = address);
    }

    /// The bytes that brokers have sent over the TCP connections that they have dialled.
    pub(super) fn tcp_bytes(&self) -> usize {
        (0..MAX_BROKERS).map(|number| self.tcp_bytes_to(number)).sum()
    }

    /// The part of them that was sent to one broker.
    pub(super) fn tcp_bytes_to(&self, number: u8) -> usize {
        self.tcp_bytes[usize::from(number)].load(Relaxed)
    }
}

/// The proxy of one port.
#[derive(Clone)]
struct Relay {
    broker: SocketAddr,
    faults: watch::Receiver<Faults>,
    tcp_bytes: Arc<AtomicUsize>,
}

impl Relay {
    fn passes_udp(&self, sender: SocketAddr) -> bool {
        let cut = self.faults.borrow().without_udp;
        cut.is_none_or(|cut| cut != sender.ip() && cut != self.broker.ip())
    }

    async fn udp(self, near: UdpSocket) {
        let near = Arc::new(near);
        let mut flows = HashMap::new();
        let mut answering = JoinSet::new();
        let mut datagram = vec![0; 1 << 16];
        while let Ok((length, sender)) = near.recv_from(&mut datagram).await {
            let far = match flows.entry(sender) {
                Entry::Occupied(flow) => flow.into_mut(),
                Entry::Vacant(flow) => {
                    let far = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
                    answering.spawn(self.clone().answers(Arc::clone(&far), Arc::clone(&near), sender));
                    flow.insert(far)
                }
            };
            if self.passes_udp(sender) {
                far.send_to(&datagram[..length], self.broker).await.ok();
            }
        }
    }

    async fn answers(self, far: Arc<UdpSocket>, near: Arc<UdpSocket>, sender: SocketAddr) {
        let mut datagram = vec![0; 1 << 16];
        while let Ok(length) = far.recv(&mut datagram).await {
            if self.passes_udp(sender) {
                near.send_to(&datagram[..length], sender).await.ok();
            }
        }
    }

    async fn tcp(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        while let Ok((near, _)) = listener.accept().await {
            connections.spawn(self.clone().connection(near));
        }
    }

    async fn connection(self, near: TcpStream) {
        let mut faults = self.faults.clone();
        let mut copying = pin!(self.copy(near));
        loop {
            let tcp = faults.borrow_and_update().tcp;
            tokio::select! {
                biased;
                () = std::future::ready(()), if tcp == Tcp::IsClosed => return,
                Ok(()) = faults.changed() => {}
                _ = &mut copying, if tcp == Tcp::Passes => return,
                else => return,
            }
        }
    }

    async fn copy(&self, mut near: TcpStream) -> std::io::Result<()> {
        let mut far = TcpStream::connect(self.broker).await?;
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        let (mut from_near, mut to_near) = near.split();
        let (mut from_far, mut to_far) = far.split();
        let forward = async {
            let mut bytes = vec![0; 1 << 16];
            while let length @ 1.. = from_near.read(&mut bytes).await? {
                self.tcp_bytes.fetch_add(length, Relaxed);
                to_far.write_all(&bytes[..length]).await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = forward => ended,
            ended = copy(&mut from_far, &mut to_near) => ended.map(drop),
        }
    }
}

//! A proxy that ends a client's QUIC connection and passes its frames on, so that a test sees which QUIC streams carry the batches.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other frames and errors are treated alike"
)]

use std::{
    collections::{HashMap, HashSet},
    net::SocketAddr,
    slice,
    sync::{Arc, Mutex},
    time::Duration,
};

use felix_client::{Builder, Transport};
use felix_wire::{ALPN, FRAME_HEAD_LEN, Frame, FrameHead, FrameKind, MAX_FRAME_BYTES};
use quinn::{
    Connection, ConnectionError, Endpoint, Incoming, ReadError, ReadExactError, RecvStream, SendStream,
};
use rcgen::{CertifiedKey, KeyPair};
use rustls::pki_types::PrivatePkcs8KeyDer;

use super::{TIMEOUT, builder, wire};

/// A restarted broker answers the next packet with a reset, which ends the former connection.
const KEEP_ALIVE: Duration = Duration::from_millis(100);

/// What has passed a [`Tap`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) shared_streams: u32,
    /// The QUIC streams of single shards' publishers.
    pub(crate) own_streams: u32,
    /// The batches on these.
    pub(crate) own_batches: u32,
    pub(crate) evictions: u32,
    pub(crate) lost_acks: u32,
}

#[derive(Default)]
struct State {
    seen: Seen,
    loses_acks_of: Option<SocketAddr>,
    /// The tap's address for each broker's.
    addresses: HashMap<String, String>,
}

/// It may stand before several brokers, and counts for all together.
pub(crate) struct Tap {
    identity: CertifiedKey<KeyPair>,
    state: Arc<Mutex<State>>,
}

impl Tap {
    pub(crate) fn new() -> Self {
        Self {
            identity: rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap(),
            state: Arc::default(),
        }
    }

    /// Returns an address that leads to this broker.
    pub(crate) fn listen(&self, broker: SocketAddr, ca_pem: &[u8]) -> SocketAddr {
        let mut endpoint = Endpoint::server(self.server_config(), ([127, 0, 0, 1], 0).into()).unwrap();
        let mut transport = quinn::TransportConfig::default();
        transport.keep_alive_interval(Some(KEEP_ALIVE));
        let mut config = wire::config(ca_pem);
        config.transport_config(Arc::new(transport));
        endpoint.set_default_client_config(config);
        let address = endpoint.local_addr().unwrap();
        let addresses = &mut self.state.lock().unwrap().addresses;
        addresses.insert(broker.to_string(), address.to_string());
        let relay = Relay {
            broker,
            state: Arc::clone(&self.state),
        };
        tokio::spawn(async move {
            while let Some(incoming) = endpoint.accept().await {
                tokio::spawn(relay.clone().serve(endpoint.clone(), incoming));
            }
        });
        address
    }

    fn server_config(&self) -> quinn::ServerConfig {
        let key = PrivatePkcs8KeyDer::from(self.identity.signing_key.serialize_der());
        let mut tls = rustls::ServerConfig::builder_with_provider(felix_tls::provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![self.identity.cert.der().clone()], key.into())
            .unwrap();
        tls.alpn_protocols = vec![ALPN.to_vec()];
        let crypto = quinn::crypto::rustls::QuicServerConfig::try_from(tls).unwrap();
        quinn::ServerConfig::with_crypto(Arc::new(crypto))
    }

    /// The builder of a client for an address of [`Self::listen`].
    pub(crate) fn client_builder(&self, address: SocketAddr) -> Builder {
        let builder = builder(address, self.identity.cert.pem());
        builder.transport(Transport::Udp).connect_timeout(TIMEOUT)
    }

    pub(crate) fn seen(&self) -> Seen {
        self.state.lock().unwrap().seen
    }

    /// Discards the acks that this broker sends on channels. A channel that has lost one loses all later ones, since acks have no numbers.
    pub(crate) fn lose_acks_of(&self, broker: Option<SocketAddr>) {
        self.state.lock().unwrap().loses_acks_of = broker;
    }
}

#[derive(Clone)]
struct Relay {
    broker: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Relay {
    async fn serve(self, endpoint: Endpoint, incoming: Incoming) -> Result<(), ConnectionError> {
        let broker = endpoint.connect(self.broker, "localhost").unwrap().await?;
        let client = incoming.await?;
        let ended = tokio::select! {
            ended = broker.closed() => ended,
            Err(ended) = self.pass_streams(&client, &broker) => ended,
        };
        let code = match ended {
            ConnectionError::ApplicationClosed(close) => close.error_code,
            _ => felix_wire::ErrorCode::ShuttingDown.to_wire().into(),
        };
        client.close(code, b"");
        broker.close(0_u8.into(), b"");
        Ok(())
    }

    async fn pass_streams(&self, client: &Connection, broker: &Connection) -> Result<(), ConnectionError> {
        loop {
            let (to_client, from_client) = client.accept_bi().await?;
            let (to_broker, from_broker) = broker.open_bi().await?;
            tokio::spawn(self.clone().pass_frames(from_client, to_broker));
            tokio::spawn(self.clone().pass_frames(from_broker, to_client));
        }
    }

    async fn pass_frames(self, mut from: RecvStream, mut to: SendStream) {
        let mut flow = Flow::default();
        loop {
            let mut frame = match read_frame(&mut from).await {
                Ok(frame) => frame,
                Err(ReadExactError::ReadError(ReadError::Reset(code))) => {
                    to.reset(code).ok();
                    return;
                }
                Err(_) => return,
            };
            self.replace_addresses(&mut frame);
            if self.count(&mut flow, &frame) && to.write_all(&wire::encoded(&frame)).await.is_err() {
                return;
            }
        }
    }

    /// Keeps the client from going around the tap.
    fn replace_addresses(&self, frame: &mut Frame) {
        let owners = match frame {
            Frame::PublishOpened(opened) => opened.owner.as_mut_slice(),
            Frame::Subscribed(subscribed) => subscribed.owner.as_mut_slice(),
            Frame::Routes(routes) => slice::from_mut(&mut routes.owner),
            Frame::Leaders(leaders) => slice::from_mut(&mut leaders.owner),
            Frame::Brokers(brokers) => brokers.living.as_mut_slice(),
            _ => return,
        };
        let addresses = &self.state.lock().unwrap().addresses;
        for owner in owners {
            if let Some(address) = addresses.get(&owner.address) {
                owner.address.clone_from(address);
            }
        }
    }

    /// Returns whether the frame is passed on.
    fn count(&self, flow: &mut Flow, frame: &Frame) -> bool {
        let State {
            seen, loses_acks_of, ..
        } = &mut *self.state.lock().unwrap();
        let is_first = flow.first.is_none();
        let first = *flow.first.get_or_insert_with(|| frame.kind());
        match frame {
            Frame::OpenChannel(_) if is_first => seen.shared_streams += 1,
            Frame::OpenPublish(_) => seen.own_streams += 1,
            Frame::Publish(_) if first == FrameKind::OpenPublish => seen.own_batches += 1,
            Frame::Evicted(_) => seen.evictions += 1,
            Frame::Channel(channel) => flow.selected = Some(channel.0),
            Frame::Acks(_) => {
                if let Some(channel) = flow.selected
                    && (*loses_acks_of == Some(self.broker) || flow.lossy.contains(&channel))
                {
                    flow.lossy.insert(channel);
                    seen.lost_acks += 1;
                    return false;
                }
            }
            _ => {}
        }
        true
    }
}

/// One direction of a QUIC stream.
#[derive(Default)]
struct Flow {
    first: Option<FrameKind>,
    selected: Option<u32>,
    /// The channels that have lost an ack.
    lossy: HashSet<u32>,
}

async fn read_frame(from: &mut RecvStream) -> Result<Frame, ReadExactError> {
    let mut head = [0; FRAME_HEAD_LEN];
    from.read_exact(&mut head).await?;
    let head = FrameHead::decode(head, MAX_FRAME_BYTES).unwrap();
    let mut body = vec![0; head.length as usize];
    from.read_exact(&mut body).await?;
    Ok(Frame::decode(head.kind, body.into()).unwrap())
}

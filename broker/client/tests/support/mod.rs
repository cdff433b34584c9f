//! A scripted broker for tests. It implements the protocol and stores everything. On command it refuses, forgets producers, stays
//! silent or drops connections, which the real broker does rarely and never on demand.

#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "an unexpected frame fails the test"
)]

mod cluster;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use felix_client::{Builder, Client};
use felix_wire::{
    Ack, Acks, Batch, Deliver, ErrorCode, ErrorFrame, Frame, Gap, GapReason, Incarnation, IncomingBatch,
    Lost, Metadata, Offset, OpenPublish, ProducerEpoch, ProducerId, PublishOpened, Reached, Refusal,
    Selection, Sequence, SlowPolicy, Stamp, Start, Subscribe, Subscribed, VERSION, Welcome, take_frame,
};
use quinn::{Connection, Endpoint, RecvStream, SendStream, TransportConfig};
use tokio::sync::watch;

use cluster::{Cluster, Member};

pub(crate) const STREAM: &str = "orders";

/// A client's timeout that a test lets expire. It also limits the calls that have to succeed, so it outlasts a stall of a busy machine.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const MAX_RECORD_BYTES: u32 = 1 << 20;
pub(crate) const MAX_BATCH_BYTES: u32 = 4 << 20;

/// The scripted broker. Dropping it closes it.
pub(crate) struct Broker {
    pub(crate) address: SocketAddr,
    pub(crate) ca_pem: String,
    certificate: rustls::pki_types::CertificateDer<'static>,
    key: Vec<u8>,
    world: Arc<Mutex<World>>,
    changed: watch::Sender<u64>,
    endpoint: Endpoint,
}

type Shared = Arc<Mutex<World>>;

/// The broker's data, and the faults that the test has ordered.
struct World {
    incarnation: Incarnation,
    shards: Vec<Shard>,
    connections: Vec<Connection>,
    /// Refuse this many batches with this code.
    refuse: Option<(ErrorCode, usize)>,
    /// Store batches without acknowledging them.
    silent: bool,
    /// Acknowledge at most this many batches, and let the others wait.
    answers: usize,
    /// Answer this many metadata requests with an invalid frame.
    garbled: usize,
    /// The stream does not exist yet.
    missing: bool,
    /// Number of metadata requests.
    metadata_requests: usize,
    /// Number of batches received, duplicates and refused ones included.
    received: usize,
    /// Number of publishers and subscriptions that asked to be opened.
    openings: usize,
    /// Delay the responses to new publishers and subscriptions.
    slow_to_open: bool,
    /// The error for every new publisher.
    closed_to_publishers: Option<ErrorCode>,
    /// The error for every new subscription.
    closed_to_subscribers: Option<ErrorCode>,
    /// The batch at this offset is delivered with a flipped bit.
    damaged: Option<Offset>,
    /// The feature bits that it offers.
    features: u64,
    /// New subscriptions get their response and nothing else.
    withholds_deliveries: bool,
    /// The tokens of all hellos and renewals, in order.
    tokens: Vec<Bytes>,
    /// Refuse this token with this code.
    bad_token: Option<(&'static str, ErrorCode)>,
    /// Publishers lose their right when this many batches have been received.
    revoke_after: Option<usize>,
    cluster: Cluster,
}

#[derive(Default)]
struct Shard {
    log: Vec<Batch>,
    next: u64,
    producers: HashMap<ProducerId, (ProducerEpoch, Sequence)>,
    stored: HashMap<(ProducerId, ProducerEpoch, Sequence), Offset>,
}

impl Broker {
    pub(crate) async fn start(shards: usize) -> Self {
        Self::start_with(shards, TransportConfig::default())
    }

    pub(crate) fn start_with(shards: usize, transport: TransportConfig) -> Self {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
        let certificate = made.cert.der().clone();
        let key = made.signing_key.serialize_der();
        let address = "127.0.0.1:0".parse().unwrap();
        let endpoint = endpoint(address, &certificate, &key, transport).unwrap();
        let world = World {
            incarnation: Incarnation(rand::random()),
            shards: (0..shards).map(|_| Shard::default()).collect(),
            connections: Vec::new(),
            refuse: None,
            silent: false,
            answers: usize::MAX,
            garbled: 0,
            missing: false,
            metadata_requests: 0,
            received: 0,
            openings: 0,
            slow_to_open: false,
            closed_to_publishers: None,
            closed_to_subscribers: None,
            damaged: None,
            features: felix_wire::REQUIRED_FEATURES,
            withholds_deliveries: false,
            tokens: Vec::new(),
            bad_token: None,
            revoke_after: None,
            cluster: Cluster::default(),
        };
        let broker = Self {
            address: endpoint.local_addr().unwrap(),
            ca_pem: made.cert.pem(),
            certificate,
            key,
            world: Arc::new(Mutex::new(world)),
            changed: watch::Sender::new(0),
            endpoint,
        };
        broker.accept(broker.endpoint.clone(), 0);
        broker
    }

    pub(crate) fn accept(&self, endpoint: Endpoint, at: Member) {
        let world = self.world.clone();
        let changed = self.changed.clone();
        tokio::spawn(async move {
            while let Some(incoming) = endpoint.accept().await {
                let Ok(connection) = incoming.await else { continue };
                world.lock().unwrap().connections.push(connection.clone());
                let at = if at == 0 {
                    world.lock().unwrap().cluster.behind_first
                } else {
                    at
                };
                tokio::spawn(serve(connection, at, world.clone(), changed.clone()));
            }
        });
    }

    pub(crate) fn builder(&self) -> Builder {
        Client::builder(&self.address.to_string())
            .ca_pem(&self.ca_pem)
            .server_name("localhost")
    }

    pub(crate) async fn client(&self) -> Client {
        self.builder().connect().await.unwrap()
    }

    fn change(&self, what: impl FnOnce(&mut World)) {
        what(&mut self.world.lock().unwrap());
        self.changed.send_modify(|n| *n += 1);
    }

    /// Breaks every connection as a network would, without ending its QUIC streams.
    pub(crate) fn drop_connections(&self) {
        for connection in self.world.lock().unwrap().connections.drain(..) {
            connection.close(0_u32.into(), b"dropped by the test");
        }
    }

    /// Closes every connection with an error.
    pub(crate) fn close_connections(&self, code: ErrorCode) {
        for connection in self.world.lock().unwrap().connections.drain(..) {
            close(&connection, code);
        }
    }

    pub(crate) fn offer_features(&self, features: u64) {
        self.change(|world| world.features = features);
    }

    pub(crate) fn withhold_deliveries(&self, withholds: bool) {
        self.change(|world| world.withholds_deliveries = withholds);
    }

    pub(crate) fn refuse_token(&self, token: &'static str, code: ErrorCode) {
        self.change(|world| world.bad_token = Some((token, code)));
    }

    /// Revokes the right to publish when this many batches have been received in total.
    pub(crate) fn revoke_after(&self, batches: usize) {
        self.change(|world| world.revoke_after = Some(batches));
    }

    /// Waits until this many tokens have arrived, and returns all of them.
    pub(crate) async fn tokens(&self, tokens: usize) -> Vec<Bytes> {
        self.until(|world| world.tokens.len() >= tokens).await;
        self.world.lock().unwrap().tokens.clone()
    }

    /// Stops listening; the address stays known.
    pub(crate) async fn stop(&self) {
        self.drop_connections();
        self.endpoint.close(0_u32.into(), b"stopped by the test");
        self.endpoint.wait_idle().await;
    }

    /// Listens again at the same address and with the same data, as soon as the old socket is gone.
    pub(crate) async fn restart(self) -> Self {
        let Self {
            address,
            ca_pem,
            certificate,
            key,
            world,
            changed,
            endpoint,
        } = self;
        drop(endpoint);
        let endpoint = loop {
            match self::endpoint(address, &certificate, &key, TransportConfig::default()) {
                Ok(endpoint) => break endpoint,
                Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => tokio::task::yield_now().await,
                Err(error) => panic!("{error}"),
            }
        };
        let broker = Self {
            address,
            ca_pem,
            certificate,
            key,
            world,
            changed,
            endpoint,
        };
        broker.accept(broker.endpoint.clone(), 0);
        broker
    }

    /// Gives the stream a new incarnation, without records and without known producers.
    pub(crate) fn new_incarnation(&self) {
        let shards = self.world.lock().unwrap().shards.len();
        self.new_incarnation_with(shards);
    }

    /// Like [`Self::new_incarnation`], with another number of shards.
    pub(crate) fn new_incarnation_with(&self, shards: usize) {
        self.change(|world| {
            world.incarnation = Incarnation(rand::random());
            world.shards = (0..shards).map(|_| Shard::default()).collect();
        });
    }

    /// Forgets all producers and what they have stored, but keeps the records.
    pub(crate) fn forget_producers(&self) {
        self.change(|world| {
            for shard in &mut world.shards {
                shard.producers.clear();
                shard.stored.clear();
            }
        });
    }

    pub(crate) fn refuse(&self, code: ErrorCode, batches: usize) {
        self.change(|world| world.refuse = Some((code, batches)));
    }

    pub(crate) fn silent(&self, silent: bool) {
        self.change(|world| world.silent = silent);
    }

    pub(crate) fn close_to_subscribers(&self, code: Option<ErrorCode>) {
        self.change(|world| world.closed_to_subscribers = code);
    }

    /// Acknowledges this many batches in total, and lets the others wait until the next call.
    pub(crate) fn answer(&self, batches: usize) {
        self.change(|world| world.answers = batches);
    }

    /// Answers this many metadata requests with an invalid frame.
    pub(crate) fn garble(&self, answers: usize) {
        self.change(|world| world.garbled = answers);
    }

    /// Makes the stream appear not to exist.
    pub(crate) fn missing(&self, missing: bool) {
        self.change(|world| world.missing = missing);
    }

    /// Waits until clients have sent this many metadata requests in total.
    pub(crate) async fn metadata_requests(&self, metadata_requests: usize) {
        self.until(|world| world.metadata_requests >= metadata_requests)
            .await;
    }

    /// Makes new publishers and subscriptions wait while `slow` is set.
    pub(crate) fn slow_to_open(&self, slow: bool) {
        self.change(|world| world.slow_to_open = slow);
    }

    /// Refuses new publishers with this code.
    pub(crate) fn close_to_publishers(&self, code: Option<ErrorCode>) {
        self.change(|world| world.closed_to_publishers = code);
    }

    /// Delivers the batch at this offset with a flipped bit.
    pub(crate) fn damage(&self, offset: u64) {
        self.change(|world| world.damaged = Some(Offset(offset)));
    }

    /// Keeps only the newest `keep` batches of each shard.
    pub(crate) fn trim(&self, keep: usize) {
        self.change(|world| {
            for shard in &mut world.shards {
                let surplus = shard.log.len().saturating_sub(keep);
                shard.log.drain(..surplus);
            }
        });
    }

    /// Waits until this many batches have been received in total.
    pub(crate) async fn received(&self, batches: usize) {
        self.until(|world| world.received >= batches).await;
    }

    /// Waits until this many requests to open a publisher or subscription have arrived in total.
    pub(crate) async fn openings(&self, openings: usize) {
        self.until(|world| world.openings >= openings).await;
    }

    async fn until(&self, reached: impl Fn(&World) -> bool) {
        until(&self.world, &self.changed, reached).await;
    }

    /// Number of connections that were made since they were last dropped.
    pub(crate) fn connections(&self) -> usize {
        self.world.lock().unwrap().connections.len()
    }

    /// Waits until all connections are closed, and returns whether the client has closed each explicitly.
    pub(crate) async fn until_all_closed(&self) -> bool {
        let connections = self.world.lock().unwrap().connections.clone();
        let mut all_closed_cleanly = true;
        for connection in connections {
            let closed = connection.closed().await;
            all_closed_cleanly &= matches!(closed, quinn::ConnectionError::ApplicationClosed(_));
        }
        all_closed_cleanly
    }

    /// Values of all stored records of a shard, in order.
    pub(crate) fn stored(&self, shard: usize) -> Vec<Vec<u8>> {
        let world = self.world.lock().unwrap();
        let batches = world.shards[shard].log.iter();
        batches
            .flat_map(|batch| {
                batch
                    .try_records()
                    .unwrap()
                    .map(|record| record.unwrap().value.to_vec())
                    .collect::<Vec<_>>()
            })
            .collect()
    }

    /// Record counts of all stored batches of a shard.
    pub(crate) fn batch_sizes(&self, shard: usize) -> Vec<u32> {
        self.world.lock().unwrap().shards[shard]
            .log
            .iter()
            .map(Batch::record_count)
            .collect()
    }
}

fn endpoint(
    address: SocketAddr,
    certificate: &rustls::pki_types::CertificateDer<'static>,
    key: &[u8],
    transport: TransportConfig,
) -> std::io::Result<Endpoint> {
    let key = rustls::pki_types::PrivateKeyDer::try_from(key.to_vec()).unwrap();
    let mut tls = rustls::ServerConfig::builder_with_provider(felix_tls::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.clone()], key)
        .unwrap();
    tls.alpn_protocols = vec![felix_wire::ALPN.to_vec()];
    let crypto = quinn::crypto::rustls::QuicServerConfig::try_from(tls).unwrap();
    let mut config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
    config.transport_config(Arc::new(transport));
    Endpoint::server(config, address)
}

async fn serve(connection: Connection, at: Member, world: Shared, changed: watch::Sender<u64>) {
    while let Ok((send, recv)) = connection.accept_bi().await {
        let connection = connection.clone();
        let world = world.clone();
        let changed = changed.clone();
        tokio::spawn(async move {
            let mut frames = Frames::new(recv);
            let first = frames.next().await;
            if let Some(Frame::Hello(hello)) = &first
                && hello.auth == felix_wire::AuthMethod::Token
                && let Some(code) = check_token(&hello.token, &world, &changed)
            {
                return close(&connection, code);
            }
            match first {
                Some(first) => {
                    let mut serving = std::pin::pin!(serve_stream(
                        first,
                        at,
                        send,
                        frames,
                        world.clone(),
                        changed.clone()
                    ));
                    let mut muted = world.lock().unwrap().cluster.muted.subscribe();
                    tokio::select! {
                        biased;
                        true = async { muted.wait_for(|muted| *muted == Some(at)).await.is_ok() } => drop(connection.closed().await),
                        _ = &mut serving => {}
                    }
                }
                None if frames.cut => connection.close(1_u32.into(), b"the first frame was cut"),
                None => {}
            }
        });
    }
}

/// Records a token, and returns an error code if it is refused.
fn check_token(token: &Bytes, world: &Shared, changed: &watch::Sender<u64>) -> Option<ErrorCode> {
    world.lock().unwrap().tokens.push(token.clone());
    changed.send_modify(|n| *n += 1);
    let (bad, code) = world.lock().unwrap().bad_token?;
    (token == bad).then_some(code)
}

fn close(connection: &Connection, code: ErrorCode) {
    connection.close(code.to_wire().into(), b"requested by the test");
}

/// Serves one QUIC stream. The connection may break at any point, which just ends the function.
async fn serve_stream(
    first: Frame,
    at: Member,
    mut send: SendStream,
    mut frames: Frames,
    world: Shared,
    changed: watch::Sender<u64>,
) -> Option<()> {
    match first {
        Frame::Hello(hello) => {
            let mut pushes = world.lock().unwrap().cluster.pushes.subscribe();
            let features = hello.features & world.lock().unwrap().features;
            let cluster_id = "test-cluster".into();
            let broker_id = cluster::id(at);
            write(
                &mut send,
                &Frame::Welcome(Welcome {
                    version: VERSION,
                    features,
                    cluster_id,
                    broker_id,
                }),
            )
            .await?;
            let mut has_asked = false;
            loop {
                let news = || {
                    if has_asked {
                        cluster::leaders(&world.lock().unwrap(), at)
                    } else {
                        Vec::new()
                    }
                };
                let request = match cluster::next_request(&mut frames, &mut send, &mut pushes, news).await? {
                    Frame::MetadataRequest(request) => request,
                    Frame::RenewToken(renewal) => {
                        let refusal = check_token(&renewal.token, &world, &changed);
                        write(&mut send, &refusal.map_or(Frame::TokenRenewed, error)).await?;
                        continue;
                    }
                    _ => break,
                };
                let missing = {
                    let mut world = world.lock().unwrap();
                    world.metadata_requests += 1;
                    world.missing
                };
                changed.send_modify(|n| *n += 1);
                let answer = if request.stream.as_str() == STREAM && !missing {
                    let mut world = world.lock().unwrap();
                    let garbled = world.garbled > 0;
                    world.garbled -= usize::from(garbled);
                    // No stream has this many shards, so the frame cannot be decoded.
                    let shards = if garbled {
                        u32::MAX
                    } else {
                        world.shards.len() as u32
                    };
                    let incarnation = world.incarnation;
                    let class = world.cluster.class();
                    Frame::Metadata(Metadata {
                        stream: request.stream,
                        incarnation,
                        class,
                        shards,
                    })
                } else {
                    error(ErrorCode::UnknownStream)
                };
                write(&mut send, &answer).await?;
                has_asked = true;
                world.lock().unwrap().cluster.asked[at] = true;
                changed.send_modify(|n| *n += 1);
            }
        }
        other => cluster::serve_shard(other, at, send, frames, &world, &changed).await?,
    }
    Some(())
}

async fn until(world: &Shared, changed: &watch::Sender<u64>, reached: impl Fn(&World) -> bool) {
    let mut changed = changed.subscribe();
    while !reached(&world.lock().unwrap()) {
        changed.changed().await.unwrap();
    }
}

/// Counts a request to open a shard, and delays it if the test has ordered that.
async fn asked_to_open(world: &Shared, changed: &watch::Sender<u64>) {
    world.lock().unwrap().openings += 1;
    changed.send_modify(|n| *n += 1);
    until(world, changed, |world| !world.slow_to_open).await;
}

async fn publisher(
    open: OpenPublish,
    send: &mut SendStream,
    frames: &mut Frames,
    world: &Shared,
    changed: &watch::Sender<u64>,
) -> Option<()> {
    asked_to_open(world, changed).await;
    let answer = {
        let mut world = world.lock().unwrap();
        if !open.sent_before
            && let Some(shard) = world.shards.get_mut(open.shard.0 as usize)
        {
            let begins = (open.epoch, Sequence(0));
            shard.producers.entry(open.producer).or_insert(begins);
        }
        let opened = Frame::PublishOpened(PublishOpened {
            incarnation: world.incarnation,
            max_batch_bytes: MAX_BATCH_BYTES,
            max_record_bytes: MAX_RECORD_BYTES,
            owner: world.cluster.owner(open.shard),
            knows_ids: true,
            deduplication_window: 0,
            retention_seconds: 0,
            compression: None,
            is_compacted: false,
            knows_conditions: true,
        });
        match world.closed_to_publishers {
            Some(code) => error(code),
            None if open.shard.0 as usize >= world.shards.len() => error(ErrorCode::UnknownShard),
            None => opened,
        }
    };
    write(send, &answer).await?;
    if matches!(answer, Frame::Error(_)) {
        return None;
    }
    while let Frame::Publish(batch) = frames.next().await? {
        let (number, entry) = {
            let mut world = world.lock().unwrap();
            world.received += 1;
            let silent = world.silent;
            let entry = world.take(&open, batch);
            (world.received, (!silent).then_some(entry))
        };
        let is_revoked = world.lock().unwrap().revoke_after == Some(number);
        if is_revoked {
            world.lock().unwrap().closed_to_publishers = Some(ErrorCode::Forbidden);
            frames.recv.stop(ErrorCode::Forbidden.to_wire().into()).ok();
        }
        changed.send_modify(|n| *n += 1);
        until(world, changed, |world| number <= world.answers).await;
        if let Some(entry) = entry {
            write(send, &Frame::Acks(Acks::take_from(&mut vec![entry]))).await?;
        }
        if is_revoked {
            return write(send, &error(ErrorCode::Forbidden)).await;
        }
    }
    Some(())
}

impl World {
    fn take(&mut self, open: &OpenPublish, batch: Bytes) -> Result<Ack, Refusal> {
        if let Some((code, left)) = &mut self.refuse
            && *left > 0
        {
            *left -= 1;
            return Err((*code).into());
        }
        let batch = IncomingBatch::check(BytesMut::from(&batch[..]), MAX_RECORD_BYTES as usize).unwrap();
        let origin = batch.header().origin;
        if (origin.producer, origin.epoch) != (open.producer, open.epoch) {
            return Err(ErrorCode::InvalidBatch.into());
        }
        let Some(shard) = self.shards.get_mut(open.shard.0 as usize) else {
            return Err(ErrorCode::StreamEnded.into());
        };
        let identity = (origin.producer, origin.epoch, origin.sequence);
        if let Some(base_offset) = shard.stored.get(&identity) {
            return Ok(Ack {
                base_offset: *base_offset,
                reached: Reached::InMemory,
                duplicate: false,
                ancestor: None,
            });
        }
        let expected = match shard.producers.get(&origin.producer) {
            None => return Err(ErrorCode::UnknownProducer.into()),
            Some((epoch, _)) if *epoch > origin.epoch => return Err(ErrorCode::Fenced.into()),
            Some((epoch, next)) if *epoch == origin.epoch => *next,
            Some(_) => Sequence(0),
        };
        if origin.sequence != expected {
            return Err(Refusal {
                code: ErrorCode::SequenceGap,
                detail: expected.0,
            });
        }
        let offsets = batch.header().offsets();
        let base_offset = Offset(shard.next);
        let stamp = Stamp {
            incarnation: self.incarnation,
            shard: open.shard,
            base_offset,
            ..Stamp::default()
        };
        shard.log.push(batch.stamp(&stamp));
        shard.next += offsets;
        shard
            .producers
            .insert(origin.producer, (origin.epoch, expected.plus(offsets)));
        shard.stored.insert(identity, base_offset);
        Ok(Ack {
            base_offset,
            reached: Reached::InMemory,
            duplicate: false,
            ancestor: None,
        })
    }
}

#[allow(clippy::too_many_lines, reason = "all steps of a subscription, in order")]
async fn subscriber(
    subscribe: Subscribe,
    send: &mut SendStream,
    world: &Shared,
    changed: &watch::Sender<u64>,
) -> Option<()> {
    asked_to_open(world, changed).await;
    let mut changes = changed.subscribe();
    let shard = subscribe.shard.0 as usize;
    let refusal = {
        let world = world.lock().unwrap();
        let unknown = (shard >= world.shards.len()).then_some(ErrorCode::UnknownShard);
        world.closed_to_subscribers.or(unknown)
    };
    if let Some(code) = refusal {
        return write(send, &error(code)).await;
    }
    let (incarnation, mut next, first) = {
        let world = world.lock().unwrap();
        let former = subscribe.incarnation != Incarnation(0) && subscribe.incarnation != world.incarnation;
        let next = match subscribe.start {
            Start::Latest => world.shards[shard].next,
            Start::Offset(offset) if !former => offset.0,
            Start::Earliest | Start::Offset(_) | Start::Time(_) => 0,
        };
        let from = if let (true, Start::Offset(offset)) = (former, subscribe.start) {
            Some(offset)
        } else {
            None
        };
        let gap = from.map(|from| Gap {
            from,
            to: None,
            reason: GapReason::FormerIncarnation,
            lost: Lost::Unknown,
        });
        (world.incarnation, next, gap)
    };
    let policy = SlowPolicy::DropNew;
    let window = 1 << 20;
    let end = Some(Offset(world.lock().unwrap().shards[shard].next));
    // Everything that is due is sent with one write, so the stored batches arrive together with the response.
    let mut out = BytesMut::new();
    Frame::Subscribed(Subscribed {
        incarnation,
        from: Offset(next),
        policy: Some(policy),
        window,
        owner: world.lock().unwrap().cluster.owner(subscribe.shard),
        end,
        first_horizon: Offset::ZERO,
        cutoff: Offset::ZERO,
        has_passed_cuts: false,
        append_bound: None,
    })
    .encode(&mut out);
    if world.lock().unwrap().withholds_deliveries {
        send.write_chunk(out.freeze()).await.ok()?;
        return send.stopped().await.ok().map(drop);
    }
    if let Some(gap) = first {
        Frame::Gap(gap).encode(&mut out);
    }
    loop {
        if world.lock().unwrap().closed_to_subscribers == Some(ErrorCode::Forbidden) {
            return write(send, &error(ErrorCode::Forbidden)).await;
        }
        let present = {
            let world = world.lock().unwrap();
            (world.incarnation == incarnation).then(|| {
                let log = world.shards[shard].log.iter();
                let due = log.filter(|batch| batch.next_offset().0 > next);
                (world.damaged, due.cloned().collect::<Vec<Batch>>())
            })
        };
        let Some((damaged, due)) = present else {
            error(ErrorCode::StreamEnded).encode(&mut out);
            return send.write_chunk(out.freeze()).await.ok();
        };
        for batch in due {
            let base = batch.base_offset();
            let to = batch.next_offset();
            if let Some(filter) = &subscribe.filter {
                // The range of the next matching batch covers the others.
                if !batch
                    .try_records()
                    .unwrap()
                    .any(|record| filter.matches(record.unwrap().key))
                {
                    continue;
                }
            } else if base.0 > next {
                Frame::Gap(Gap {
                    from: Offset(next),
                    to: Some(base),
                    reason: GapReason::NotKept,
                    lost: Lost::Exactly(base.0 - next),
                })
                .encode(&mut out);
                next = base.0;
            }
            let mut bytes = BytesMut::from(&batch.into_bytes()[..]);
            if damaged == Some(base) {
                *bytes.last_mut().unwrap() ^= 1;
            }
            Frame::Deliver(Deliver {
                from: Offset(next),
                to,
                selection: Selection::All,
                batch: bytes.freeze(),
            })
            .encode(&mut out);
            next = to.0;
        }
        if !out.is_empty() {
            send.write_chunk(out.split().freeze()).await.ok()?;
        }
        changes.changed().await.ok()?;
    }
}

fn error(code: ErrorCode) -> Frame {
    Frame::Error(ErrorFrame {
        code,
        detail: 0,
        message: "requested by the test".into(),
    })
}

async fn write(send: &mut SendStream, frame: &Frame) -> Option<()> {
    let mut bytes = BytesMut::new();
    frame.encode(&mut bytes);
    send.write_chunk(bytes.freeze()).await.ok()
}

struct Frames {
    recv: RecvStream,
    buffer: BytesMut,
    /// Whether the QUIC stream has ended within a frame.
    cut: bool,
}

impl Frames {
    fn new(recv: RecvStream) -> Self {
        Self {
            recv,
            buffer: BytesMut::new(),
            cut: false,
        }
    }

    async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some((kind, body)) = take_frame(&mut self.buffer, felix_wire::MAX_FRAME_BYTES).unwrap() {
                return Some(Frame::decode(kind, body).unwrap());
            }
            let Some(chunk) = self.recv.read_chunk(usize::MAX, true).await.ok()? else {
                self.cut = !self.buffer.is_empty();
                return None;
            };
            self.buffer.extend_from_slice(&chunk.bytes);
        }
    }
}

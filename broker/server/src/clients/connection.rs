//! One client connection: hello first, then each stream to the task that serves it.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use felix_quic::{Connection, RecvStream, SendStream};
use felix_store::Store as _;
use felix_wire::{
    ErrorCode, FEATURE_NAMES, FEATURE_RENEWAL, FEATURE_ROUTES, Frame, FrameKind, GoAway, Hello,
    MAX_HELLO_BYTES, MAX_REQUEST_BYTES, Metadata, MetadataRequest, RenewToken, Subscribe, VERSION, Welcome,
};
use tokio::{task::JoinSet, time};
use tracing::{Instrument as _, debug_span};

use crate::{
    access::{lobby::Seat, policy::Action, session::Session},
    clients::connections::Entered,
    clients::door::{Caller, Wish, find_owner, find_stream, settle_doubt},
    clients::forward::{Relays, pass_on},
    clients::frames::{FrameError, FrameReader},
    clients::publish,
    clients::refusal::{Refused, close_code, encode, refuse},
    clients::routes::RouteNews,
    clients::subscribe::{self, Named},
    process::broker::{Broker, Phase},
    process::gauge::{Counted, Gauge},
    process::memory::STREAM_BYTES,
    process::metrics::Limit,
};

/// Longest wait for the hello, and for the first frame of each further stream.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(10);
/// Least time between two renewals on a connection, since each costs the check of a signature.
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);

/// Streams that a connection may have open at first. QUIC keeps memory for each of them, open or not, so there are more only when they
/// are used.
pub(crate) const FIRST_STREAMS: u32 = 64;
/// How soon it is tried again to let a connection open more streams.
const GROW_AGAIN: Duration = Duration::from_secs(1);
/// Bytes that QUIC keeps for a stream that may be opened.
const CLOSED_STREAM_BYTES: u64 = 100;
/// Streams that may be opened for the price of one that is open.
const STREAMS_A_PLACE: u32 = (STREAM_BYTES / CLOSED_STREAM_BYTES) as u32;
/// Publishers and subscriptions of one connection at most.
const MAX_STREAMS: u32 = 4096;

/// Serves a connection until it ends. It is that of a peer if it is `forwarded_for` a client.
pub(crate) async fn serve(
    broker: Arc<Broker>,
    connection: Connection,
    entered: Arc<Entered>,
    seat: Seat,
    forwarded_for: Option<SocketAddr>,
) {
    let greeted = tokio::select! {
        greeted = time::timeout(FIRST_FRAME_TIMEOUT, greet(&broker, &connection, &entered, &seat, forwarded_for)) => greeted,
        () = seat.displaced() => Ok(Err(displaced(&broker))),
    };
    let control = match greeted {
        Ok(Ok(control)) => control,
        Ok(Err(refused)) => return refused.close(&connection),
        Err(_) => {
            let refused = Refused::new(ErrorCode::ProtocolViolation, "no hello in time");
            return refused.close(&connection);
        }
    };
    let (session, relays) = (Arc::clone(&control.session), control.relays.clone());
    // Whatever they wait for, the tasks end with this function, which ends with the connection.
    let mut tasks = JoinSet::new();
    tasks.spawn({
        let (broker, connection) = (Arc::clone(&broker), connection.clone());
        async move {
            if let Err(refused) = control.serve(&broker).await {
                refused.close(&connection);
            }
        }
        .in_current_span()
    });
    let mut allowance = Allowance::new();
    loop {
        let is_short = allowance.is_short(tasks.len()) && !allowance.grow(&connection, &broker.open_streams);
        let (mut send, mut recv) = tokio::select! {
            accepted = connection.accept_bi() => match accepted {
                Ok(streams) => streams,
                Err(_) => return,
            },
            // What a task has held is given back only here.
            Some(_) = tasks.join_next() => continue,
            // Places come free that nobody tells of.
            () = time::sleep(GROW_AGAIN), if is_short => continue,
        };
        let Some(place) = entered.stream_place(&broker.open_streams) else {
            // Answered without a task: there are as many as the memory for them holds.
            broker.note_refusal(Limit::Streams);
            let code = close_code(ErrorCode::Overloaded);
            send.reset(code);
            recv.stop(code);
            continue;
        };
        let task = StreamTask {
            broker: Arc::clone(&broker),
            connection: connection.clone(),
            caller: Caller {
                connection: Arc::clone(&entered),
                session: Arc::clone(&session),
            },
            relays: relays.clone(),
            _place: place,
        };
        tasks.spawn(task.serve(send, recv).in_current_span());
    }
}

/// How many streams a connection may have open at once.
struct Allowance {
    streams: u32,
    /// Places that pay for what QUIC keeps for streams that are not open. It keeps that until the connection ends.
    paid: Vec<Counted>,
}

impl Allowance {
    const fn new() -> Self {
        Self {
            streams: FIRST_STREAMS,
            paid: Vec::new(),
        }
    }

    /// Whether half of it is used and there may be more.
    const fn is_short(&self, open: usize) -> bool {
        self.streams < MAX_STREAMS && open >= self.streams as usize / 2
    }

    /// Doubles it if that can be paid.
    fn grow(&mut self, connection: &Connection, places: &Gauge) -> bool {
        let Some(paid) = places.enter_many(self.streams.div_ceil(STREAMS_A_PLACE) as usize) else {
            return false;
        };
        self.paid.push(paid);
        self.streams *= 2;
        connection.set_max_concurrent_bi_streams(self.streams.into());
        true
    }
}

async fn greet(
    broker: &Broker,
    connection: &Connection,
    entered: &Arc<Entered>,
    seat: &Seat,
    forwarded_for: Option<SocketAddr>,
) -> Result<Control, Refused> {
    let lost =
        |error: felix_quic::ConnectionError| Refused::new(ErrorCode::ProtocolViolation, error.to_string());
    let (mut send, recv) = connection.accept_bi().await.map_err(lost)?;
    let mut reader = FrameReader::new(Arc::clone(entered), recv);
    let first = reader.control(MAX_HELLO_BYTES).await?;
    let Frame::Hello(hello) = first else {
        return Err(out_of_place(first.kind()));
    };
    let version = agree(&hello)?;
    tracing::debug!(peer = %connection.remote_address(), agent = hello.agent, version, "a client says hello");
    let session = Session::begin(&broker.gate, connection, &hello, forwarded_for)?;
    if !seat.keep() {
        return Err(displaced(broker));
    }
    // A stream is passed on once at most.
    let cluster = broker.cluster.as_ref().filter(|_| forwarded_for.is_none());
    let features = hello.features & (FEATURE_NAMES | FEATURE_RENEWAL | cluster.map_or(0, |_| FEATURE_ROUTES));
    let welcome = Frame::Welcome(Welcome {
        version,
        features,
        cluster_id: broker.identity.cluster_id.clone(),
        broker_id: broker.identity.broker_id.clone(),
    });
    let written = send.write_chunk(encode(&welcome)).await;
    written.map_err(|error| Refused::new(ErrorCode::ProtocolViolation, error.to_string()))?;
    Ok(Control {
        relays: cluster.map(|cluster| Arc::new(Relays::new(cluster, connection, &session, features))),
        routes: RouteNews::new(
            cluster
                .filter(|_| features & FEATURE_ROUTES != 0)
                .map(|cluster| cluster.watch()),
        ),
        send,
        reader,
        session,
    })
}

/// Counts a connection that has lost its place in the lobby, and gives what it is told.
fn displaced(broker: &Broker) -> Refused {
    broker.note_refusal(Limit::Unauthenticated);
    Refused::new(
        ErrorCode::Overloaded,
        "too many connections have not shown a token yet; try again",
    )
}

fn agree(hello: &Hello) -> Result<u16, Refused> {
    if (hello.min_version..=hello.max_version).contains(&VERSION) {
        return Ok(VERSION);
    }
    let message = format!("this broker speaks version {VERSION} of the protocol only");
    Err(Refused::new(ErrorCode::UnsupportedVersion, message))
}

fn out_of_place(kind: FrameKind) -> Refused {
    Refused::new(
        ErrorCode::ProtocolViolation,
        format!("a {kind:?} frame has no place here"),
    )
}

/// The control stream after the hello.
struct Control {
    send: SendStream,
    reader: FrameReader,
    session: Arc<Session>,
    relays: Option<Arc<Relays>>,
    routes: RouteNews,
}

impl Control {
    /// Answers requests until the client ends the stream; says when the broker stops.
    async fn serve(mut self, broker: &Broker) -> Result<(), Refused> {
        let mut told = false;
        let mut next_renewal = time::Instant::now();
        let leaving = broker.stopping.reached(Phase::Leaving);
        tokio::pin!(leaving);
        loop {
            let request = read_request(&mut self.reader, &self.session, &mut next_renewal);
            tokio::pin!(request);
            let frame = loop {
                tokio::select! {
                    frame = &mut request => break frame,
                    Some(news) = self.routes.next() => for frame in news {
                        self.send.write_chunk(encode(&frame)).await.ok();
                    },
                    () = &mut leaving, if !told => {
                        told = true;
                        let message = "the broker stops".to_owned();
                        let go_away = Frame::GoAway(GoAway { code: ErrorCode::ShuttingDown, message });
                        // A client that is gone needs no farewell.
                        self.send.write_chunk(encode(&go_away)).await.ok();
                    }
                }
            };
            let (who, relays) = (&*self.session, self.relays.as_deref());
            let answer = match frame {
                Ok(Ok(Frame::MetadataRequest(request))) => metadata(broker, who, request, &mut self.routes)
                    .await
                    .map_or_else(Refused::frame, Frame::Metadata),
                Ok(Ok(Frame::Commit(commit))) => subscribe::commit(broker, who, relays, &commit)
                    .await
                    .map_or_else(Refused::frame, |()| Frame::Committed),
                Ok(Ok(Frame::RenewToken(renewal))) => renew(who, relays, renewal)
                    .await
                    .map_or_else(Refused::frame, |()| Frame::TokenRenewed),
                Ok(Err(refused)) => refused.frame(),
                Ok(Ok(other)) => return Err(out_of_place(other.kind())),
                Err(FrameError::End | FrameError::Read(_)) => return Ok(()),
                Err(error @ (FrameError::Cut | FrameError::Decode(_))) => return Err(error.into()),
            };
            if self.send.write_chunk(encode(&answer)).await.is_err() {
                return Ok(());
            }
        }
    }
}

/// Reads the next request of the control stream. A renewal may be long, and is refused unread if there is no memory for it.
async fn read_request(
    reader: &mut FrameReader,
    session: &Session,
    next_renewal: &mut time::Instant,
) -> Result<Result<Frame, Refused>, FrameError> {
    let head = reader.head().await?;
    if head.kind != FrameKind::RenewToken {
        return reader.rest_of(head, MAX_REQUEST_BYTES).await.map(Ok);
    }
    time::sleep_until(*next_renewal).await;
    *next_renewal = time::Instant::now() + RENEWAL_PAUSE;
    let bytes = head.length as usize;
    match session.reserve(bytes.min(MAX_HELLO_BYTES)) {
        Ok(_memory) => reader.rest_of(head, MAX_HELLO_BYTES).await.map(Ok),
        Err(refused) => reader.skip(bytes).await.map(|()| Err(refused)),
    }
}

async fn renew(who: &Session, relays: Option<&Relays>, renewal: RenewToken) -> Result<(), Refused> {
    who.renew(&renewal.token)?;
    if let Some(relays) = relays {
        relays.renew(renewal).await;
    }
    Ok(())
}

async fn metadata(
    broker: &Broker,
    who: &Session,
    request: MetadataRequest,
    routes: &mut RouteNews,
) -> Result<Metadata, Refused> {
    settle_doubt(broker, who, (&request.stream, Action::Metadata), |_| true).await?;
    let stream = find_stream(broker, who, &request.stream, Action::Metadata)?;
    routes.add(&request.stream);
    Ok(Metadata {
        stream: request.stream,
        incarnation: stream.incarnation(),
        class: stream.class(),
        shards: stream.shard_count(),
    })
}

/// Serves one further stream of a connection.
struct StreamTask {
    broker: Arc<Broker>,
    connection: Connection,
    caller: Caller,
    /// `None` unless the stream may be passed on.
    relays: Option<Arc<Relays>>,
    _place: Counted,
}

impl StreamTask {
    async fn subscribe(self, request: Subscribe, named: Option<Named>, stream: (SendStream, FrameReader)) {
        let _task = self.broker.stopping.subscription_tasks.token();
        let span = debug_span!("subscription", stream = %request.stream, shard = request.shard.0);
        subscribe::serve(self.broker, self.caller, request, named, stream)
            .instrument(span)
            .await;
    }

    /// Passes the stream on until it ends if another broker owns its shard, and says whether it did.
    async fn forward(
        &self,
        first: &Frame,
        bytes: Bytes,
        stream: (&mut SendStream, &mut RecvStream),
    ) -> Result<bool, Refused> {
        let Some(wish) = Wish::of(first).filter(|_| self.broker.cluster.is_some()) else {
            return Ok(false);
        };
        let owner = find_owner(&self.broker, &self.caller.session, &wish, self.relays.is_some()).await?;
        let Some((owner, relays)) = owner.zip(self.relays.as_deref()) else {
            return Ok(false);
        };
        pass_on(
            &self.broker,
            (&self.caller.connection, relays),
            (owner, &wish),
            bytes,
            stream,
        )
        .await?;
        Ok(true)
    }

    /// Reads the first frame of a stream and serves what it asks for.
    async fn serve(self, mut send: SendStream, recv: RecvStream) {
        let mut reader = FrameReader::new(Arc::clone(&self.caller.connection), recv);
        let first = match time::timeout(FIRST_FRAME_TIMEOUT, reader.control_with_bytes(MAX_REQUEST_BYTES))
            .await
        {
            Ok(Ok((first, bytes))) => match self.forward(&first, bytes, (&mut send, reader.stream())).await {
                Ok(true) => return,
                Ok(false) => Ok(Ok(first)),
                Err(refused) => return refuse(&self.broker, &mut send, reader.stream(), refused).await,
            },
            Ok(Err(error)) => Ok(Err(error)),
            Err(late) => Err(late),
        };
        let refused = match first {
            Ok(Ok(Frame::OpenPublish(open))) => {
                let tasks = self.broker.stopping.publisher_tasks.token();
                let span = debug_span!("publisher", stream = %open.stream, shard = open.shard.0);
                publish::serve(self.broker, self.caller, open, (send, reader))
                    .instrument(span)
                    .await;
                return drop(tasks);
            }
            Ok(Ok(Frame::Subscribe(request))) => return self.subscribe(request, None, (send, reader)).await,
            Ok(Ok(Frame::SubscribeNamed(request))) => {
                let named = Named {
                    name: request.name,
                    generation: request.generation,
                    committed: request.committed,
                };
                return self
                    .subscribe(request.subscribe, Some(named), (send, reader))
                    .await;
            }
            Ok(Ok(other)) => out_of_place(other.kind()),
            // The client has changed its mind, or is gone.
            Ok(Err(FrameError::End | FrameError::Read(_))) => return,
            Ok(Err(error @ (FrameError::Cut | FrameError::Decode(_)))) => error.into(),
            Err(_) => {
                // It may be the connection that has no room for it.
                let refused = Refused::new(ErrorCode::Overloaded, "no first frame in time");
                return refuse(&self.broker, &mut send, reader.stream(), refused).await;
            }
        };
        // Whoever breaks the protocol is not listened to any longer.
        let violation = refused.refusal.code == ErrorCode::ProtocolViolation;
        refuse(&self.broker, &mut send, reader.stream(), refused).await;
        if violation {
            Refused::new(ErrorCode::ProtocolViolation, "a stream broke the protocol").close(&self.connection);
        }
    }
}

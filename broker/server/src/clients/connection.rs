//! One client connection: hello first, then each stream to the task that serves it.

use std::{sync::Arc, time::Duration};

use felix_quic::{Connection, RecvStream, SendStream};
use felix_wire::{
    ErrorCode, FEATURE_NAMES, FEATURE_RENEWAL, Frame, FrameKind, GoAway, Hello, MAX_HELLO_BYTES,
    MAX_REQUEST_BYTES, Metadata, MetadataRequest, Subscribe, VERSION, Welcome,
};
use tokio::{task::JoinSet, time};
use tracing::{Instrument as _, debug_span};

use crate::{
    access::{lobby::Seat, policy::Action, session::Session},
    clients::connections::Entered,
    clients::door::{Caller, find_stream},
    clients::frames::{FrameError, FrameReader},
    clients::publish,
    clients::refusal::{Refused, close_code, encode, refuse},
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

/// Serves a connection until it ends.
pub(crate) async fn serve(broker: Arc<Broker>, connection: Connection, entered: Arc<Entered>, seat: Seat) {
    let greeted = tokio::select! {
        greeted = time::timeout(FIRST_FRAME_TIMEOUT, greet(&broker, &connection, &entered, &seat)) => greeted,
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
    let session = Arc::clone(&control.session);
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
    let session = Session::begin(&broker.gate, connection, &hello)?;
    if !seat.keep() {
        return Err(displaced(broker));
    }
    let welcome = Frame::Welcome(Welcome {
        version,
        features: hello.features & (FEATURE_NAMES | FEATURE_RENEWAL),
        cluster_id: broker.identity.cluster_id.clone(),
        broker_id: broker.identity.broker_id.clone(),
    });
    let written = send.write_chunk(encode(&welcome)).await;
    written.map_err(|error| Refused::new(ErrorCode::ProtocolViolation, error.to_string()))?;
    Ok(Control {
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
                    () = &mut leaving, if !told => {
                        told = true;
                        let message = "the broker stops".to_owned();
                        let go_away = Frame::GoAway(GoAway { code: ErrorCode::ShuttingDown, message });
                        // A client that is gone needs no farewell.
                        self.send.write_chunk(encode(&go_away)).await.ok();
                    }
                }
            };
            let answer = match frame {
                Ok(Ok(Frame::MetadataRequest(request))) => metadata(broker, &self.session, request),
                Ok(Ok(Frame::Commit(commit))) => subscribe::commit(broker, &self.session, &commit)
                    .map_or_else(Refused::frame, |()| Frame::Committed),
                Ok(Ok(Frame::RenewToken(renewal))) => self
                    .session
                    .renew(&renewal.token)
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

fn metadata(broker: &Broker, who: &Session, request: MetadataRequest) -> Frame {
    match find_stream(broker, who, &request.stream, Action::Metadata) {
        Ok(stream) => Frame::Metadata(Metadata {
            stream: request.stream,
            incarnation: stream.incarnation(),
            class: stream.class(),
            shards: u32::try_from(stream.shards().len()).unwrap_or(u32::MAX),
        }),
        Err(refused) => refused.frame(),
    }
}

/// Serves one further stream of a connection.
struct StreamTask {
    broker: Arc<Broker>,
    connection: Connection,
    caller: Caller,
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

    /// Reads the first frame of a stream and serves what it asks for.
    async fn serve(self, mut send: SendStream, recv: RecvStream) {
        let mut reader = FrameReader::new(Arc::clone(&self.caller.connection), recv);
        let first = time::timeout(FIRST_FRAME_TIMEOUT, reader.control(MAX_REQUEST_BYTES)).await;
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

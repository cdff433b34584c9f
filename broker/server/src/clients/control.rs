//! The control stream of a client's connection: the hello, then requests and their answers, and what the broker tells unasked.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use felix_quic::{Connection, SendStream};
use felix_store::Store as _;
use felix_wire::{
    ErrorCode, FEATURE_NAMES, FEATURE_RENEWAL, FEATURE_ROUTES, Frame, FrameKind, GoAway, Hello,
    MAX_HELLO_BYTES, MAX_REQUEST_BYTES, Metadata, MetadataRequest, RenewToken, VERSION, Welcome,
};
use tokio::time;

use crate::{
    access::{lobby::Seat, policy::Action, session::Session},
    clients::connections::Entered,
    clients::door::{find_stream, settle_doubt},
    clients::forward::Relays,
    clients::frames::{FrameError, FrameReader},
    clients::refusal::{Refused, encode},
    clients::routes::RouteNews,
    clients::subscribe,
    process::broker::{Broker, Phase},
    process::metrics::Limit,
};

/// Least time between two renewals on a connection, since each costs the check of a signature.
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);

/// Reads the hello and answers it.
pub(super) async fn greet(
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
pub(super) fn displaced(broker: &Broker) -> Refused {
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

pub(super) fn out_of_place(kind: FrameKind) -> Refused {
    Refused::new(
        ErrorCode::ProtocolViolation,
        format!("a {kind:?} frame has no place here"),
    )
}

/// The control stream after the hello.
pub(super) struct Control {
    send: SendStream,
    reader: FrameReader,
    pub(super) session: Arc<Session>,
    pub(super) relays: Option<Arc<Relays>>,
    routes: RouteNews,
}

impl Control {
    /// Answers requests until the client ends the stream; says when the broker stops.
    pub(super) async fn serve(mut self, broker: &Broker) -> Result<(), Refused> {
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

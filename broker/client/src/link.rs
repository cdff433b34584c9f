//! The client's connection to the address that its user gave, which all its publishers and subscriptions share. When it is lost, the
//! next one is made. Those to the brokers' own addresses are in `leaders`.

mod control;
mod leader_updates;
mod leaders;
mod metadata;
mod renewal;
mod standby;

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Waker};
use std::time::{Duration, Instant, SystemTime};

use felix_quic::{RecvStream, SendStream, VarInt};
use felix_wire::{
    Commit, ErrorCode, ErrorFrame, ErrorKind, FEATURE_LEADERS, FEATURE_RENEWAL, Frame, Metadata,
    MetadataRequest, Owner, StreamName, Welcome,
};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::{AbortHandle, JoinHandle};
use tokio_util::sync::CancellationToken;

use crate::backoff::Backoff;
use crate::connect::{Dialed, Dialer, encoded};
use crate::credit::Credits;
use crate::error::{ConnectError, MetadataError, SubscribeError};
use crate::frames::ReadEnd;
use crate::liveness::{AllWaiting, monitor};
use crate::route::RouteTable;
use control::{CONTROL_QUEUE, Control, Request, Response};
use leaders::LeaderLinks;

/// How long closing a connection may take. The broker is told at once, and told again if that gets lost.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a client that was connected before tries again although the broker refuses it for good. A certificate or token may just be
/// renewed, and Kubernetes takes minutes to bring a new one to a pod. The time in which the client has only an expired token does not
/// count: its issuer may be away for longer.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Makes the connection and keeps the latest.
pub(crate) struct Links {
    connector: Arc<Connector>,
    credits: Arc<Credits>,
}

/// What the task that connects shares with those who wait for it.
struct Connector {
    dialer: Dialer,
    /// Nobody waits for anything while holding this lock.
    slot: Mutex<Slot>,
    /// Publishers, which may wait for answers.
    waiting: AllWaiting,
    routes: RouteTable,
    /// Tells that a connection was made, is lost, or is judged anew.
    changed: Notify,
    closed: CancellationToken,
}

type Connected = Result<Arc<Link>, ConnectError>;

#[derive(Default)]
struct Slot {
    /// The latest connection, which may be lost.
    link: Option<Arc<Link>>,
    /// Yields the result of the task that connects, while there is one.
    connecting: Option<watch::Receiver<Option<Connected>>>,
    failures: Failures,
    last_error: Option<ConnectError>,
    leaders: LeaderLinks,
    /// The connection that has answered in place of a silent one. Requests go there from then on.
    responsive: Weak<Link>,
    /// The brokers that were last said to be alive.
    living: Vec<Owner>,
    /// The task that keeps a second connection.
    standby: Option<AbortHandle>,
}

impl Links {
    /// `unread_bytes` bounds what all subscriptions together have received and not read.
    pub(crate) fn new(dialer: Dialer, unread_bytes: u64) -> Self {
        Self {
            connector: Arc::new(Connector {
                dialer,
                slot: Mutex::new(Slot::default()),
                waiting: AllWaiting::default(),
                routes: RouteTable::default(),
                changed: Notify::new(),
                closed: CancellationToken::new(),
            }),
            credits: Arc::new(Credits::new(unread_bytes)),
        }
    }

    /// Returns the connection. If there is none, this tries until there is one, or until an error is final. A task of its own connects for
    /// all who wait. So a caller that stops waiting, or is not polled, does not hold up the others.
    /// Meanwhile a connection to another broker of the cluster will do, as it does in place of one that is doubted.
    pub(crate) async fn get(&self) -> Connected {
        while !self.connector.closed.is_cancelled() {
            let changed = self.connector.changed.notified();
            let mut connecting = {
                let mut slot = self.connector.lock();
                if let Some(link) = slot.link.as_ref().filter(|link| link.is_usable()) {
                    return Ok(slot.preferred().unwrap_or(link).clone());
                }
                // A task that ended without a result was dropped with its runtime.
                let running = slot.connecting.take().filter(|task| task.has_changed().is_ok());
                let connecting = slot
                    .connecting
                    .insert(running.unwrap_or_else(|| self.connector.start()))
                    .clone();
                if let Some(link) = slot.preferred().or_else(|| slot.usable().next()) {
                    return Ok(link.clone());
                }
                connecting
            };
            tokio::select! {
                biased;
                result = connecting.wait_for(Option::is_some) => if let Ok(Some(connected)) = result.as_deref() {
                    return connected.clone();
                },
                () = changed => {}
            }
        }
        Err(ConnectError::Closed)
    }

    /// Waits for the connection as [`get`](Self::get) does, but for at most `timeout`. The error is that of the latest attempt.
    pub(crate) async fn get_within(&self, timeout: Duration) -> Result<Arc<Link>, ConnectError> {
        match tokio::time::timeout(timeout, self.get()).await {
            Ok(link) => link,
            Err(_) => Err(self.timed_out(timeout)),
        }
    }

    /// Why the latest attempt to connect has failed, while there is no connection.
    pub(crate) fn connect_error(&self) -> Option<String> {
        self.connector.lock().last_error.as_ref().map(ToString::to_string)
    }

    /// Why there was no answer within the time that was `waited`.
    pub(crate) fn timed_out(&self, waited: Duration) -> ConnectError {
        let (last, address) = (
            self.connector.lock().last_error.clone(),
            self.address().to_owned(),
        );
        match last {
            // The client would have tried again, so the error is not called final.
            Some(error) if error.kind() == ErrorKind::DoNotRetry => ConnectError::Lost {
                address,
                reason: error.to_string(),
            },
            // That was the time of one attempt alone.
            None | Some(ConnectError::TimedOut { .. }) => ConnectError::TimedOut { address, waited },
            Some(error) => error,
        }
    }

    /// Why a publisher or subscription was not opened within the time that was `waited`.
    pub(crate) fn not_opened(&self, waited: Duration) -> ConnectError {
        match self.latest() {
            Some(link) if link.is_usable() && !link.allows_stream() => {
                let address = self.address().to_owned();
                ConnectError::NoStreamLeft { address }
            }
            Some(_) | None => self.timed_out(waited),
        }
    }

    /// The latest connection to the broker behind the user's address, which may be lost. One to that broker's own address goes first.
    pub(crate) fn latest(&self) -> Option<Arc<Link>> {
        let slot = self.connector.lock();
        slot.own_of_first().or(slot.link.as_ref()).cloned()
    }

    /// Closes all connections. Everything that is under way fails, and there will be no other connection.
    pub(crate) async fn close(&self) {
        self.connector.closed.cancel();
        let until = tokio::time::Instant::now() + CLOSING_TIMEOUT;
        for link in self.close_links() {
            // This would never end if the runtime that has connected ended meanwhile.
            tokio::time::timeout_at(until, link.endpoint.wait_idle())
                .await
                .ok();
        }
    }

    /// The publishers, which may wait for answers.
    pub(crate) fn waiting(&self) -> &AllWaiting {
        &self.connector.waiting
    }

    fn close_links(&self) -> Vec<Arc<Link>> {
        let mut slot = self.connector.lock();
        let mut links = slot.leaders.take_all();
        links.extend(slot.link.take());
        drop(slot);
        for link in &links {
            link.close();
        }
        links
    }

    pub(crate) fn routes(&self) -> &RouteTable {
        &self.connector.routes
    }

    /// How much the subscriptions may have unread.
    pub(crate) fn credits(&self) -> &Arc<Credits> {
        &self.credits
    }

    pub(crate) fn address(&self) -> &str {
        &self.connector.dialer.address
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.connector.closed.cancel();
        // Otherwise the broker would learn of it only once the last stream is dropped, for which a runtime that ends has no time.
        drop(self.close_links());
    }
}

impl Connector {
    fn lock(&self) -> MutexGuard<'_, Slot> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the task that connects. It ends with the client.
    fn start(self: &Arc<Self>) -> watch::Receiver<Option<Connected>> {
        let (result, connecting) = watch::channel(None);
        let connector = self.clone();
        tokio::spawn(async move {
            let connected = connector.closed.run_until_cancelled(connector.connect()).await;
            result.send_replace(connected);
        });
        connecting
    }

    /// Tries until there is a connection, or until an error is final.
    async fn connect(self: &Arc<Self>) -> Connected {
        let good = self
            .lock()
            .link
            .as_ref()
            .map(|link| link.connection.remote_address());
        loop {
            let pause = match self.attempt(&self.dialer, |address| Some(address) == good).await {
                Ok(link) => return self.keep(link),
                Err(error) => self.failed(error)?,
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Connects once, with the newest token.
    async fn attempt(self: &Arc<Self>, dialer: &Dialer, preferred: impl Fn(SocketAddr) -> bool) -> Connected {
        let token = match &self.dialer.tokens {
            Some(tokens) => Some(tokens.newest().await?),
            None => None,
        };
        let dialed = dialer.dial(preferred, token.as_ref()).await?;
        let link = Link::start(dialed, &dialer.address, self);
        if link.welcome.features & FEATURE_LEADERS != 0 {
            tokio::spawn(leader_updates::run(
                self.routes.followed(),
                link.suspicion(),
                link.requests.clone(),
            ));
        }
        if let Some((tokens, token)) = self.dialer.tokens.clone().zip(token)
            && link.welcome.features & FEATURE_RENEWAL != 0
        {
            tokio::spawn(renewal::run(tokens, token, link.requests.clone()));
        }
        Ok(link)
    }

    fn keep(&self, link: Arc<Link>) -> Connected {
        let mut slot = self.lock();
        // `close` sets this before it takes the connection out of the slot, so none is left behind.
        if self.closed.is_cancelled() {
            return Err(ConnectError::Closed);
        }
        if slot.failures.backoff.failures() > 0 && slot.link.is_some() {
            tracing::info!("connected to the broker again");
        }
        slot.connecting = None;
        slot.failures = Failures::default();
        slot.last_error = None;
        slot.responsive = Weak::new();
        slot.link = Some(link.clone());
        self.changed.notify_waiters();
        Ok(link)
    }

    /// Notes a failed attempt, and returns the pause before the next one unless the error is final.
    fn failed(&self, error: ConnectError) -> Result<Duration, ConnectError> {
        let mut slot = self.lock();
        let failures = slot.failures.backoff.failures();
        // A refusal is told even after other failures, since somebody has to act on it.
        let is_first_refusal = error.kind() == ErrorKind::DoNotRetry && slot.failures.refused_since.is_none();
        if (failures == 0 || is_first_refusal) && slot.link.is_some() {
            tracing::warn!(%error, "the connection to the broker is lost; trying again");
        } else {
            tracing::debug!(%error, failures, "connecting failed");
        }
        let timeout = slot.link.as_ref().map_or(Duration::ZERO, |_| REFUSAL_TIMEOUT);
        let tokens = self.dialer.tokens.as_ref();
        let awaits_token = matches!(
            error,
            ConnectError::Refused {
                code: ErrorCode::Unauthenticated,
                ..
            }
        ) && tokens.is_some_and(|tokens| tokens.has_expired(SystemTime::now()));
        let refused = slot.failures.refused(error.kind(), awaits_token, Instant::now());
        // A token that nobody waits for has to be there.
        let lacks_token =
            matches!(error, ConnectError::Token { .. }) && tokens.is_some_and(|tokens| !tokens.is_awaited);
        if lacks_token || refused.is_some_and(|refused| refused >= timeout) {
            slot.connecting = None;
            return Err(error);
        }
        slot.last_error = Some(error);
        Ok(slot.failures.backoff.next_pause(rand::random()))
    }
}

/// Failures to connect in a row.
#[derive(Default)]
struct Failures {
    backoff: Backoff,
    /// When the first of the refusals came, if all failures since then are refusals for good. Any other failure in between shows that the
    /// broker is still changing.
    refused_since: Option<Instant>,
}

impl Failures {
    /// Notes one more failure. Returns for how long the broker has only refused for good. That time begins anew while the client
    /// `awaits_token` in place of an expired one.
    fn refused(&mut self, kind: ErrorKind, awaits_token: bool, now: Instant) -> Option<Duration> {
        if kind != ErrorKind::DoNotRetry {
            self.refused_since = None;
            return None;
        }
        if awaits_token {
            self.refused_since = None;
        }
        Some(now - *self.refused_since.get_or_insert(now))
    }
}

/// One connection. It may be lost.
pub(crate) struct Link {
    pub(crate) connection: felix_quic::Connection,
    endpoint: felix_quic::Endpoint,
    pub(crate) welcome: Welcome,
    /// What was dialed, as `host:port`.
    address: String,
    requests: mpsc::Sender<Request>,
    /// The broker has said that it will close the connection, so nothing new is opened on it.
    leaving: Arc<AtomicBool>,
    /// The broker is said to be dead or cut off.
    suspected: watch::Sender<bool>,
    /// The brokers that this one has last said it hears.
    alive_brokers: watch::Receiver<Vec<Owner>>,
    control: JoinHandle<()>,
    monitoring: JoinHandle<()>,
}

impl Link {
    fn start(dialed: Dialed, address: &str, connector: &Arc<Connector>) -> Arc<Self> {
        let (requests, queue) = mpsc::channel(CONTROL_QUEUE);
        let leaving = Arc::new(AtomicBool::new(false));
        let suspected = watch::Sender::new(false);
        let (alive_sender, alive_brokers) = watch::channel(Vec::new());
        let stream = (dialed.control_send, dialed.control_recv);
        let control = Control::new(
            stream,
            queue,
            leaving.clone(),
            suspected.clone(),
            alive_sender,
            Arc::downgrade(connector),
        )
        .run(dialed.connection.clone(), dialed.welcome.broker_id.clone());
        let asking = requests.clone();
        let ask = move |stream| {
            // Any answer will do, and a full queue means that enough questions are under way.
            asking.try_send(Request::for_metadata(stream).0).ok();
        };
        let monitoring = tokio::spawn(monitor(dialed.connection.clone(), connector.waiting.clone(), ask));
        Arc::new(Self {
            connection: dialed.connection,
            endpoint: dialed.endpoint,
            welcome: dialed.welcome,
            address: address.to_owned(),
            requests,
            leaving,
            suspected,
            alive_brokers,
            control: tokio::spawn(control),
            monitoring,
        })
    }

    fn is_usable(&self) -> bool {
        // If the flag is seen a little late, that costs an attempt that the broker refuses.
        self.connection.close_reason().is_none()
            && !self.leaving.load(Ordering::Relaxed)
            // Without the control stream, nobody would answer requests or hear that the broker leaves.
            && !self.requests.is_closed()
    }

    pub(crate) fn is_suspected(&self) -> bool {
        *self.suspected.borrow()
    }

    /// Follows whether the connection is doubted.
    pub(crate) fn suspicion(&self) -> watch::Receiver<bool> {
        self.suspected.subscribe()
    }

    pub(crate) fn leads_to(&self, leader: &Owner) -> bool {
        self.welcome.broker_id == leader.broker_id
    }

    /// Whether it was made to this owner's own address. Any other may be a load balancer's, which can move the flow to another broker.
    pub(crate) fn is_at(&self, leader: &Owner) -> bool {
        self.leads_to(leader)
            && (self.address == leader.address
                || leader.address.parse() == Ok(self.connection.remote_address()))
    }

    fn close(&self) {
        self.connection
            .close(VarInt::from_u32(0), b"closed by the client");
    }

    /// Whether the broker allows one more stream. This may open one and end it without a frame, which the broker ignores.
    fn allows_stream(&self) -> bool {
        let opening = pin!(self.connection.open_bi());
        opening.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Opens a stream to the broker and sends the first frame on it.
    pub(crate) async fn open(&self, first: &Frame) -> Result<(SendStream, RecvStream), ReadEnd> {
        let lost = |reason: String| ReadEnd::Lost(reason);
        let (mut send, recv) = self
            .connection
            .open_bi()
            .await
            .map_err(|error| lost(error.to_string()))?;
        let mut begun = FirstFrame {
            stream: &mut send,
            is_whole: false,
        };
        let written = begun.stream.write_chunk(encoded(first)).await;
        begun.is_whole = written.is_ok();
        drop(begun);
        // A stopped stream has its reason on the other half, which the caller reads.
        match written {
            Ok(()) | Err(felix_quic::WriteError::Stopped(_)) => Ok((send, recv)),
            Err(error) => Err(lost(error.to_string())),
        }
    }

    /// Asks for a stream's metadata.
    pub(crate) async fn metadata(&self, stream: StreamName) -> Result<Metadata, MetadataError> {
        match self
            .ask(Frame::MetadataRequest(MetadataRequest { stream }))
            .await?
        {
            Ok(Frame::Metadata(metadata)) => Ok(metadata),
            Ok(other) => Err(wrong_response(&other).into()),
            Err(ErrorFrame { code, message, .. }) => Err(MetadataError::Refused { code, message }),
        }
    }

    /// Sends a commit and waits until the broker has taken it.
    pub(crate) async fn commit(&self, commit: Commit) -> Result<(), SubscribeError> {
        match self.ask(Frame::Commit(commit)).await? {
            Ok(Frame::Committed) => Ok(()),
            Ok(other) => Err(wrong_response(&other).into()),
            Err(ErrorFrame { code, message, .. }) => Err(SubscribeError::Refused { code, message }),
        }
    }

    /// Sends a request on the control stream and waits for its answer.
    async fn ask(&self, frame: Frame) -> Result<Response, ConnectError> {
        let (request, answered) = Request::new(frame);
        let gone = || {
            let reason = self
                .connection
                .close_reason()
                .map_or_else(String::new, |error| error.to_string());
            ConnectError::Lost {
                address: self.connection.remote_address().to_string(),
                reason,
            }
        };
        self.requests.send(request).await.map_err(|_| gone())?;
        answered.await.map_err(|_| gone())
    }
}

fn wrong_response(frame: &Frame) -> ConnectError {
    let reason = format!("{:?} in answer to another request", frame.kind());
    ConnectError::Protocol { reason }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.control.abort();
        self.monitoring.abort();
    }
}

/// Resets a stream where the caller stops waiting for its first frame to be written. Quinn would end the stream in the middle of the
/// frame, for which the broker closes the whole connection.
struct FirstFrame<'a> {
    stream: &'a mut SendStream,
    is_whole: bool,
}

impl Drop for FirstFrame<'_> {
    fn drop(&mut self) {
        if !self.is_whole {
            // One that is over already needs no other end.
            self.stream.reset(VarInt::from_u32(0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn final_refusals_count_from_the_first_behind_any_other_failure() {
        let mut failures = Failures::default();
        let (start, minute) = (Instant::now(), Duration::from_secs(60));
        for begun in [start, start + 10 * minute] {
            assert_eq!(failures.refused(ErrorKind::Retry, false, begun), None);
            for later in [0, 1, 3] {
                let refused = failures.refused(ErrorKind::DoNotRetry, false, begun + later * minute);
                assert_eq!(refused, Some(later * minute));
            }
        }
    }

    #[test]
    fn refusals_of_an_expired_token_do_not_count() {
        let (mut failures, start) = (Failures::default(), Instant::now());
        let mut refused = |awaits_token, later| {
            failures.refused(
                ErrorKind::DoNotRetry,
                awaits_token,
                start + later * REFUSAL_TIMEOUT,
            )
        };
        assert_eq!(
            [0, 1, 9].map(|later| refused(true, later)),
            [Some(Duration::ZERO); 3]
        );
        assert_eq!(refused(false, 10), Some(REFUSAL_TIMEOUT));
    }
}

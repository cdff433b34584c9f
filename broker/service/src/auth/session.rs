//! The session of one client after its `Hello`: its newest token, and its open publishers and subscriptions.
//!
//! Both are kept in every authentication mode, so that open connections can be checked again when the mode changes. The policy is always
//! read under the session's lock, so the next review sees everything that was opened under an older policy.

mod growth;
mod holders;
mod login;
mod losses;
mod teams;
mod topics;

use std::{
    collections::{HashMap, VecDeque},
    net::SocketAddr,
    sync::{Arc, OnceLock, Weak},
    time::{Duration, Instant},
};

use felix_access::{Checked, Credential, Mode, TokenRefusal, Verifier, printable};
use felix_admin::{ClientInfo, Transport};
use felix_wire::{ErrorCode, Hello, ShardId, StreamName, SubscriptionName, VERSION};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::{
    audit::{Denial, Subject},
    identities::IdentityPermit,
    link::Link,
    own_machine::is_on_own_machine,
    policy::{Action, Policy},
    report::{self, Detail},
    sessions::Sessions,
};
use crate::{
    base::{memory::STREAM_BYTES, pool::Permit, request_error::RequestError},
    shards::streams::Stream,
};

/// Why a client is refused in the mode `none`.
const OTHER_MACHINE: &str = "this broker checks no tokens, so it serves only clients on its own machine; set its type of \
    authentication to token, with an issuer of tokens and access rules (felix access set FILE), or let everybody in with its setting allow_anonymous (in a FelixCluster: authentication.type None)";

/// For whom a connection acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Principal {
    /// For the client whose credential it shows.
    Client,
    /// For the front end of this broker or of a peer, which has authorized its own clients. It has every right, and no limit of open shards.
    FrontEnd,
}

/// A client that has sent `Hello`.
pub struct Session {
    sessions: Arc<Sessions>,
    connection: Link,
    principal: Principal,
    /// The address of a client that another broker forwards.
    forwarded_for: Option<SocketAddr>,
    /// The address that the handshake has validated. The connection may show another one later.
    first_address: SocketAddr,
    /// Finding this out takes a socket, so it is done only when the mode `none` asks.
    is_on_own_machine: OnceLock<bool>,
    agent: String,
    since: Instant,
    state: Mutex<State>,
}

struct State {
    token: Token,
    /// The last outcome for this token that was logged: the kind of refusal, or `Ok` for its acceptance.
    last_logged: Option<Result<(), &'static str>>,
    /// The version of the catalogue whose rules were last applied to `open` with this token.
    reviewed: Option<u64>,
    /// A connection counts for the first identity that it shows, so it cannot evade the limit by renewing its token.
    identity_permit: Option<IdentityPermit>,
    /// Boxed, because the table is half empty if the number of shards is a power of two.
    open: HashMap<u64, Box<Open>>,
    next_id: u64,
    /// See [`Session::delay_growth`].
    fixed_streams: VecDeque<Weak<Stream>>,
    reopening: growth::Reopening,
    lost_records: u64,
}

/// A client's token, or the result of checking its password.
struct Token {
    credential: Credential,
    checked: Checked,
    checked_by: Arc<Verifier>,
    _memory: Permit,
}

/// A publisher or a subscription on one shard.
struct Open {
    stream: StreamName,
    /// The name of its group or named subscription.
    group: Option<SubscriptionName>,
    action: Action,
    revoke: oneshot::Sender<RequestError>,
    /// Whether no rule allows it, which audit mode has logged and tolerates.
    is_tolerated: bool,
    detail: Option<Detail>,
    shard: ShardId,
    /// The number of shards that it knows, or 0 if no growth ends it.
    known_shards: u32,
}

/// The permission of a publisher or subscription to continue. Its session lists it until this is dropped.
pub struct Grant {
    pub(crate) session: Arc<Session>,
    pub(crate) stream: StreamName,
    id: u64,
    revoked: oneshot::Receiver<RequestError>,
}

impl Token {
    fn new(memory: Permit, credential: Credential, policy: &Policy) -> Self {
        Self {
            _memory: memory,
            checked: policy.verifier.check_credential(&credential),
            credential,
            checked_by: Arc::clone(&policy.verifier),
        }
    }
}

/// Reserves memory for a token and the groups that it names. A token below 4 KiB is covered by the base allowance of each connection.
fn reserve(sessions: &Sessions, bytes: usize) -> Result<Permit, RequestError> {
    let charged = 2 * bytes / STREAM_BYTES * STREAM_BYTES;
    sessions.memory.try_for_connection(charged).ok_or_else(|| {
        RequestError::new(
            ErrorCode::Overloaded,
            "the broker has no memory for so long a token; try again, or raise memory_budget",
        )
    })
}

/// No token would help such a client, so it is not told to bring one.
fn other_machine() -> RequestError {
    RequestError::new(ErrorCode::Forbidden, OTHER_MACHINE)
}

impl Session {
    /// Authenticates a new client.
    pub async fn begin(
        sessions: &Arc<Sessions>,
        connection: impl Into<Link>,
        hello: &Hello,
        forwarded_for: Option<SocketAddr>,
        principal: Principal,
    ) -> Result<Arc<Self>, RequestError> {
        let connection = connection.into();
        let address = forwarded_for.is_none().then(|| connection.remote_address().ip());
        let credential = login::credential_of(sessions, hello, address).await?;
        Self::new(
            sessions,
            connection,
            &hello.agent,
            credential,
            forwarded_for,
            principal,
        )
    }

    /// The same for a client without a `Hello`.
    pub fn begin_with(
        sessions: &Arc<Sessions>,
        connection: Link,
        agent: &str,
        credential: Credential,
    ) -> Result<Arc<Self>, RequestError> {
        Self::new(sessions, connection, agent, credential, None, Principal::Client)
    }

    fn new(
        sessions: &Arc<Sessions>,
        connection: Link,
        agent: &str,
        credential: Credential,
        forwarded_for: Option<SocketAddr>,
        principal: Principal,
    ) -> Result<Arc<Self>, RequestError> {
        let memory = reserve(sessions, credential.token().len())?;
        let session = Arc::new(Self {
            sessions: Arc::clone(sessions),
            first_address: connection.remote_address(),
            is_on_own_machine: OnceLock::new(),
            connection,
            principal,
            forwarded_for,
            agent: printable(agent),
            since: Instant::now(),
            state: Mutex::new(State {
                token: Token::new(memory, credential, &sessions.policies.current()),
                last_logged: None,
                reviewed: None,
                identity_permit: None,
                open: HashMap::new(),
                next_id: 0,
                fixed_streams: VecDeque::new(),
                reopening: growth::Reopening::default(),
                lost_records: 0,
            }),
        });
        let (mut state, policy) = session.lock_with_policy();
        // The front end tells the client, so its connection is not closed here.
        session.check_machine(&state, &policy)?;
        let limit = match policy.mode() {
            Mode::Token => policy.catalogue.limits().connections_per_identity,
            Mode::None | Mode::Audit => None,
        };
        session.count_identity(&mut state, &policy, limit)?;
        session.authenticate(&mut state, &policy)?;
        drop(state);
        sessions.add(session.connection.stable_id(), &session);
        Ok(session)
    }

    /// For whom it acts.
    pub const fn principal(&self) -> Principal {
        self.principal
    }

    /// The `Hello` that the client would send now, with its newest token. A forwarding broker sends it to the leader.
    pub fn hello(&self, features: u64) -> Hello {
        let (auth, token) = login::forwarded(&self.state.lock().token.credential);
        Hello {
            min_version: VERSION,
            max_version: VERSION,
            features,
            agent: self.agent.clone(),
            auth,
            token,
        }
    }

    /// Reserves memory for a renewal while it is read.
    pub fn reserve(&self, bytes: usize) -> Result<Permit, RequestError> {
        reserve(&self.sessions, bytes)
    }

    /// Takes a new token or password. A bad one never replaces a good one.
    pub fn renew(&self, credential: Credential) -> Result<(), RequestError> {
        // This may drop grants of this session, so it comes before the lock.
        let memory = self.reserve(credential.token().len())?;
        let (mut state, policy) = self.lock_with_policy();
        let token = Token::new(memory, credential, &policy);
        let was_good = state.token.checked.at(policy.now).is_ok();
        match token.checked.at(policy.now) {
            Err(refusal) if was_good || policy.mode() == Mode::Token => {
                self.record_refused(&token, &policy, &refusal);
                return Err(refusal.into());
            }
            Ok(_) if was_good && token.checked.owner() == state.token.checked.owner() => {
                self.sessions.audit.record_renewed()
            }
            Ok(_) | Err(_) => state.last_logged = None,
        }
        state.token = token;
        state.reviewed = None;
        self.reauthorize_all(&mut state, &policy)
    }

    /// Authorizes a request that gets a single response.
    pub fn check(&self, stream: &StreamName, action: Action) -> Result<(), RequestError> {
        let (mut state, policy) = self.lock_with_policy();
        self.authorize(&mut state, &policy, stream, action).map(drop)
    }

    /// Whether a request would be let through. Nothing is logged or counted, so this suits the filtering of lists.
    pub fn may(&self, stream: &StreamName, action: Action) -> bool {
        let (state, policy) = self.lock_with_policy();
        let who = state.token.checked.at(policy.now);
        policy.mode() != Mode::Token || who.is_ok_and(|who| policy.denial(who, stream, action).is_none())
    }

    /// Whose token the client has shown.
    pub fn owner(&self) -> Option<String> {
        self.state.lock().token.checked.owner()
    }

    /// The time until the token expires, and a second at least. `None` without a good token.
    pub fn token_lifetime(&self) -> Option<Duration> {
        let (state, policy) = self.lock_with_policy();
        state.token.checked.at(policy.now).ok()?;
        let left = state.token.checked.expiry()?.saturating_sub(policy.now);
        Some(Duration::from_secs(left.max(1)))
    }

    /// Refuses early what the final check would refuse. In audit mode only the final check counts a violation, so that it is counted
    /// once.
    pub fn precheck(&self, stream: &StreamName, action: Action) -> Result<(), RequestError> {
        let (mut state, policy) = self.lock_with_policy();
        match policy.mode() {
            Mode::Token => self.authorize(&mut state, &policy, stream, action).map(drop),
            Mode::None | Mode::Audit => Ok(()),
        }
    }

    /// Authorizes a publisher or a subscription.
    pub fn open(self: &Arc<Self>, stream: &StreamName, action: Action) -> Result<Grant, RequestError> {
        let (mut state, policy) = self.lock_with_policy();
        let is_tolerated = self.authorize(&mut state, &policy, stream, action)?;
        let (revoke, revoked) = oneshot::channel();
        let id = state.next_id;
        state.next_id += 1;
        state.open.insert(
            id,
            Box::new(Open {
                stream: stream.clone(),
                group: None,
                action,
                revoke,
                is_tolerated,
                detail: None,
                shard: ShardId(0),
                known_shards: 0,
            }),
        );
        Ok(Grant {
            session: Arc::clone(self),
            stream: stream.clone(),
            id,
            revoked,
        })
    }

    /// Applies the current policy to the connection and to all its publishers and subscriptions.
    pub(super) fn review(&self) {
        let (mut state, policy) = self.lock_with_policy();
        // A refusal has closed the connection already, so the error needs no further handling.
        self.reauthorize_all(&mut state, &policy).ok();
    }

    pub(super) fn report(&self) -> ClientInfo {
        let (state, policy) = self.lock_with_policy();
        let mut report = report::describe(self.identify(&state.token), self.since.elapsed());
        report.lost_records = Some(state.lost_records).filter(|records| *records > 0);
        let transport = if self.connection.is_over_tcp() {
            Transport::Tcp
        } else {
            Transport::Udp
        };
        // The connection of a forwarded client is that of the forwarding broker.
        report.transport = self.forwarded_for.is_none().then_some(transport);
        for open in state.open.values() {
            report::add_stream(&mut report, &open.stream, open.action, open.detail.as_ref());
        }
        if policy.mode() == Mode::Audit {
            report.would_be_refused = match state.token.checked.at(policy.now) {
                Ok(who) => state.open.values().find_map(|open| open.denial(&policy, who)),
                Err(refusal) => Some(refusal.to_string()),
            };
        }
        report
    }

    /// Counts the connection for its identity, once it has one. A forwarded client is counted by the broker that forwards it.
    fn count_identity(
        &self,
        state: &mut State,
        policy: &Policy,
        limit: Option<u32>,
    ) -> Result<(), RequestError> {
        if state.identity_permit.is_some() || self.forwarded_for.is_some() {
            return Ok(());
        }
        let Ok(who) = state.token.checked.at(policy.now).map(ToString::to_string) else {
            return Ok(());
        };
        state.identity_permit = self.sessions.by_identity.try_acquire(&who, limit);
        if let Some(limit) = limit
            && state.identity_permit.is_none()
        {
            let message = format!(
                "{} has reached the limit of {limit} connections at this broker; close some, or raise limits.connectionsPerIdentity",
                printable(&who)
            );
            return Err(RequestError::new(ErrorCode::TooManyConnections, message));
        }
        Ok(())
    }

    /// Checks the token, and logs the outcome if it has changed. In the mode `token`, a bad token closes the connection.
    fn authenticate(&self, state: &mut State, policy: &Policy) -> Result<(), RequestError> {
        if policy.mode() == Mode::None {
            let close = |_: &RequestError| {
                self.connection.close(other_machine());
            };
            return self.check_machine(state, policy).inspect_err(close);
        }
        // No limit applies here: an open connection is never refused, even if its token has only now become valid.
        self.count_identity(state, policy, None)?;
        let verdict = state.token.checked.at(policy.now);
        let outcome = Some(verdict.as_ref().map(|_| ()).map_err(TokenRefusal::kind));
        let is_new = std::mem::replace(&mut state.last_logged, outcome) != outcome;
        match verdict {
            Err(refusal) if policy.mode() == Mode::Token => {
                if is_new || self.connection.is_open() {
                    self.record_refused(&state.token, policy, &refusal);
                    self.connection.close(refusal.clone().into());
                }
                return Err(refusal.into());
            }
            Err(refusal) if is_new => self.record_refused(&state.token, policy, &refusal),
            Ok(_) if is_new => self.sessions.audit.record_accepted(self.subject(&state.token)),
            Ok(_) | Err(_) => {}
        }
        Ok(())
    }

    /// Whether the mode `none` admits this client.
    fn may_be_anonymous(&self) -> bool {
        // Only the broker that forwards a client knows whether that runs on its machine, and it has decided already.
        self.sessions.allows_anonymous
            || self.forwarded_for.is_some()
            || *self
                .is_on_own_machine
                .get_or_init(|| is_on_own_machine(self.first_address))
    }

    /// Refuses a client that the mode `none` does not admit.
    fn check_machine(&self, state: &State, policy: &Policy) -> Result<(), RequestError> {
        if policy.mode() != Mode::None || self.may_be_anonymous() {
            return Ok(());
        }
        if self.connection.is_open() {
            let subject = self.subject(&state.token);
            self.sessions.audit.record_other_machine(subject, OTHER_MACHINE);
        }
        Err(other_machine())
    }

    /// Refuses a request, or returns whether it is only tolerated: no rule allows it, but the mode does not enforce rules.
    fn authorize(
        &self,
        state: &mut State,
        policy: &Policy,
        stream: &StreamName,
        action: Action,
    ) -> Result<bool, RequestError> {
        self.authenticate(state, policy)?;
        // A client without a good token only gets here if the broker lets everybody in.
        let who = state.token.checked.at(policy.now).ok();
        let Some(reason) = who.and_then(|who| policy.denial(who, stream, action)) else {
            return Ok(false);
        };
        self.sessions.audit.record_forbidden(
            policy.mode(),
            self.subject(&state.token),
            Denial {
                stream,
                action,
                reason: &reason,
            },
        );
        match policy.mode() {
            Mode::Token => Err(RequestError::new(ErrorCode::Forbidden, reason)),
            Mode::None | Mode::Audit => Ok(true),
        }
    }

    fn reauthorize_all(&self, state: &mut State, policy: &Policy) -> Result<(), RequestError> {
        self.authenticate(state, policy)?;
        let Ok(who) = state.token.checked.at(policy.now) else {
            return Ok(());
        };
        let version = policy.catalogue.version();
        if state.reviewed.replace(version) == Some(version) {
            return Ok(());
        }
        let is_enforced = policy.mode() == Mode::Token;
        let mut lost = Vec::new();
        for (id, open) in &mut state.open {
            // A deleted stream ends its publishers and subscriptions itself, with a more accurate error.
            let exists = policy.catalogue.streams().contains_key(open.stream.as_str());
            let denial = if exists { open.denial(policy, who) } else { None };
            let was_logged = std::mem::replace(&mut open.is_tolerated, denial.is_some());
            if let Some(reason) = denial
                && (is_enforced || !was_logged)
            {
                self.sessions.audit.record_forbidden(
                    policy.mode(),
                    self.subject(&state.token),
                    Denial {
                        stream: &open.stream,
                        action: open.action,
                        reason: &reason,
                    },
                );
                lost.extend(is_enforced.then_some((*id, reason)));
            }
        }
        for (id, reason) in lost {
            if let Some(open) = state.open.remove(&id) {
                open.revoke
                    .send(RequestError::new(ErrorCode::Forbidden, reason))
                    .ok();
            }
        }
        Ok(())
    }

    fn record_refused(&self, token: &Token, policy: &Policy, refusal: &TokenRefusal) {
        self.sessions
            .audit
            .record_refused(policy.mode(), self.subject(token), refusal);
        if let TokenRefusal::UnknownKey { provider: Some(name) } = refusal {
            self.sessions.unknown_keys.report(name);
        }
    }

    fn subject(&self, token: &Token) -> Subject<'_> {
        let mut address = self
            .forwarded_for
            .unwrap_or_else(|| self.connection.remote_address());
        address.set_ip(address.ip().to_canonical());
        Subject {
            who: token.checked.owner(),
            address,
            agent: &self.agent,
        }
    }

    /// The state, with its token checked against the keys of the policy.
    fn lock_with_policy(&self) -> (MutexGuard<'_, State>, Policy) {
        let mut state = self.state.lock();
        let mut policy = self.sessions.policies.current();
        policy.is_exempt = self.principal == Principal::FrontEnd;
        if !Arc::ptr_eq(&state.token.checked_by, &policy.verifier) {
            state.token.checked = policy.verifier.check_credential(&state.token.credential);
            state.token.checked_by = Arc::clone(&policy.verifier);
            state.reviewed = None;
        }
        (state, policy)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.sessions.remove(self.connection.stable_id());
    }
}

impl Grant {
    /// Waits until the right is revoked. Polling this reads one atomic. It must not be called again after it has returned.
    pub async fn revoked(&mut self) -> RequestError {
        (&mut self.revoked)
            .await
            .unwrap_or_else(|_| RequestError::new(ErrorCode::Forbidden, "the right was taken away"))
    }

    /// Whether the right is not revoked, for a holder that does not wait for [`Self::revoked`].
    pub fn holds(&self) -> bool {
        self.revoked.is_empty()
    }

    /// Lets the list of clients show more than the stream.
    pub fn show(&self, detail: Detail) {
        if let Some(open) = self.session.state.lock().open.get_mut(&self.id) {
            open.detail = Some(detail);
        }
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        let state = &mut *self.session.state.lock();
        if let Some(open) = state.open.remove(&self.id) {
            self.session.keep_room_if_outdated(state, &open);
        }
        // Only streams that are open count towards the memory budget.
        state.open.shrink_to(4 * state.open.len());
    }
}

impl From<TokenRefusal> for RequestError {
    fn from(refusal: TokenRefusal) -> Self {
        let code = if refusal.is_temporary() {
            ErrorCode::TokenNotYetValid
        } else {
            ErrorCode::Unauthenticated
        };
        Self::new(code, refusal.to_string())
    }
}

//! [`Builder`]: the settings of a client, and their validation.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use felix_wire::{AuthMethod, MAX_TOKEN_BYTES, Unpack, shard_of_key};
use rustls::RootCertStore;
use rustls::pki_types::ServerName;
use tokio::runtime::Handle;

use crate::client::Client;
use crate::connect::{Authorities, DialTarget, Dialer, parse_addresses, system_roots, tls_config};
use crate::credit;
use crate::error::ConnectError;
use crate::host::{Host, SharedHost};
use crate::link::Links;
use crate::token::{RENEWAL_INTERVAL, Source, Tokens};
use crate::transport::Transport;

/// Default timeout for the first connection, including refusals and lost packets.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Default timeout for a record's acknowledgement. It is longer than any timeout of the broker.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum timeout: a year. It is longer than anybody waits, and cannot overflow an `Instant`.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Default interval between pings on an idle connection. They keep NAT mappings alive, the shortest of which expire after 30 s
/// (Linux, until packets have gone both ways for 2 s; then 120 s). Each costs the broker about 150 us on a busy machine, so a
/// thousand idle clients use about a hundredth of a core there.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// A shorter interval would only load the broker. A longer one would have no effect, because the broker pings after 20 s.
const KEEP_ALIVES: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(20);

/// The timeouts of a client's calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// See [`Builder::delivery_timeout`].
    pub(crate) delivery: Duration,
    /// See [`Builder::ready_timeout`].
    pub(crate) ready: Duration,
}

/// A builder for a [`Client`].
#[derive(Clone, Debug)]
pub struct Builder {
    address: String,
    ca_pem: Option<Bytes>,
    ca_file: Option<PathBuf>,
    system_cas: bool,
    server_name: Option<String>,
    token: Option<Source>,
    renewal_interval: Duration,
    connect_timeout: Duration,
    ready_timeout: Duration,
    is_in_background: bool,
    delivery_timeout: Duration,
    unread_bytes: u64,
    agent: String,
    preferred_lane: Option<u8>,
    transport: Transport,
    moves_eagerly: bool,
    keep_alive: Duration,
    unpack_any: Option<Unpack>,
    host: SharedHost,
}

impl Builder {
    pub(crate) fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            ca_pem: None,
            ca_file: None,
            system_cas: false,
            server_name: None,
            token: None,
            renewal_interval: RENEWAL_INTERVAL,
            connect_timeout: CONNECT_TIMEOUT,
            ready_timeout: Duration::ZERO,
            is_in_background: false,
            delivery_timeout: DELIVERY_TIMEOUT,
            unread_bytes: credit::DEFAULT_BUDGET,
            agent: concat!("felix-client/", env!("CARGO_PKG_VERSION")).to_owned(),
            preferred_lane: None,
            transport: Transport::default(),
            moves_eagerly: cfg!(debug_assertions) && std::env::var_os("FELIX_TEST_EAGER_MOVES").is_some(),
            keep_alive: KEEP_ALIVE,
            unpack_any: None,
            host: None,
        }
    }

    pub(crate) fn within(host: Arc<dyn Host>) -> Self {
        Self {
            host: Some(host),
            transport: Transport::Tcp,
            // The address only appears in messages.
            ..Self::new("own-broker:1")
        }
    }

    /// The certificate authorities that the broker's certificate must chain to, as PEM. This, [`ca_file`](Self::ca_file) or
    /// [`system_cas`](Self::system_cas) is required: without one no broker would be trusted.
    #[must_use]
    pub fn ca_pem(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.ca_pem = Some(Bytes::copy_from_slice(pem.as_ref()));
        self.ca_file = None;
        self
    }

    /// Like [`ca_pem`](Self::ca_pem), from a file that is read for each connection. So a long-running program picks up a new
    /// certificate authority when Kubernetes updates the file. The file may also appear after the program has started; see
    /// [`ready_timeout`](Self::ready_timeout).
    #[must_use]
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.ca_file = Some(path.into());
        self.ca_pem = None;
        self
    }

    /// Trusts the certificate authorities of the operating system, beside any of [`ca_pem`](Self::ca_pem) or
    /// [`ca_file`](Self::ca_file). They are read once, by [`connect`](Self::connect). The variables `SSL_CERT_FILE` and
    /// `SSL_CERT_DIR` replace them.
    #[must_use]
    pub fn system_cas(mut self) -> Self {
        self.system_cas = true;
        self
    }

    /// The name that the broker's certificate must have. The default is the host part of each address.
    #[must_use]
    pub fn server_name(mut self, name: &str) -> Self {
        self.server_name = Some(name.to_owned());
        self
    }

    /// Authenticates with the token in a file, such as the one that Kubernetes renews in a pod. The file is read for each
    /// connection and once a minute, and a new token is sent over the existing connection. While the file cannot be used, the
    /// client keeps using the last token.
    #[must_use]
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.token = Some(Source::File(path.into()));
        self
    }

    /// Like [`token_file`](Self::token_file), from a function. It is called for each connection attempt and once a minute, so it
    /// should cache a token until a few minutes before that expires. A call may take 10 s.
    #[must_use]
    pub fn token_from<F, E>(mut self, fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: Display,
    {
        self.token = Some(Source::Function(Arc::new(move || {
            let fetching = fetch();
            Box::pin(async { fetching.await.map_err(|error| format!("{error:#}")) })
        })));
        self
    }

    /// Authenticates as one of the broker's users with a password, in place of a token.
    #[must_use]
    pub fn password(mut self, user: &str, password: &str) -> Self {
        self.token = Some(Source::Password(format!("{user}:{password}").into()));
        self
    }

    /// Sets the renewal interval. This is for tests, which cannot wait a minute.
    #[doc(hidden)]
    #[must_use]
    pub fn renew_token_every(mut self, interval: Duration) -> Self {
        self.renewal_interval = interval;
        self
    }

    /// Makes subscriptions get each batch as the broker stores it, for backups. `unpack` has to know all codecs, also that of Kafka's
    /// producers.
    #[doc(hidden)]
    #[must_use]
    pub fn stored_batches(mut self, unpack: Unpack) -> Self {
        self.unpack_any = Some(unpack);
        self
    }

    /// Timeout for the first connection (15 s unless set). Reconnects are retried until they succeed.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// How long each call waits for things that do not exist yet (not at all unless set). [`connect`](Self::connect) waits for
    /// the file of the certificate authorities, the token, the broker's DNS name and the broker. Publishers, subscriptions and
    /// [`Client::metadata`] wait for the broker, the stream and the right to it. So a program may start before all of these, as
    /// when one manifest creates everything.
    ///
    /// Without it, [`connect`](Self::connect) waits for the broker until the [`connect_timeout`](Self::connect_timeout), and a
    /// stream that does not exist or is forbidden is an error at once.
    #[must_use]
    pub fn ready_timeout(mut self, timeout: Duration) -> Self {
        self.ready_timeout = timeout.min(TIMEOUT_MAX);
        self
    }

    /// Timeout for a record's acknowledgement (60 s unless set). After it, the record's outcome is unknown. It also limits how
    /// long opening a publisher or subscription may take, and how long an open subscription waits for a deleted stream or a lost
    /// right to come back. While a rate limit delays a publisher, the timeout begins again with each batch that gets through.
    #[must_use]
    pub fn delivery_timeout(mut self, timeout: Duration) -> Self {
        self.delivery_timeout = timeout.min(TIMEOUT_MAX);
        self
    }

    /// Maximum bytes that all subscriptions of this client together may have received and not read (64 MiB unless set). A
    /// subscription that is not read uses only its own share of that. Each may always have 64 KiB and one batch.
    #[must_use]
    pub fn unread_bytes(mut self, bytes: u64) -> Self {
        self.unread_bytes = bytes;
        self
    }

    /// The program's name and version, for the broker's logs. In Kubernetes, the client adds the name of its pod.
    #[must_use]
    pub fn agent(mut self, agent: &str) -> Self {
        self.agent = agent.to_owned();
        self
    }

    /// The shard of a stream that this client will mostly use. The broker then serves all clients of this shard on the same
    /// thread, which lowers latency and processor use at low rates. Leave it out for a busy shard with many clients, so that
    /// these spread over all threads.
    #[must_use]
    pub fn near_shard(mut self, stream: &str, shard: u32) -> Self {
        // Consecutive shards get consecutive numbers, so that the shards of one stream spread over the lanes.
        let stream = shard_of_key(stream.as_bytes(), 1 << u8::BITS).0;
        let [preferred_lane, ..] = stream.wrapping_add(shard).to_le_bytes();
        self.preferred_lane = Some(preferred_lane);
        self
    }

    /// Whether QUIC travels over UDP or TCP ([`Transport::Auto`] unless set). It applies to all connections of the client, also
    /// those to the leaders of shards.
    #[must_use]
    pub fn transport(mut self, transport: Transport) -> Self {
        self.transport = transport;
        self
    }

    /// Only for Felix's own tests, as is the variable `FELIX_TEST_EAGER_MOVES` in a debug build: almost any traffic counts as bulk,
    /// and a connection for bulk is left after a second, however busy it is.
    #[doc(hidden)]
    #[must_use]
    pub fn eager_moves(mut self) -> Self {
        self.moves_eagerly = true;
        self
    }

    /// The interval between pings on an idle connection (15 s unless set; 100 ms to 20 s). Behind a proxy that closes idle
    /// connections, set it to half of the proxy's timeout or less.
    #[must_use]
    pub fn keep_alive(mut self, interval: Duration) -> Self {
        self.keep_alive = interval;
        self
    }

    /// Connects. Refusals and timeouts are retried until the connect timeout; a wrong certificate is not.
    pub async fn connect(self) -> Result<Client, ConnectError> {
        let timeout = self.connect_timeout.max(self.ready_timeout);
        let client = self.build()?;
        client.first_connection(timeout).await?;
        Ok(client)
    }

    /// Returns the client at once, so that a service can start while the brokers are away. It keeps trying to connect, and warns
    /// while that fails. Its calls wait for the connection as they do after a lost one.
    ///
    /// It fails only for a wrong setting, or outside a tokio runtime. The files of the CA and the token may appear later.
    pub fn connect_in_background(mut self) -> Result<Client, ConnectError> {
        let runtime = Handle::try_current().map_err(|_| ConnectError::no_runtime("connect_in_background"))?;
        self.is_in_background = true;
        let client = self.build()?;
        runtime.spawn(client.connect_in_background());
        Ok(client)
    }

    fn build(self) -> Result<Client, ConnectError> {
        let timeouts = Timeouts {
            delivery: self.delivery_timeout,
            ready: self.ready_timeout,
        };
        let dialers = self.dialers()?;
        let awaits_files = self.awaits_files();
        let tokens = |source| Tokens::new(source, self.renewal_interval, awaits_files);
        let links = Links::new(dialers, self.token.map(tokens), self.unread_bytes);
        Ok(Client::new(links, timeouts))
    }

    /// Whether the files of the CA and the token need not exist yet.
    const fn awaits_files(&self) -> bool {
        self.is_in_background || !self.ready_timeout.is_zero()
    }

    /// One dialer for each address.
    fn dialers(&self) -> Result<Vec<Dialer>, ConnectError> {
        if !KEEP_ALIVES.contains(&self.keep_alive) {
            return Err(ConnectError::Setting {
                name: "keep_alive",
                reason: format!("must be from 100 ms to 20 s, not {:?}", self.keep_alive),
            });
        }
        let auth = match &self.token {
            None => AuthMethod::None,
            Some(Source::File(_) | Source::Function(_)) => AuthMethod::Token,
            Some(Source::Password(login)) if login.len() <= MAX_TOKEN_BYTES => AuthMethod::Password,
            Some(Source::Password(_)) => {
                return Err(ConnectError::Setting {
                    name: "password",
                    reason: "must have at most 256 characters".to_owned(),
                });
            }
        };
        let mut addresses = Vec::new();
        for (address, host) in parse_addresses(&self.address)? {
            let name = self.server_name.as_deref().unwrap_or(host).to_owned();
            let server_name =
                ServerName::try_from(name.clone()).map_err(|_| ConnectError::ServerName { name })?;
            addresses.push((address.to_owned(), server_name));
        }
        let target = self.target()?;
        let last_used_udp = Arc::default();
        let dialer = |(address, server_name)| Dialer {
            address,
            server_name,
            target: target.clone(),
            agent: with_pod(&self.agent),
            auth,
            preferred_lane: self.preferred_lane,
            transport: self.transport,
            purpose: felix_quic::Purpose::Ordinary,
            proven_mtu: None,
            moves_eagerly: self.moves_eagerly,
            keep_alive: self.keep_alive,
            unpack_any: self.unpack_any,
            last_used_udp: Arc::clone(&last_used_udp),
        };
        Ok(addresses.into_iter().map(dialer).collect())
    }

    fn target(&self) -> Result<DialTarget, ConnectError> {
        match &self.host {
            Some(host) => Ok(DialTarget::Host(Arc::clone(host))),
            None => self.authorities().map(DialTarget::Network),
        }
    }

    fn authorities(&self) -> Result<Authorities, ConnectError> {
        let roots = if self.system_cas {
            system_roots()?
        } else {
            RootCertStore::empty()
        };
        let authorities = match &self.ca_file {
            Some(path) => Authorities::File(path.clone(), Arc::new(roots)),
            None => Authorities::Given(tls_config(&self.ca_pem.clone().unwrap_or_default(), roots)?),
        };
        if !self.awaits_files() {
            authorities.tls()?;
        }
        Ok(authorities)
    }
}

/// A broker that checks no tokens has no other way to name the pod of a client, whose address may soon belong to another one.
fn with_pod(agent: &str) -> String {
    let pod = std::env::var_os("KUBERNETES_SERVICE_HOST").and_then(|_| std::env::var("HOSTNAME").ok());
    pod.map_or_else(|| agent.to_owned(), |pod| format!("{agent} (pod {pod})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keep_alive_out_of_its_range_is_refused() {
        for interval in [Duration::ZERO, Duration::from_secs(21), Duration::MAX] {
            let builder = Builder::new("demo:5000").keep_alive(interval);
            let refused = builder.dialers().map(drop).unwrap_err().to_string();
            assert!(
                refused.starts_with("keep_alive must be from 100 ms to 20 s"),
                "{refused}"
            );
        }
    }

    #[test]
    fn a_builder_without_a_usable_ca_is_refused() {
        let builder = Builder::new("demo:5000");
        assert!(matches!(builder.dialers(), Err(ConnectError::Ca { .. })));
        assert!(matches!(
            builder.clone().ca_pem("no pem").dialers(),
            Err(ConnectError::Ca { .. })
        ));
        assert!(matches!(
            Builder::new("demo").dialers(),
            Err(ConnectError::Address { .. })
        ));
        assert!(matches!(
            builder.clone().server_name("not a name").dialers(),
            Err(ConnectError::ServerName { .. })
        ));
        let missing = builder.ca_file("/nowhere/ca.crt");
        let refused = missing.dialers().map(drop).unwrap_err();
        assert!(refused.to_string().contains("/nowhere/ca.crt"), "{refused}");
        assert!(missing.ready_timeout(Duration::from_secs(1)).dialers().is_ok());
    }
}

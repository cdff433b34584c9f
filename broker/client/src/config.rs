//! What a user may set about a client, checked where it is set.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use felix_wire::shard_of_key;
use rustls::pki_types::ServerName;

use crate::client::Client;
use crate::connect::{Authorities, Dialer, tls_config};
use crate::credit;
use crate::error::ConnectError;
use crate::token::{RENEWAL_INTERVAL, Source, Tokens};

/// How long the first connection may take, refusals and lost packets included.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a record may wait for its acknowledgement: longer than any deadline of the broker's.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// More than anybody waits, and little enough to be added to a point in time: a year.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// How long the calls of a client wait.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// For answers.
    pub(crate) delivery: Duration,
    /// For what is not there yet.
    pub(crate) ready: Duration,
}

/// Prepares a [`Client`].
#[derive(Clone, Debug)]
pub struct Builder {
    address: String,
    ca_pem: Option<Bytes>,
    ca_file: Option<PathBuf>,
    server_name: Option<String>,
    token: Option<Source>,
    renewal_interval: Duration,
    connect_timeout: Duration,
    ready_timeout: Duration,
    delivery_timeout: Duration,
    unread_bytes: u64,
    agent: String,
    preferred_lane: Option<u8>,
}

impl Builder {
    pub(crate) fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            ca_pem: None,
            ca_file: None,
            server_name: None,
            token: None,
            renewal_interval: RENEWAL_INTERVAL,
            connect_timeout: CONNECT_TIMEOUT,
            ready_timeout: Duration::ZERO,
            delivery_timeout: DELIVERY_TIMEOUT,
            unread_bytes: credit::DEFAULT_BUDGET,
            agent: concat!("felix-client/", env!("CARGO_PKG_VERSION")).to_owned(),
            preferred_lane: None,
        }
    }

    /// The certificate authorities that the broker's certificate must chain to, as PEM. This or [`ca_file`](Self::ca_file) is
    /// required: without one no broker would be trusted.
    #[must_use]
    pub fn ca_pem(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.ca_pem = Some(Bytes::copy_from_slice(pem.as_ref()));
        self.ca_file = None;
        self
    }

    /// As [`ca_pem`](Self::ca_pem), from a file that is read for each connection. So a program that runs for years takes a new
    /// certificate authority when Kubernetes has brought it, and the file may come later than the program; see
    /// [`ready_timeout`](Self::ready_timeout).
    #[must_use]
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.ca_file = Some(path.into());
        self.ca_pem = None;
        self
    }

    /// The name that the broker's certificate must carry. Without it, the host part of the address.
    #[must_use]
    pub fn server_name(mut self, name: &str) -> Self {
        self.server_name = Some(name.to_owned());
        self
    }

    /// Proves who this client is with the token in a file, such as the one that Kubernetes keeps fresh in a pod. The file is read for
    /// each connection and each minute, and a new token goes over the living connection. While the file cannot be used, the client
    /// goes on with the last token.
    #[must_use]
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.token = Some(Source::File(path.into()));
        self
    }

    /// As [`token_file`](Self::token_file), from a function. It is called for each attempt to connect and each minute, so it should
    /// keep a token until some minutes before that expires. A call may take 10 s.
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

    /// For tests, which cannot wait a minute.
    #[doc(hidden)]
    #[must_use]
    pub fn renew_token_every(mut self, interval: Duration) -> Self {
        self.renewal_interval = interval;
        self
    }

    /// How long the first connection may take (15 s unless set). Later ones are tried until they stand.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// How long each call waits for what is not there yet (not at all unless set): [`connect`](Self::connect) for the file of the
    /// certificate authorities, for the token, for the broker's name and for the broker; publishers, subscriptions and
    /// [`Client::metadata`] for the broker, the stream and the right to it. So a program may start before them, as where one manifest
    /// creates all.
    ///
    /// Without it, [`connect`](Self::connect) waits for the broker for the [`connect_timeout`](Self::connect_timeout), and a stream
    /// that does not exist or is forbidden is an error at once.
    #[must_use]
    pub fn ready_timeout(mut self, timeout: Duration) -> Self {
        self.ready_timeout = timeout.min(TIMEOUT_MAX);
        self
    }

    /// How long a record may wait for its acknowledgement, a publisher or subscription until it is open, and an open subscription
    /// for a deleted stream or a lost right to come back (60 s unless set). After that a record's outcome is unknown.
    #[must_use]
    pub fn delivery_timeout(mut self, timeout: Duration) -> Self {
        self.delivery_timeout = timeout.min(TIMEOUT_MAX);
        self
    }

    /// How many bytes all subscriptions of this client together may have received and not read (64 MiB unless set). A subscription
    /// that is not read uses only its own part of that. Each may always have 64 KiB and one batch.
    #[must_use]
    pub fn unread_bytes(mut self, bytes: u64) -> Self {
        self.unread_bytes = bytes;
        self
    }

    /// Program and version, for the broker's logs.
    #[must_use]
    pub fn agent(mut self, agent: &str) -> Self {
        self.agent = agent.to_owned();
        self
    }

    /// The shard of a stream that this client will mostly use. The broker then serves all clients of this shard on the same thread, which
    /// lowers latency and work while there are few records. Leave it out for a busy shard with many clients, so that these spread over
    /// all threads.
    #[must_use]
    pub fn near_shard(mut self, stream: &str, shard: u32) -> Self {
        // Neighbours differ, so the shards of one stream spread.
        let stream = shard_of_key(stream.as_bytes(), 1 << u8::BITS).0;
        let [preferred_lane, ..] = stream.wrapping_add(shard).to_le_bytes();
        self.preferred_lane = Some(preferred_lane);
        self
    }

    /// Connects. Refusals and time-outs are tried again until the connect time-out; a wrong certificate is not.
    pub async fn connect(self) -> Result<Client, ConnectError> {
        let timeout = self.connect_timeout.max(self.ready_timeout);
        let timeouts = Timeouts {
            delivery: self.delivery_timeout,
            ready: self.ready_timeout,
        };
        let unread_bytes = self.unread_bytes;
        let client = Client::new(self.dialer()?, timeouts, unread_bytes);
        client.first_connection(timeout).await?;
        Ok(client)
    }

    fn dialer(self) -> Result<Dialer, ConnectError> {
        let Some(host) = host_of(&self.address) else {
            return Err(ConnectError::Address {
                address: self.address,
            });
        };
        let name = self.server_name.as_deref().unwrap_or(host);
        let server_name = ServerName::try_from(name.to_owned()).map_err(|_| ConnectError::ServerName {
            name: name.to_owned(),
        })?;
        let authorities = match self.ca_file {
            Some(path) => Authorities::File(path),
            None => Authorities::Given(tls_config(&self.ca_pem.unwrap_or_default())?),
        };
        // A file that nobody waits for has to be there.
        if self.ready_timeout.is_zero() {
            authorities.tls()?;
        }
        let tokens = |source| Tokens::new(source, self.renewal_interval, !self.ready_timeout.is_zero());
        Ok(Dialer {
            tokens: self.token.map(tokens).map(Arc::new),
            authorities,
            address: self.address,
            server_name,
            agent: self.agent,
            preferred_lane: self.preferred_lane,
        })
    }
}

/// The host of `host:port` or `[v6]:port`; `None` where the text is neither.
fn host_of(address: &str) -> Option<&str> {
    let (host, port) = address.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let host = match bracketed {
        Some(v6) => v6,
        None if host.contains(':') => return None,
        None => host,
    };
    (port != 0 && !host.is_empty()).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_host_and_port() {
        assert_eq!(host_of("demo.ns.svc:5000"), Some("demo.ns.svc"));
        assert_eq!(host_of("127.0.0.1:1"), Some("127.0.0.1"));
        assert_eq!(host_of("[::1]:5000"), Some("::1"));
        for bad in [
            "",
            "demo",
            "demo:",
            ":5000",
            "demo:0",
            "demo:70000",
            "::1:5000",
            "[]:1",
        ] {
            assert_eq!(host_of(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn a_builder_without_a_usable_ca_is_refused() {
        let builder = Builder::new("demo:5000");
        assert!(matches!(builder.clone().dialer(), Err(ConnectError::Ca { .. })));
        assert!(matches!(
            builder.clone().ca_pem("no pem").dialer(),
            Err(ConnectError::Ca { .. })
        ));
        assert!(matches!(
            Builder::new("demo").dialer(),
            Err(ConnectError::Address { .. })
        ));
        assert!(matches!(
            builder.clone().server_name("not a name").dialer(),
            Err(ConnectError::ServerName { .. })
        ));
        let missing = builder.ca_file("/nowhere/ca.crt");
        let refused = missing.clone().dialer().map(drop).unwrap_err();
        assert!(refused.to_string().contains("/nowhere/ca.crt"), "{refused}");
        assert!(missing.ready_timeout(Duration::from_secs(1)).dialer().is_ok());
    }
}

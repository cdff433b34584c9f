//! Carries one client's connection to a broker. It logs in between the client's requests, and replaces addresses in the responses.

use std::{convert::Infallible, fmt, future::pending, io, pin::pin, time::Duration};

use bytes::Bytes;
use felix_kafka_protocol::{
    ApiKey, DecodeError, ErrorCode, Reader, RequestHeader, encode_response,
    messages::sasl::SaslHandshakeResponse, proxy,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, WriteHalf},
    net::TcpStream,
    sync::{Mutex, mpsc, oneshot},
    time::{sleep, timeout},
};

use super::Proxy;
use crate::plugin::port_forward::{RENEWAL_INTERVAL, tunnel::LOOPBACK};

/// So much of a request or response is held in memory. The rest is passed on as it arrives.
const HEAD_BYTES: u32 = 32 << 10;
/// A response to FindCoordinator has an address for each of its groups, so all of it is held.
const COORDINATORS_BYTES: u32 = 16 << 20;
/// The largest request that a broker takes.
const MAX_REQUEST_BYTES: u32 = 100 << 20;
/// Maximum number of requests that wait for their responses. A broker works on at most 32.
const MAX_PENDING: usize = 64;
/// Timeout for the broker to end a connection that the client has left.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A TLS connection begins with these bytes.
const TLS_HANDSHAKE: [u8; 2] = [22, 3];
/// The fatal TLS alert handshake_failure. At this, clients report an error, and do not try for ever.
const TLS_REFUSAL: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];
/// The errors with which kubectl or the broker ends a new connection. Others have their cause on this machine.
const CLOSED_BY_PEER: [io::ErrorKind; 6] = [
    io::ErrorKind::BrokenPipe,
    io::ErrorKind::ConnectionAborted,
    io::ErrorKind::ConnectionRefused,
    io::ErrorKind::ConnectionReset,
    io::ErrorKind::NotConnected,
    io::ErrorKind::UnexpectedEof,
];

pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Socket for T {}

/// Why a connection has ended.
pub(super) enum Ended {
    /// Either side has closed it, which needs no note.
    Closed,
    /// The broker has closed it before its first response.
    Unreachable,
    /// The broker has not answered the handshake or the login in time.
    Silent,
    /// This machine has failed to open it, for example for lack of file descriptors.
    Local(io::Error),
    /// It cannot work, for this reason.
    Refused(String),
    /// The client has tried this protocol itself, and gets this response.
    Unwanted(&'static str, Vec<u8>),
}

impl fmt::Display for Ended {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => out.write_str("the connection has ended"),
            Self::Unreachable => out.write_str(
                "the broker has closed a connection without a response; unless it is restarting, its log says why",
            ),
            Self::Silent => out.write_str("the broker does not respond"),
            Self::Local(error) => write!(out, "this machine cannot open a connection to the broker: {error}"),
            Self::Refused(message) => out.write_str(message),
            Self::Unwanted(protocol, _) => write!(
                out,
                "a client has tried {protocol}, which this port adds itself; set its security.protocol to PLAINTEXT"
            ),
        }
    }
}

impl From<io::Error> for Ended {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

impl From<DecodeError> for Ended {
    fn from(error: DecodeError) -> Self {
        Self::Refused(format!("a message is not Kafka's protocol: {error}"))
    }
}

/// What the next response is for. Responses come in the order of their requests.
enum Pending {
    /// A request of the client, with its API if that is known in this version.
    Client(Option<ApiKey>, i16),
    Handshake,
    /// The sender gets the session's lifetime in milliseconds.
    Login(oneshot::Sender<i64>),
}

/// The way to the broker, for the client's requests and for logins.
struct Upstream<'a> {
    proxy: &'a Proxy<'a>,
    /// It is locked for a whole request.
    broker: Mutex<WriteHalf<Box<dyn Socket>>>,
    pending: mpsc::Sender<Pending>,
}

/// Carries a connection through the tunnel at this port, until it ends.
pub(super) async fn carry(proxy: &Proxy<'_>, client: Box<dyn Socket + '_>, tunnel_port: u16) -> Ended {
    let broker = match connect(proxy, tunnel_port).await {
        Ok(broker) => broker,
        Err(ended) => return ended,
    };
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_broker, to_broker) = tokio::io::split(broker);
    let (pending, expected) = mpsc::channel(MAX_PENDING);
    let upstream = Upstream {
        proxy,
        broker: Mutex::new(to_broker),
        pending,
    };
    let ended = {
        let mut responses = pin!(pass_responses(proxy, &mut from_broker, &mut to_client, expected));
        tokio::select! {
            biased;
            Err(ended) = &mut responses => ended,
            Err(ended) = upstream.run(&mut from_client) => {
                // A client that has only closed its own direction still gets its responses.
                let closing = async {
                    upstream.close().await;
                    responses.await.ok();
                };
                timeout(CLOSE_TIMEOUT, closing).await.ok();
                ended
            }
        }
    };
    // The connection is not reset, because the broker may have batches with acks=0 to read, and kubectl would end all its connections.
    let closing = async {
        if let Ended::Unwanted(_, response) = &ended {
            to_client.write_all(response).await.ok();
        }
        upstream.close().await;
        tokio::io::copy(&mut from_broker, &mut tokio::io::sink())
            .await
            .ok();
    };
    timeout(CLOSE_TIMEOUT, closing).await.ok();
    ended
}

async fn connect(proxy: &Proxy<'_>, tunnel_port: u16) -> Result<Box<dyn Socket>, Ended> {
    proxy.login.renew(RENEWAL_INTERVAL).await;
    let connecting = async {
        let stream = TcpStream::connect((LOOPBACK, tunnel_port)).await?;
        stream.set_nodelay(true).ok();
        proxy.login.secure(stream).await
    };
    match timeout(proxy.timeout, connecting).await {
        Ok(Ok(broker)) => Ok(broker),
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => Err(Ended::Refused(format!(
            "the TLS handshake with the broker has failed: {error}"
        ))),
        Ok(Err(error)) if CLOSED_BY_PEER.contains(&error.kind()) => Err(Ended::Unreachable),
        Ok(Err(error)) => Err(Ended::Local(error)),
        Err(_) => Err(Ended::Silent),
    }
}

impl Upstream<'_> {
    async fn run(&self, client: &mut (impl AsyncRead + Unpin)) -> Result<Infallible, Ended> {
        let logged_in = timeout(self.proxy.timeout, self.log_in()).await;
        let lifetime = logged_in.map_err(|_| Ended::Silent)??;
        tokio::select! {
            ended = self.pass_requests(client) => ended,
            ended = self.stay_logged_in(lifetime) => ended,
        }
    }

    /// Returns the session's lifetime, unless it does not expire.
    async fn log_in(&self) -> Result<Option<Duration>, Ended> {
        let token = self.proxy.login.token();
        let token = token.map_err(|error| Ended::Refused(format!("the token cannot be read: {error}")))?;
        let Some(token) = token else {
            return Ok(None);
        };
        let (sender, lifetime) = oneshot::channel();
        let mut broker = self.broker.lock().await;
        self.expect(Pending::Handshake).await?;
        self.expect(Pending::Login(sender)).await?;
        broker.write_all(&proxy::login_requests(&token)).await?;
        broker.flush().await?;
        drop(broker);
        let millis = lifetime.await.map_err(|_| Ended::Closed)?;
        Ok((millis > 0).then(|| Duration::from_millis(millis.unsigned_abs())))
    }

    /// Logs in again after half of each lifetime, because the login may wait for minutes behind a JoinGroup.
    async fn stay_logged_in(&self, mut lifetime: Option<Duration>) -> Result<Infallible, Ended> {
        while let Some(left) = lifetime {
            sleep(left / 2).await;
            self.proxy.login.renew(RENEWAL_INTERVAL.min(left / 4)).await;
            lifetime = self.log_in().await?;
        }
        pending().await
    }

    async fn pass_requests(&self, client: &mut (impl AsyncRead + Unpin)) -> Result<Infallible, Ended> {
        loop {
            let length = client.read_u32().await?;
            if length.to_be_bytes().starts_with(&TLS_HANDSHAKE) {
                return Err(Ended::Unwanted("TLS", TLS_REFUSAL.to_vec()));
            }
            if length > MAX_REQUEST_BYTES {
                let message =
                    "a client does not speak Kafka's protocol, or sends a request of more than 100 MiB";
                return Err(Ended::Refused(message.to_owned()));
            }
            let (head, rest) = read_head(client, length, HEAD_BYTES).await?;
            let pending = inspect(head.clone())?;
            let mut broker = self.broker.lock().await;
            if let Some(pending) = pending {
                self.expect(pending).await?;
            }
            pass_on(&head, rest, client, &mut *broker).await?;
        }
    }

    async fn close(&self) {
        self.broker.lock().await.shutdown().await.ok();
    }

    async fn expect(&self, pending: Pending) -> Result<(), Ended> {
        self.pending.send(pending).await.map_err(|_| Ended::Closed)
    }
}

/// Checks the head of a client's request, and returns the response that it gets.
fn inspect(head: Bytes) -> Result<Option<Pending>, Ended> {
    let mut request = Reader::new(head);
    let header = RequestHeader::decode(&mut request)?;
    let RequestHeader { api_key, version, .. } = header;
    let api = header.api();
    if api == Some(ApiKey::SaslHandshake) {
        // Kafka responds like this on a port without SASL.
        let error = ErrorCode::IllegalSaslState;
        let response = encode_response(
            api_key,
            header.correlation_id,
            version,
            &SaslHandshakeResponse { error },
        );
        return Err(Ended::Unwanted("SASL", response.concat()));
    }
    // The response to an unknown request may have addresses. Clients begin with their newest version of ApiVersions.
    if api.is_none() && api_key != ApiKey::ApiVersions.code() {
        return Err(Ended::Refused(format!(
            "a client has sent version {version} of the API with key {api_key}, which this plugin does not know; if the brokers are newer, upgrade it"
        )));
    }
    Ok(proxy::gets_response(&header, &mut request)?.then_some(Pending::Client(api, version)))
}

async fn pass_responses(
    proxy: &Proxy<'_>,
    broker: &mut (impl AsyncRead + Unpin),
    client: &mut (impl AsyncWrite + Unpin),
    mut expected: mpsc::Receiver<Pending>,
) -> Result<Infallible, Ended> {
    let local = |host: &str| {
        let port = proxy.ports.of(proxy.cluster, host).map_err(Ended::Refused)?;
        Ok::<_, Ended>((LOOPBACK.to_owned(), port))
    };
    let mut length = broker.read_u32().await.map_err(|_| Ended::Unreachable)?;
    loop {
        let pending = expected.try_recv().map_err(|_| Ended::Closed)?;
        let limit = if matches!(pending, Pending::Client(Some(ApiKey::FindCoordinator), _)) {
            COORDINATORS_BYTES
        } else {
            HEAD_BYTES
        };
        let (head, rest) = read_head(broker, length, limit).await?;
        match pending {
            Pending::Client(None, _) => pass_on(&head, rest, broker, client).await?,
            Pending::Client(Some(ApiKey::ApiVersions), version) => {
                let head = proxy::limit_versions(version, head)?;
                pass_on(&head, rest, broker, client).await?;
            }
            Pending::Client(Some(api), version) => {
                let head = proxy::replace_addresses(api, version, head, local)?;
                pass_on(&head, rest, broker, client).await?;
            }
            Pending::Handshake => {}
            Pending::Login(sender) => {
                let lifetime = proxy::login_outcome(head)?;
                let lifetime =
                    lifetime.map_err(|why| Ended::Refused(format!("the broker refuses the token: {why}")))?;
                sender.send(lifetime).ok();
            }
        }
        length = broker.read_u32().await?;
    }
}

/// Returns the head of a message of this length, and the number of bytes after it.
async fn read_head(from: &mut (impl AsyncRead + Unpin), length: u32, limit: u32) -> io::Result<(Bytes, u32)> {
    let bytes = length.min(limit);
    let mut head = vec![0; bytes as usize];
    from.read_exact(&mut head).await?;
    Ok((head.into(), length - bytes))
}

/// Writes a message with this head, and with the next `rest` bytes of `from`.
async fn pass_on(
    head: &[u8],
    rest: u32,
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let length = u32::try_from(head.len() + rest as usize).map_err(io::Error::other)?;
    to.write_all(&[&length.to_be_bytes(), head].concat()).await?;
    if tokio::io::copy(&mut from.take(rest.into()), to).await? < u64::from(rest) {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    to.flush().await
}

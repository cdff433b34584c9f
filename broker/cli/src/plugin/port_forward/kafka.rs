//! `kubectl felix port-forward --kafka`: plain ports on loopback for Kafka's clients.
//!
//! The bootstrap port leads to the cluster's Service. Each broker has a port of its own. One that is added later gets it when a response
//! first names it.

mod connection;
mod login;
mod ports;

use std::{cell::RefCell, convert::Infallible, time::Duration};

use felix_kafka_protocol::proxy;
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use rustix::process::{Resource, getrlimit, setrlimit};
use socket2::SockRef;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    Variables,
    credentials::Credentials,
    render,
    tunnel::{LOOPBACK, Target, Tunnel},
};
use crate::{
    command::Options,
    connection::RESPONSE_TIMEOUT,
    exit::Failure,
    output,
    plugin::{cluster::Cluster, kubectl::Kubectl},
};
use connection::{Ended, carry};
use login::Login;
use ports::Ports;

/// Maximum number of connections. Each takes less than 256 KiB.
const MAX_CONNECTIONS: u64 = 512;
/// The file descriptors for all but connections: the ports, and the pipes of a kubectl for each broker and for renewals.
const OTHER_FILES: u64 = 128;
/// The pause after kubectl or `accept` has failed. Kafka's clients retry much faster.
const PAUSE: Duration = Duration::from_secs(1);
/// The same note is not repeated within this time.
const NOTE_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of different notes within that time.
const MAX_NOTES: usize = 64;

/// What all ports and their connections share.
struct Proxy<'a> {
    kubectl: &'a Kubectl,
    cluster: &'a Cluster,
    login: Login<'a>,
    ports: Ports,
    timeout: Duration,
    max_connections: u64,
    connections: Semaphore,
    notes: RefCell<Vec<(Instant, String)>>,
}

/// Port 0 asks for a free one.
pub(super) async fn forward(
    kubectl: &Kubectl,
    cluster: &Cluster,
    credentials: &Credentials<'_>,
    port: u16,
    options: Options,
) -> Result<Infallible, Failure> {
    let max_connections = make_room_for_connections();
    let (listener, port) = ports::listen(port).map_err(|error| {
        Failure::permanent(format!(
            "port {port} cannot be used: {error}; choose another with --port"
        ))
    })?;
    let (ports, mut new_ports) = Ports::new(cluster, port);
    let proxy = Proxy {
        kubectl,
        cluster,
        login: Login::new(cluster, credentials),
        ports,
        timeout: options.timeout.unwrap_or(RESPONSE_TIMEOUT),
        max_connections,
        connections: Semaphore::new(max_connections as usize),
        notes: RefCell::default(),
    };
    let tunnel = proxy.check().await?;
    let address = format!("{LOOPBACK}:{port}");
    output::note(&format!(
        "forwarding Kafka's clients from {address} to the FelixCluster {}/{} until Ctrl-C; they need no TLS and no token",
        cluster.namespace, cluster.name
    ));
    output::note(&match proxy.login.account() {
        Some(account) => {
            format!(
                "warning: every user of this machine can use this port, with the rights of the ServiceAccount {account}"
            )
        }
        None => "warning: every user of this machine can use this port, and so every stream".to_owned(),
    });
    let variables = Variables::from([("KAFKA_BOOTSTRAP_SERVERS", address)]);
    output::write(render(&variables, options.json)).await?;

    let mut served = FuturesUnordered::new();
    served.push(proxy.serve(listener, Target::KafkaService, Some(tunnel)));
    loop {
        tokio::select! {
            Some((listener, pod)) = new_ports.recv() => served.push(proxy.serve(listener, Target::KafkaPod(pod), None)),
            Some(never) = served.next() => match never {},
        }
    }
}

/// Raises the soft limit of open files, which is 256 on macOS. Returns the number of connections that fit, with two sockets each.
fn make_room_for_connections() -> u64 {
    let needed = OTHER_FILES + 2 * MAX_CONNECTIONS;
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < needed) {
        limit.current = Some(needed.min(limit.maximum.unwrap_or(needed)));
        setrlimit(Resource::Nofile, limit).ok();
    }
    let files = getrlimit(Resource::Nofile).current.unwrap_or(needed);
    (files.saturating_sub(OTHER_FILES) / 2).clamp(1, MAX_CONNECTIONS)
}

/// Refuses a cluster that has no port for Kafka's clients.
pub(super) fn check_spec(cluster: &Cluster) -> Result<(), Failure> {
    if cluster.kafka.is_some() {
        return Ok(());
    }
    let Cluster { name, namespace, .. } = cluster;
    Err(Failure::permanent(format!(
        r#"the FelixCluster {namespace}/{name} has no spec.kafka; this adds it, and restarts the brokers: kubectl patch felixcluster {name} --namespace {namespace} --type merge --patch '{{"spec": {{"kafka": {{}}}}}}'"#
    )))
}

impl Proxy<'_> {
    /// Connects as a client would, so that nothing is printed that does not work. Returns the tunnel for the bootstrap port.
    async fn check(&self) -> Result<Tunnel, Failure> {
        let mut tunnel = self.open(Target::KafkaService).await?;
        let (mut client, socket) = duplex(1 << 10);
        let asked = async {
            client.write_all(&proxy::api_versions_request()).await?;
            client.read_u32().await
        };
        let carried = carry(self, Box::new(socket), tunnel.port());
        let ended = tokio::select! {
            Ok(_) = asked => return Ok(tunnel),
            failure = tunnel.ended() => return Err(failure),
            ended = carried => ended,
            () = sleep(self.timeout) => Ended::Silent,
        };
        if let Ended::Refused(message) = ended {
            return Err(Failure::permanent(message));
        }
        // kubectl knows the reason better, but says it only after it has closed the connection.
        let complaint = timeout(PAUSE, tunnel.ended()).await;
        Err(complaint.unwrap_or_else(|_| Failure::retry(ended.to_string())))
    }

    async fn open(&self, target: Target) -> Result<Tunnel, Failure> {
        Tunnel::open(self.kubectl, self.cluster, target, 0, self.timeout).await
    }

    /// Serves one local port. kubectl is started when a client needs it, so a broker that was removed costs nothing.
    async fn serve(&self, listener: TcpListener, target: Target, mut tunnel: Option<Tunnel>) -> Infallible {
        let resource = target.resource(self.cluster);
        let note = |message: &str| self.note(format!("{resource}: {message}"));
        let mut connections = FuturesUnordered::new();
        let mut next_start = Instant::now();
        let mut next_accept = Instant::now();
        loop {
            // Open connections go on during the pause after a failure.
            let accept = sleep_until(next_accept).then(|()| listener.accept());
            tokio::select! {
                accepted = accept => {
                    let client = match accepted {
                        Ok((client, _)) => client,
                        Err(error) => {
                            note(&format!("a client was not accepted: {error}"));
                            next_accept = Instant::now() + PAUSE;
                            continue;
                        }
                    };
                    let Ok(permit) = self.connections.try_acquire() else {
                        self.note(self.why_full());
                        reset(&client);
                        continue;
                    };
                    if tunnel.is_none() && Instant::now() >= next_start {
                        tunnel = self.open(target).await.inspect_err(|failure| note(&failure.message)).ok();
                        next_start = Instant::now() + PAUSE;
                    }
                    match &tunnel {
                        Some(tunnel) => connections.push(self.serve_client(client, tunnel.port(), permit)),
                        None => reset(&client),
                    }
                }
                failure = ended(tunnel.as_mut()) => {
                    tunnel = None;
                    connections.clear();
                    // Ctrl-C ends kubectl too. It arrives within this pause, and then needs no message.
                    sleep(super::FIRST_PAUSE).await;
                    note(&format!("{}; clients connect again", failure.message));
                }
                Some(ended) = connections.next() => {
                    if !matches!(ended, Ended::Closed) {
                        note(&ended.to_string());
                    }
                    // kubectl stays with the pod that it chose first, even if that no longer serves or its node has died.
                    if matches!(ended, Ended::Silent) || (matches!(ended, Ended::Unreachable) && connections.is_empty()) {
                        tunnel = None;
                        connections.clear();
                    }
                }
            }
        }
    }

    fn why_full(&self) -> String {
        let advice = if self.max_connections < MAX_CONNECTIONS {
            "raise the hard limit of open files (ulimit -Hn)"
        } else {
            "close some, or start a second port-forward"
        };
        format!(
            "a client is refused, because {} connections are open; {advice}",
            self.max_connections
        )
    }

    async fn serve_client(
        &self,
        mut client: TcpStream,
        tunnel_port: u16,
        _permit: SemaphorePermit<'_>,
    ) -> Ended {
        client.set_nodelay(true).ok();
        // This also holds if the connection is dropped with its tunnel.
        reset(&client);
        let ended = carry(self, Box::new(&mut client), tunnel_port).await;
        if !matches!(ended, Ended::Silent | Ended::Unreachable | Ended::Local(_)) {
            SockRef::from(&client).set_linger(None).ok();
        }
        ended
    }

    /// Tells the user what Kafka's protocol cannot tell a client.
    fn note(&self, message: String) {
        let mut notes = self.notes.borrow_mut();
        notes.retain(|(time, _)| time.elapsed() < NOTE_INTERVAL);
        if notes.len() < MAX_NOTES && notes.iter().all(|(_, told)| *told != message) {
            output::note(&message);
            notes.push((Instant::now(), message));
        }
    }
}

async fn ended(tunnel: Option<&mut Tunnel>) -> Failure {
    match tunnel {
        Some(tunnel) => tunnel.ended().await,
        None => std::future::pending().await,
    }
}

/// Makes the socket end with a reset. franz-go takes an orderly end before the first response for a wrong setting, and gives up.
fn reset(client: &TcpStream) {
    client.set_zero_linger().ok();
}

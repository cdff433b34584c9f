//! Putting a broker together, and taking it apart again in the right order.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use felix_catalogue::{FileStore, Store, with_reserve};
use felix_wire::ErrorCode;
use tokio::{runtime::Handle, task::JoinHandle, time};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::{
    admin::{
        api::{self, AdminToken, TokenError},
        probes,
        serve::HttpPort,
    },
    app::{
        broker::{Broker, MAX_PUBLISHERS, MAX_SUBSCRIPTIONS, Phase, Stopping},
        client_port::QuicPort,
        maintenance,
    },
    auth::{providers, sessions::Gate, unauthenticated::Lobby},
    base::{
        clock::Clock,
        data_dir::{DataDir, DataDirError, QuicKeys, damage, restores::Restores},
        fatal::essential,
        limiter::Gauge,
        limits::Limits,
        memory::{Budget, InFlight},
        metrics::Metrics,
        settings::Settings,
        tls::{self, CA_FILE, Certificate, CertificateFiles, TlsError},
    },
    clients::{connections::Connections, refusal::close_code},
    cluster::{
        self, Cluster,
        disk::{Disk, Kept},
    },
    net::{
        lanes,
        mtu::{DatagramSizes, Interfaces},
        reset_table::{self, ResetSender, ResetTableFile},
        transport::{self, ConfigError, ServerConfigs},
        udp::{self, BindError, BufferHandle},
    },
    peers::port::{PeerPort, PeerTls},
    shards::{
        catalogue::{CatalogueError, CatalogueService},
        disk_reads::DiskReads,
        memory_account::MemoryAccount,
        rate_limiter::RateLimiter,
        replicas::{CatchUpReads, LocalReplicas, ReplicaContext},
        storage::Storage,
        streams::LiveStreams,
    },
    subscriptions::committed_offsets,
};

/// Protocol of the admin API within TLS.
const HTTP_1_1: &[u8] = b"http/1.1";

/// For so long a broker that stops prepares its logs for a quick start.
const LOGS_STOP_TIME: Duration = Duration::from_secs(3);

/// Why a broker did not start. Each message names the setting or the file.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The catalogue cannot be read.
    #[error(transparent)]
    Store(#[from] felix_catalogue::OpenError),
    /// The catalogue cannot be written.
    #[error(transparent)]
    Catalogue(#[from] CatalogueError),
    /// The certificate cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// TLS cannot be configured.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The admin token cannot be used.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// A port cannot be used.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// A file or a setting of a broker with peers cannot be used.
    #[error("{0}")]
    Cluster(String),
    /// The system refuses something else.
    #[error("starting the endpoint: {0}")]
    Io(#[from] io::Error),
}

/// A running broker.
pub struct Server {
    broker: Arc<Broker>,
    port: QuicPort,
    addresses: Addresses,
    ca_file: Option<PathBuf>,
    drain_timeout: Duration,
    stop_serving: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
    /// The task that takes part in the cluster, and what ends it.
    member: Option<(JoinHandle<()>, CancellationToken)>,
    /// Keeps the directory locked until the very end.
    data_dir: DataDir,
}

/// Where a broker listens, with the ports that the system gave.
#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    /// Clients, QUIC.
    pub quic: SocketAddr,
    /// Probes and metrics, plain HTTP.
    pub metrics: SocketAddr,
    /// The admin API, HTTPS.
    pub admin: SocketAddr,
}

/// What is read from files, and found out about the machine, before anything listens.
struct Prepared {
    data_dir: DataDir,
    restores: Restores,
    keys: QuicKeys,
    certificate: Arc<Certificate>,
    ca_file: Option<PathBuf>,
    token: Arc<AdminToken>,
    sizes: DatagramSizes,
}

/// Where the catalogue was found.
enum Found {
    Alone(FileStore),
    WithPeers(Box<Kept>, Arc<PeerTls>),
}

/// The parts of a broker that depend on whether it has peers.
struct Basis {
    budget: Budget,
    metrics: Metrics,
    store: Arc<dyn Store>,
    cluster: Option<Arc<Cluster>>,
}

impl Server {
    /// Starts a broker. Clients are served on `lanes`, one runtime for each lane, or on the current runtime where there is
    /// none; HTTP and files on `background`. Where the system does not steer datagrams to lanes, only the first has anything
    /// to do.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running.
    pub async fn start(
        settings: Settings,
        lanes: &[Handle],
        background: &Handle,
    ) -> Result<Self, StartError> {
        let for_files = settings.clone();
        let (prepared, found) = background
            .spawn_blocking(move || prepare(&for_files))
            .await
            .map_err(io::Error::other)??;
        let here = [Handle::current()];
        let lanes = if lanes.is_empty() { &here } else { lanes };
        let sockets = udp::bind(settings.quic_bind, lanes::bounded(lanes.len()))?;
        let metrics_port = HttpPort::bind("metrics_bind", settings.metrics_bind).await?;
        let admin_port = HttpPort::bind("admin_bind", settings.admin_bind).await?;
        let handle = BufferHandle::new(&sockets, settings.udp_recv_buffer.0, settings.udp_send_buffer.0)?;
        let buffers = handle.ask()?;
        let configs = ServerConfigs::new(
            Arc::clone(&prepared.certificate),
            &prepared.keys,
            prepared.sizes,
            settings.ack_eliciting_threshold,
        )?;
        let admin_tls =
            tls::server_config(Arc::clone(&prepared.certificate), HTTP_1_1).map_err(ConfigError::from)?;
        let reset_sender = reset_sender(&sockets, &prepared.keys)?;
        let port = QuicPort::open(sockets, lanes, configs, &prepared.keys)?;
        let addresses = Addresses {
            quic: port.address(),
            metrics: metrics_port.address(),
            admin: admin_port.address(),
        };
        let basis = Basis::new(&settings, &prepared, found, addresses.quic.port())?;
        let lanes = &lanes[..port.lanes()];
        let broker = Arc::new(assemble(&settings, &prepared, basis, buffers, lanes, background).await?);
        let stop_serving = CancellationToken::new();
        let acceptor = Some(TlsAcceptor::from(Arc::new(admin_tls)));
        let admin = api::router(Arc::clone(&broker), Arc::clone(&prepared.token));
        let plain = probes::router(Arc::clone(&broker));
        let mut tasks = port.listen(&broker);
        let table_file = ResetTableFile::new(prepared.data_dir.reset_book_file(), &prepared.keys.reset);
        let table = Arc::clone(&broker.reset_table);
        tasks.extend([
            background.spawn(essential(
                "stateless-reset table",
                reset_table::keep(table, table_file, reset_sender, stop_serving.clone()),
            )),
            background.spawn(essential(
                "metrics port",
                metrics_port.serve(None, plain, stop_serving.clone()),
            )),
            background.spawn(essential(
                "admin port",
                admin_port.serve(acceptor, admin, stop_serving.clone()),
            )),
            background.spawn(essential(
                "UDP buffers",
                maintenance::buffers(Arc::clone(&broker), handle, stop_serving.clone()),
            )),
        ]);
        tasks.extend(look_after(&broker, prepared.token, background, &stop_serving));
        broker.has_started.store(true, Relaxed);
        Ok(Self {
            member: take_part(&broker, background),
            broker,
            port,
            addresses,
            ca_file: prepared.ca_file,
            drain_timeout: settings.shutdown_drain_timeout_ms.0,
            stop_serving,
            tasks,
            data_dir: prepared.data_dir,
        })
    }

    /// How many lanes serve clients.
    pub fn lanes(&self) -> usize {
        self.port.lanes()
    }

    /// Where it listens.
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// The certificate of the broker's own CA, if it has one.
    pub fn ca_file(&self) -> Option<&PathBuf> {
        self.ca_file.as_ref()
    }

    /// Where identity, catalogue and keys are kept.
    pub fn data_dir(&self) -> &Path {
        self.data_dir.path()
    }

    /// Waits until a lane serves no more. The kernel goes on steering clients there, so that the broker had better be shut
    /// down and started anew.
    pub async fn lane_lost(&self) {
        self.broker.lane_lost.cancelled().await;
    }

    /// Waits until the broker learns that its cluster has removed it while it was down. It has no records, and joins as a new broker
    /// if it is shut down and started again.
    pub async fn needs_new_start(&self) {
        match &self.broker.cluster {
            Some(cluster) if cluster.until_removed().await => {}
            Some(_) | None => std::future::pending().await,
        }
    }

    pub(crate) fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Stops: leaderships handed over, nobody new, publishers told to leave, what is stored delivered, connections closed with a code
    /// that says so, then HTTP, and the logs last. Takes little longer than the drain time-out at most.
    pub async fn shutdown(self) {
        let broker = &self.broker;
        if let Some(cluster) = &broker.cluster {
            cluster.begin_to_stop().await;
        }
        let deadline = time::Instant::now() + self.drain_timeout;
        broker.stopping.enter(Phase::HandingOver);
        if let Some(copies) = broker.catalogue.streams().replicas()
            && broker.may_serve()
        {
            time::timeout_at(deadline, copies.retire()).await.ok();
        }
        broker.stopping.enter(Phase::Leaving);
        broker.stopping.publisher_tasks.close();
        time::timeout_at(deadline, broker.stopping.publisher_tasks.wait())
            .await
            .ok();
        broker.stopping.enter(Phase::Draining);
        broker.stopping.subscription_tasks.close();
        if time::timeout_at(deadline, broker.stopping.subscription_tasks.wait())
            .await
            .is_err()
        {
            tracing::warn!("subscriptions did not take all that was stored within the drain time-out");
        }
        let (code, reason) = (close_code(ErrorCode::ShuttingDown), "the broker stops");
        broker.connections.close_all(code, reason);
        self.port.close(code, reason).await;
        self.stop_serving.cancel();
        for task in self.tasks {
            // A listener that panicked has already said so.
            task.await.ok();
        }
        // The connections are closed, so this has every commit that was answered.
        committed_offsets::write_positions(broker.catalogue.streams(), broker.clock.now()).await;
        broker.catalogue.stop(LOGS_STOP_TIME).await;
        if let Some((task, leave)) = self.member {
            leave.cancel();
            task.await.ok();
        }
    }
}

impl Basis {
    fn new(
        settings: &Settings,
        prepared: &Prepared,
        found: Found,
        client_port: u16,
    ) -> Result<Self, StartError> {
        let memory = settings
            .memory_budget
            .map_or_else(Budget::of_this_process, |budget| budget.0);
        let metrics = Metrics::default();
        let (kept, tls) = match found {
            Found::Alone(store) => {
                return Ok(Self {
                    budget: Budget::new(memory),
                    metrics,
                    store: Arc::new(store),
                    cluster: None,
                });
            }
            Found::WithPeers(kept, tls) => (*kept, tls),
        };
        let port = PeerPort::open(settings, tls, &prepared.keys, prepared.sizes)?;
        let contact = cluster::contact(
            settings,
            prepared.data_dir.identity(),
            (client_port, port.endpoint.local_addr().port()),
        );
        let budget = Budget::with_peers(memory);
        let cluster = Arc::new(Cluster::new(
            settings,
            contact,
            kept,
            port,
            budget.peers,
            Arc::clone(&metrics.log),
        )?);
        Ok(Self {
            budget,
            metrics,
            store: cluster.clone(),
            cluster: Some(cluster),
        })
    }
}

fn take_part(broker: &Arc<Broker>, background: &Handle) -> Option<(JoinHandle<()>, CancellationToken)> {
    let leave = CancellationToken::new();
    Some((
        background.spawn(essential(
            "cluster",
            broker.cluster.clone()?.run(Arc::clone(broker), leave.clone()),
        )),
        leave,
    ))
}

fn look_after(
    broker: &Arc<Broker>,
    token: Arc<AdminToken>,
    background: &Handle,
    stop: &CancellationToken,
) -> [JoinHandle<()>; 5] {
    [
        background.spawn(essential(
            "lost clients",
            maintenance::places(Arc::clone(broker), stop.clone()),
        )),
        background.spawn(essential(
            "logs",
            maintenance::logs(Arc::clone(broker), stop.clone()),
        )),
        background.spawn(essential(
            "access review",
            Arc::clone(&broker.gate).review(stop.clone()),
        )),
        background.spawn(essential(
            "identity providers",
            providers::follow(Arc::clone(broker), stop.clone()),
        )),
        background.spawn(essential(
            "certificates",
            maintenance::files(Arc::clone(broker), token, stop.clone()),
        )),
    ]
}

/// Tells clients of a former process through the first socket: all have the port's address.
fn reset_sender(sockets: &[UdpSocket], keys: &QuicKeys) -> io::Result<ResetSender> {
    let first = sockets.first().ok_or(io::ErrorKind::NotConnected)?;
    ResetSender::new(first, transport::reset_key(keys))
}

/// Reads and makes files. Blocks.
fn prepare(settings: &Settings) -> Result<(Prepared, Found), StartError> {
    let mut data_dir = DataDir::open(&settings.data_dir, settings.cluster_id.as_deref())?;
    // Without `join` it would found a second cluster.
    if settings.peers_to_join().next().is_some() {
        data_dir.renew_if_removed()?;
    }
    let keys = data_dir.quic_keys()?;
    let (files, ca_file) = match (&settings.tls_cert, &settings.tls_key) {
        (Some(certificate), Some(key)) => (
            CertificateFiles {
                certificate: certificate.clone(),
                key: key.clone(),
            },
            None,
        ),
        (Some(_) | None, Some(_) | None) => {
            let directory = data_dir.tls_directory()?;
            (
                with_reserve(data_dir.path(), || {
                    tls::write_own_certificate(&directory, settings)
                })?,
                Some(directory.join(CA_FILE)),
            )
        }
    };
    let token_file = match &settings.admin_token_file {
        Some(path) => path.clone(),
        None => data_dir.admin_token_file()?,
    };
    let cluster_id = &data_dir.identity().cluster_id;
    let peer_tls = PeerTls::load(settings, cluster_id)?;
    damage::catalogue(data_dir.path(), peer_tls.is_none())?;
    let found = match peer_tls {
        Some(tls) => Found::WithPeers(Box::new(Disk::new(data_dir.path()).open(cluster_id)?), tls),
        None => Found::Alone(FileStore::open(data_dir.path(), cluster_id)?),
    };
    let prepared = Prepared {
        restores: Restores::read(data_dir.path(), settings.restores)?,
        keys,
        certificate: Certificate::load(files)?,
        ca_file,
        token: Arc::new(AdminToken::load(token_file)?),
        sizes: DatagramSizes::new(settings, Interfaces::of_this_machine()).tested(settings.quic_bind.ip()),
        data_dir,
    };
    Ok((prepared, found))
}

async fn assemble(
    settings: &Settings,
    prepared: &Prepared,
    Basis {
        budget,
        metrics,
        store,
        cluster,
    }: Basis,
    buffers: udp::Buffers,
    lanes: &[Handle],
    background: &Handle,
) -> Result<Broker, StartError> {
    let clock = Clock::start();
    let memory = MemoryAccount::new(budget.rings);
    let in_flight = InFlight::new(budget.in_flight);
    let connections = max_connections(settings, &budget);
    let storage = Storage::new(
        prepared.data_dir.path(),
        budget.rings / 4,
        Arc::clone(&metrics.log),
    )
    .with_restores(prepared.restores.clone());
    let key = cluster.as_ref().map_or(0, |cluster| cluster.key);
    let pace = Arc::new(RateLimiter::new(settings.catch_up_bytes_per_second.0));
    let copies = cluster.as_ref().map(|cluster| {
        LocalReplicas::start(ReplicaContext {
            broker: key,
            traffic: Arc::clone(&cluster.traffic),
            reads: CatchUpReads::new(background.clone(), Arc::clone(&pace), memory.clone()),
            memory: memory.clone(),
            metrics: Arc::clone(&metrics.cluster),
            clock,
        })
    });
    let streams = LiveStreams::new(key, memory.clone(), Arc::new(storage)).with_replicas(copies);
    let open_streams = Gauge::new(budget.max_streams());
    Ok(Broker {
        identity: prepared.data_dir.identity().clone(),
        clock,
        gate: Gate::new(store.watch(), open_streams.clone(), metrics.access.clone()),
        lobby: Lobby::new(connections),
        catalogue: CatalogueService::start(store, streams, clock).await?,
        metrics,
        cluster,
        limits: Limits::default(),
        connections: Connections::new(
            connections,
            lanes::bounded(lanes.len()),
            &budget,
            in_flight.clone(),
        ),
        reset_table: Arc::default(),
        lanes: lanes.to_vec(),
        certificate: Arc::clone(&prepared.certificate),
        budget,
        disk_reads: DiskReads::new(background.clone(), memory.clone()),
        pace,
        memory,
        in_flight,
        handshakes: Gauge::new(budget.max_handshakes()),
        open_streams,
        publishers: Gauge::new(MAX_PUBLISHERS),
        subscriptions: Gauge::new(MAX_SUBSCRIPTIONS),
        max_record_bytes: usize::try_from(settings.max_record_bytes.0).unwrap_or(usize::MAX),
        sizes: prepared.sizes,
        block_timeout: settings.block_timeout_ms.0,
        buffers: ArcSwap::from_pointee(buffers),
        has_started: AtomicBool::new(false),
        stopping: Stopping::new(),
        lane_lost: CancellationToken::new(),
    })
}

fn max_connections(settings: &Settings, budget: &Budget) -> usize {
    let wanted = usize::try_from(settings.max_connections).unwrap_or(usize::MAX);
    let connections = wanted.min(budget.max_connections());
    if connections < wanted {
        tracing::info!(
            max_connections = wanted,
            memory_allows = connections,
            "the memory budget allows fewer connections than max_connections"
        );
    }
    connections
}

#[cfg(test)]
mod tests {
    use felix_quic::VarInt;

    use super::*;
    use crate::EmbeddedConfig;

    /// Of what is to come at once.
    const DEADLINE: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn an_endpoint_that_ends_is_told_of() {
        let directory = tempfile::tempdir().unwrap();
        let settings = Settings {
            data_dir: directory.path().to_owned(),
            ..EmbeddedConfig::default().settings
        };
        let server = Server::start(settings, &[], &Handle::current()).await.unwrap();
        assert!(!server.broker.lane_lost.is_cancelled());
        server
            .port
            .close(VarInt::from_u32(0), "as if its task had ended")
            .await;
        let lost = time::timeout(DEADLINE, server.lane_lost()).await;
        assert!(lost.is_ok(), "nobody is told");
        server.shutdown().await;
    }
}

//! Starts a broker's ports and tasks, and stops them in the right order.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use felix_wire::ErrorCode;
use tokio::{runtime::Handle, task::JoinHandle, time};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::{
    admin::{api, probes, serve::HttpPort},
    app::{
        broker::{Basis, Broker, Startup},
        client_port::QuicPort,
        kafka_listener::KafkaPort,
        maintenance, open_access,
    },
    auth::{admin_token::AdminToken, providers},
    base::{
        data_dir::{DataDir, QuicKeys},
        fatal::essential,
        request_error::close_code,
        settings::Settings,
        shutdown::Phase,
        tls,
    },
    cluster::replica_status,
    net::{
        lanes, reset_table,
        reset_table::{ResetSender, ResetTableFile},
        tcp, transport,
        transport::{ConfigError, ServerConfigs},
        udp,
        udp::BufferHandle,
    },
    node::{
        cluster_tasks,
        prepare::{Prepared, prepare},
        start_error::StartError,
    },
    shards::catalogue::Follower,
    subscriptions::{committed_offsets, groups},
};

/// The ALPN name of the admin API's protocol.
const HTTP_1_1: &[u8] = b"http/1.1";

/// Timeout for the work with which a broker that stops prepares its logs for a quick start.
const LOGS_STOP_TIME: Duration = Duration::from_secs(3);

/// A running broker.
pub struct Server {
    broker: Arc<Broker>,
    port: QuicPort,
    /// The metrics read the dropped packets through this for as long as it lives.
    _sockets: Arc<BufferHandle>,
    addresses: Addresses,
    kafka_address: Option<SocketAddr>,
    ca_file: Option<PathBuf>,
    drain_timeout: Duration,
    stop_serving: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
    /// The task that follows the catalogue and takes part in the cluster, and the token that stops it. It ends last, since changes wait for
    /// it.
    member: (JoinHandle<()>, CancellationToken),
    /// Keeps the directory locked until the very end.
    data_dir: DataDir,
}

/// Where a broker listens, with the ports that the system gave.
#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    /// Clients, QUIC over UDP and TCP.
    pub quic: SocketAddr,
    /// Probes and metrics, plain HTTP.
    pub metrics: SocketAddr,
    /// The admin API, HTTPS.
    pub admin: SocketAddr,
}

impl Server {
    /// Starts a broker. Clients are served on `lanes`, one runtime for each lane, or on the current runtime if `lanes` is empty. HTTP and
    /// files use `background`. If the system cannot steer datagrams to lanes, only the first is used.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running.
    pub async fn start(
        settings: Settings,
        lanes: &[Handle],
        background: &Handle,
    ) -> Result<Self, StartError> {
        let for_files = settings.clone();
        let (prepared, stored_catalogue) = background
            .spawn_blocking(move || prepare(&for_files))
            .await
            .map_err(io::Error::other)??;
        let here = [Handle::current()];
        let lanes = if lanes.is_empty() { &here } else { lanes };
        let sockets = udp::bind(settings.quic_bind, lanes::bounded(lanes.len()))?;
        let metrics_port = HttpPort::bind("metrics_bind", settings.metrics_bind).await?;
        let admin_port = HttpPort::bind("admin_bind", settings.admin_bind).await?;
        let kafka = KafkaPort::bind(&settings, &prepared.certificates)?;
        // This comes last, because an HTTP port may have the same number.
        let (sockets, tcp) = tcp::bind_beside(sockets, &settings)?;
        let handle = BufferHandle::new(&sockets, settings.udp_recv_buffer.0, settings.udp_send_buffer.0)?;
        let buffers = handle.ask()?;
        let handle = Arc::new(handle);
        let configs = server_configs(&settings, &prepared)?;
        let acceptor = Some(admin_acceptor(&prepared)?);
        let reset_sender = reset_sender(&sockets, &prepared.keys)?;
        let mut port = QuicPort::open(sockets, tcp, lanes, configs, &prepared.keys)?;
        let addresses = Addresses {
            quic: port.address(),
            metrics: metrics_port.address(),
            admin: admin_port.address(),
        };
        let basis = Basis::new(
            &settings,
            &prepared,
            stored_catalogue,
            addresses.quic.port(),
            kafka.as_ref(),
            lanes::buffer_memory(port.lanes(), buffers),
        )?;
        let lanes = &lanes[..port.lanes()];
        let startup = Startup {
            settings: &settings,
            prepared: &prepared,
            sockets: &handle,
            lanes,
            background,
        };
        let (broker, follower) = Broker::assemble(startup, basis, buffers).await?;
        let broker = Arc::new(broker);
        let stop_serving = CancellationToken::new();
        let admin = api::router(
            Arc::clone(&broker.context),
            Arc::clone(&broker.coordinator),
            Arc::clone(&prepared.token),
        );
        let plain = probes::router(Arc::clone(&broker.metrics_source));
        let mut tasks = port.listen(&broker);
        let kafka_address = kafka.as_ref().map(|kafka| kafka.address);
        let serve_kafka = kafka.map(|kafka| essential("Kafka listener", kafka.listen(Arc::clone(&broker))));
        tasks.extend(serve_kafka.map(|task| lanes[0].spawn(task)));
        let table_file = ResetTableFile::new(prepared.data_dir.reset_table_file(), &prepared.keys.reset);
        let table = Arc::clone(&broker.reset_table);
        let keep_table = reset_table::keep(table, table_file, reset_sender, stop_serving.clone());
        let serve_metrics = metrics_port.serve(None, plain, stop_serving.clone());
        let serve_admin = admin_port.serve(acceptor, admin, stop_serving.clone());
        let client_ports = Vec::from_iter([addresses.quic].into_iter().chain(kafka_address));
        let warn_if_open = open_access::warn(Arc::clone(&broker), client_ports, stop_serving.clone());
        tasks.extend([
            background.spawn(warn_if_open),
            background.spawn(essential("stateless-reset table", keep_table)),
            background.spawn(essential("metrics port", serve_metrics)),
            background.spawn(essential("admin port", serve_admin)),
        ]);
        let maintenance = spawn_maintenance(&broker, prepared.token, &handle, background, &stop_serving);
        tasks.extend(maintenance);
        broker.readiness.set_started();
        Ok(Self {
            member: spawn_member(&broker, follower, background),
            broker,
            port,
            _sockets: handle,
            addresses,
            kafka_address,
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

    /// Where it listens for Kafka's clients, if it does.
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.kafka_address
    }

    /// The certificate of the broker's own CA, if it has one.
    pub fn ca_file(&self) -> Option<&PathBuf> {
        self.ca_file.as_ref()
    }

    /// Where identity, catalogue and keys are kept.
    pub fn data_dir(&self) -> &Path {
        self.data_dir.path()
    }

    /// Waits until a lane has failed. The kernel keeps steering clients to it, so the broker should be restarted.
    pub async fn lane_lost(&self) {
        self.broker.lane_lost.cancelled().await;
    }

    /// Waits until the broker learns that its cluster has removed it while it was down. It has no records, and joins as a new broker
    /// if it is shut down and started again.
    pub async fn needs_new_start(&self) {
        match &self.broker.context.cluster {
            Some(cluster) if cluster.until_removed().await => {}
            Some(_) | None => std::future::pending().await,
        }
    }

    pub(super) fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Stops the broker. It transfers its leaderships, refuses new clients, ends publishers, delivers the stored records, and closes all
    /// connections. HTTP stops next, and the logs last. This takes at most a little longer than the drain timeout.
    pub async fn shutdown(self) {
        let broker = &self.broker;
        let context = &self.broker.context;
        if let Some(cluster) = &context.cluster {
            replica_status::begin_to_stop(cluster).await;
        }
        let deadline = time::Instant::now() + self.drain_timeout;
        context.stopping.enter(Phase::TransferringLeadership);
        if let Some(replicas) = context.catalogue.streams().replicas()
            && broker.readiness.may_serve()
        {
            time::timeout_at(deadline, replicas.retire()).await.ok();
        }
        context.stopping.enter(Phase::Leaving);
        context.stopping.publisher_tasks.close();
        time::timeout_at(deadline, context.stopping.publisher_tasks.wait())
            .await
            .ok();
        context.stopping.enter(Phase::Draining);
        context.stopping.subscription_tasks.close();
        if time::timeout_at(deadline, context.stopping.subscription_tasks.wait())
            .await
            .is_err()
        {
            tracing::warn!("subscriptions did not take all that was stored within the drain time-out");
        }
        let code = close_code(ErrorCode::ShuttingDown);
        let reason = "the broker stops";
        broker.connections.close_all(code, reason);
        self.port.close(code, reason).await;
        self.stop_serving.cancel();
        for task in self.tasks {
            // A task that panicked has already logged that.
            task.await.ok();
        }
        groups::storage::flush_failures(context);
        // The connections are closed, so this writes every offset commit that was acknowledged.
        committed_offsets::write_control_state(context.catalogue.streams(), context.clock.now()).await;
        context.catalogue.stop(LOGS_STOP_TIME).await;
        let (task, leave) = self.member;
        leave.cancel();
        task.await.ok();
    }
}

fn admin_acceptor(prepared: &Prepared) -> Result<TlsAcceptor, ConfigError> {
    let config = tls::server_config(prepared.certificates.main.clone(), HTTP_1_1)?;
    Ok(Arc::new(config).into())
}

fn server_configs(settings: &Settings, prepared: &Prepared) -> Result<ServerConfigs, StartError> {
    Ok(ServerConfigs::new(
        Arc::clone(&prepared.certificates),
        &prepared.keys,
        prepared.sizes,
        settings.ack_eliciting_threshold,
    )?)
}

/// Starts the follower of the catalogue, and the loops of the cluster if there is one.
fn spawn_member(
    broker: &Arc<Broker>,
    follower: Follower,
    background: &Handle,
) -> (JoinHandle<()>, CancellationToken) {
    let leave = CancellationToken::new();
    let broker = Arc::clone(broker);
    let stop = leave.clone();
    let task = match broker.context.cluster.clone() {
        Some(cluster) => background.spawn(essential(
            "cluster",
            cluster_tasks::run(cluster, broker, follower, stop),
        )),
        None => background.spawn(essential("catalogue follower", async move {
            stop.run_until_cancelled(follower.run()).await;
        })),
    };
    (task, leave)
}

fn spawn_maintenance(
    broker: &Arc<Broker>,
    token: Arc<AdminToken>,
    buffers: &Arc<BufferHandle>,
    background: &Handle,
    stop: &CancellationToken,
) -> [JoinHandle<()>; 9] {
    [
        background.spawn(essential(
            "UDP buffers",
            maintenance::buffers(Arc::clone(broker), Arc::clone(buffers), stop.clone()),
        )),
        background.spawn(essential(
            "TCP buffers",
            maintenance::tcp_buffers(Arc::clone(broker), stop.clone()),
        )),
        background.spawn(essential(
            "memory limit",
            maintenance::memory_limit(Arc::clone(broker), stop.clone()),
        )),
        background.spawn(essential(
            "lost clients",
            maintenance::unused_connections(Arc::clone(broker), stop.clone()),
        )),
        background.spawn(essential(
            "logs",
            maintenance::logs(Arc::clone(broker), stop.clone()),
        )),
        background.spawn(essential(
            "groups",
            maintenance::groups(Arc::clone(broker), stop.clone()),
        )),
        background.spawn(essential(
            "access review",
            Arc::clone(&broker.context.sessions).review(stop.clone()),
        )),
        background.spawn(essential(
            "identity providers",
            providers::follow(
                Arc::clone(&broker.context.sessions),
                Arc::clone(&broker.context.catalogue),
                stop.clone(),
            ),
        )),
        background.spawn(essential(
            "certificates",
            maintenance::files(Arc::clone(broker), token, stop.clone()),
        )),
    ]
}

/// Stateless resets for the clients of a former process leave through the first socket. Any would do, since all have the same address.
fn reset_sender(sockets: &[UdpSocket], keys: &QuicKeys) -> io::Result<ResetSender> {
    let first = sockets.first().ok_or(io::ErrorKind::NotConnected)?;
    ResetSender::new(first, transport::reset_key(keys))
}

#[cfg(test)]
mod tests {
    use felix_quic::VarInt;

    use super::*;
    use crate::app::embedded::EmbeddedConfig;

    /// Timeout for events that should happen at once.
    const DEADLINE: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn the_end_of_an_endpoint_is_reported() {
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

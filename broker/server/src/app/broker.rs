//! Creates the parts of a broker and connects them with each other.

use std::sync::Arc;

use arc_swap::ArcSwap;
use felix_catalogue::Store;
use rustix::process::{Resource, getrlimit};
use tokio::{runtime::Handle, sync::watch};
use tokio_util::sync::CancellationToken;

use crate::{
    app::kafka_listener::KafkaPort,
    auth::{metrics::AccessMetrics, sessions::Sessions, unauthenticated::UnauthenticatedConnections},
    base::{
        clock::Clock,
        limits::Limits,
        memory,
        memory::{Budget, ConnectionShare, shares},
        metrics::Metrics,
        pool::Pool,
        session_clock::SessionClock,
        settings::Settings,
        shutdown::Stopping,
        tls::Certificates,
        warnings::Warnings,
    },
    clients::connections::{ConnectionPermits, Connections},
    cluster,
    cluster::{Cluster, ClusterParts, disk::Disk, upgrade_gate::UpgradeGate},
    context::{BrokerContext, ForwardLimits, MAX_PUBLISHERS, MAX_SUBSCRIPTIONS},
    kafka::coordinator::Coordinator,
    net::{
        lanes,
        reset_table::ResetTable,
        tcp_buffers::TcpBuffers,
        udp::{BufferHandle, Buffers},
    },
    node::{
        metrics::{ConnectionUsage, GroupMetrics, MetricsSource, StreamMetrics},
        prepare::{Prepared, StoredCatalogue},
        readiness::Readiness,
        start_error::StartError,
    },
    peers::port::PeerPort,
    shards::{
        catalogue::{Applied, CatalogueService, ClusterMember, Follower},
        disk_reads::DiskReads,
        memory_account::MemoryAccount,
        rate_limiter::RateLimiter,
        replicas::{CatchUpReads, LocalReplicas, ReplicaContext},
        storage::Storage,
        streams::LiveStreams,
        unpacker::Unpacker,
    },
};

/// The parts of a running broker. No folder but `app` sees this list.
pub(crate) struct Broker {
    pub(crate) context: Arc<BrokerContext>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) metrics_source: Arc<MetricsSource>,
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) unauthenticated: UnauthenticatedConnections,
    pub(crate) handshakes: Pool,
    pub(crate) reset_table: Arc<ResetTable>,
    /// The runtime of each lane, in their order.
    pub(crate) lanes: Vec<Handle>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) pace: Arc<RateLimiter>,
    /// Cancelled when a lane accepts no more clients, for whatever reason.
    pub(crate) lane_lost: CancellationToken,
}

/// What the process has before its broker is assembled.
#[derive(Clone, Copy)]
pub(crate) struct Startup<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) prepared: &'a Prepared,
    /// The UDP sockets of the port for clients.
    pub(crate) sockets: &'a Arc<BufferHandle>,
    /// The runtime of each lane, in their order.
    pub(crate) lanes: &'a [Handle],
    pub(crate) background: &'a Handle,
}

/// The parts that differ between a broker with peers and one without.
pub(crate) struct Basis {
    budget: Budget,
    metrics: Arc<Metrics>,
    store: Arc<dyn Store>,
    applied: watch::Sender<Applied>,
    member: Option<ClusterMember>,
    cluster: Option<Arc<Cluster>>,
}

impl Basis {
    /// `udp_buffers` is the most memory that the sockets of all lanes take, in bytes.
    pub(crate) fn new(
        settings: &Settings,
        prepared: &Prepared,
        stored_catalogue: StoredCatalogue,
        client_port: u16,
        kafka: Option<&KafkaPort>,
        udp_buffers: u64,
    ) -> Result<Self, StartError> {
        let metrics = Arc::<Metrics>::default();
        let applied = watch::Sender::default();
        let (stored, tls) = match stored_catalogue {
            StoredCatalogue::Alone(store) => {
                return Ok(Self {
                    budget: budget(settings, Budget::new, udp_buffers),
                    metrics,
                    store: Arc::new(store),
                    applied,
                    member: None,
                    cluster: None,
                });
            }
            StoredCatalogue::WithPeers(stored, tls) => (*stored, tls),
        };
        let budget = budget(settings, Budget::with_peers, udp_buffers);
        let port = PeerPort::open(settings, tls, &prepared.keys, prepared.sizes, budget.peers)?;
        let contact = cluster::contact(
            settings,
            prepared.data_dir.identity(),
            client_port,
            port.endpoint.local_addr().port(),
        );
        let disk = Disk::new(&settings.data_dir);
        let prepared = stored.prepared;
        let parts = ClusterParts {
            port,
            contact,
            kafka_address: kafka.and_then(|kafka| kafka.advertised.clone()),
            kafka_external: kafka.and_then(KafkaPort::external),
            stored,
            replication_memory: usize::try_from(shares::REPLICATION_QUEUES.of(budget.peers))
                .unwrap_or(usize::MAX),
            logs: Arc::clone(&metrics.log),
            tcp_fallbacks: metrics.cluster.tcp_fallbacks.clone(),
            applied: applied.clone(),
        };
        let cluster = Arc::new(Cluster::new(settings, parts)?);
        let member = ClusterMember {
            boot_id: cluster.started.boot_id,
            prepared,
            store_prepared: Arc::new(move |version| disk.write_prepared(version)),
            metrics: Arc::clone(&metrics.cluster),
        };
        Ok(Self {
            budget,
            metrics,
            store: cluster.store(),
            applied,
            member: Some(member),
            cluster: Some(cluster),
        })
    }

    fn live_streams(
        &self,
        Startup {
            prepared, background, ..
        }: Startup<'_>,
        memory: &MemoryAccount,
        pace: &Arc<RateLimiter>,
        clock: Clock,
    ) -> LiveStreams {
        let Self {
            budget,
            metrics,
            cluster,
            ..
        } = self;
        let storage = Storage::new(
            prepared.data_dir.path(),
            shares::JOURNAL.of(budget.rings),
            Arc::clone(&metrics.log),
        )
        .with_offset_jumps(prepared.offset_jumps.clone());
        let node_id = cluster.as_ref().map_or(0, |cluster| cluster.node_id);
        let replicas = cluster.as_ref().map(|cluster| {
            LocalReplicas::start(ReplicaContext {
                broker: node_id,
                replication: Arc::clone(&cluster.replication),
                reads: CatchUpReads::new(background.clone(), Arc::clone(pace), memory.clone()),
                memory: memory.clone(),
                metrics: Arc::clone(&metrics.cluster),
                clock,
            })
        });
        LiveStreams::new(node_id, memory.clone(), Arc::new(storage)).with_replicas(replicas)
    }
}

/// The budget that the settings ask for, as `divide` divides it.
fn budget(settings: &Settings, divide: fn(u64) -> Budget, udp_buffers: u64) -> Budget {
    let total = settings
        .memory_budget
        .map_or_else(Budget::of_this_process, |budget| budget.0);
    let mut budget = divide(total);
    if settings.many_connections == Some(true) {
        budget = budget.for_many_connections();
    }
    if let Some(limit) = memory::limit() {
        budget.sockets = budget.sockets.within(limit.saturating_sub(total), udp_buffers);
    }
    budget
}

impl Broker {
    /// Makes all parts from the bottom up. Without peers, the streams of the catalogue are served when this returns. The caller
    /// has to run the follower.
    pub(crate) async fn assemble(
        startup: Startup<'_>,
        basis: Basis,
        buffers: Buffers,
    ) -> Result<(Self, Follower), StartError> {
        let Startup {
            settings,
            prepared,
            background,
            ..
        } = startup;
        let clock = Clock::start();
        let budget = basis.budget;
        let memory = MemoryAccount::new(budget.rings);
        let pace = Arc::new(RateLimiter::new(settings.catch_up_bytes_per_second.0));
        let streams = basis.live_streams(startup, &memory, &pace, clock);
        let disk_reads = Arc::new(DiskReads::new(background.clone(), memory.clone()));
        let metrics = basis.metrics;
        let unpacked_bytes = metrics.unpacked_bytes.clone();
        let unpacker = Unpacker::new(background.clone(), &budget, memory.clone(), unpacked_bytes);
        let cluster = basis.cluster;
        let newest = basis.store.watch();
        let (catalogue, follower) =
            CatalogueService::start(basis.store, streams, clock, basis.applied, basis.member).await?;
        let catalogue = Arc::new(catalogue);

        let connection_share = ConnectionShare::new(budget.connections, settings.kafka_bind.is_some());
        let access = AccessMetrics::default();
        let context = BrokerContext {
            restored_at: prepared.is_restored.then(|| clock.now()),
            identity: prepared.data_dir.identity().clone(),
            upgrade_gate: UpgradeGate {
                catalogue: Arc::clone(&catalogue),
                cluster: cluster.clone(),
                formats: settings.formats(),
            },
            catalogue,
            cluster,
            sessions: Sessions::new(newest, connection_share.clone(), access.clone()),
            disk_reads,
            unpacker,
            limits: Limits::new(Arc::clone(&metrics), clock),
            metrics,
            clock,
            session_clock: SessionClock::start(),
            warnings: Warnings::default(),
            stopping: Stopping::new(),
            budget,
            memory,
            connection_share,
            publishers: Pool::new(MAX_PUBLISHERS),
            subscriptions: Pool::new(MAX_SUBSCRIPTIONS),
            forwarding: ForwardLimits {
                memory: Pool::of_bytes(shares::FORWARDING.of(budget.peers)),
                streams: Pool::new(usize::MAX),
            },
            max_record_bytes: usize::try_from(settings.max_record_bytes.0).unwrap_or(usize::MAX),
            block_timeout: settings.block_timeout_ms.0,
            buffers: ArcSwap::from_pointee(buffers),
        };
        Ok((
            Self::with_context(startup, Arc::new(context), pace, access),
            follower,
        ))
    }

    /// Adds what the listeners, the probes and the metrics need to the context.
    fn with_context(
        Startup {
            settings,
            prepared,
            sockets,
            lanes,
            ..
        }: Startup<'_>,
        context: Arc<BrokerContext>,
        pace: Arc<RateLimiter>,
        access: AccessMetrics,
    ) -> Self {
        let budget = &context.budget;
        let permits = connection_permits(settings, *budget, context.connection_share.clone());
        let max_connections = permits.limit();
        let in_flight = Pool::of_bytes(budget.in_flight);
        let handshakes = Pool::new(budget.max_handshakes());
        let connections = Arc::new(Connections::new(
            permits,
            lanes::bounded(lanes.len()),
            budget,
            in_flight.clone(),
        ));
        let readiness = Arc::new(Readiness::new(context.cluster.clone(), context.stopping.clone()));
        let coordinator = Arc::new(Coordinator::new(Arc::clone(&context)));
        let all = Arc::clone(&connections);
        let shared = Arc::clone(&context);
        Self {
            metrics_source: Arc::new(MetricsSource {
                context: Arc::clone(&context),
                connections: Box::new(move || usage(&all, &shared)),
                readiness: Arc::clone(&readiness),
                access,
                streams: StreamMetrics::default(),
                groups: GroupMetrics::default(),
                kafka: Arc::clone(&coordinator),
                lanes: lanes.to_vec(),
                certificates: Arc::clone(&prepared.certificates),
                in_flight,
                kafka_requests: Pool::of_bytes(budget.sockets.requests),
                handshakes: handshakes.clone(),
                sizes: prepared.sizes,
                client_sockets: Arc::downgrade(sockets),
            }),
            readiness,
            connections,
            unauthenticated: UnauthenticatedConnections::new(max_connections),
            handshakes,
            reset_table: Arc::default(),
            lanes: lanes.to_vec(),
            certificates: Arc::clone(&prepared.certificates),
            pace,
            lane_lost: CancellationToken::new(),
            context,
            coordinator,
        }
    }
}

/// How near the broker is to any of its limits of connections and open shards, from 0 to 1.
pub(crate) fn used_ratio(connections: &Connections, context: &BrokerContext) -> f64 {
    let numbers = [&context.subscriptions, &context.publishers].map(|pool| (pool.count(), pool.limit()));
    let of_shards = context
        .connection_share
        .used_ratio()
        .max(memory::fullest(numbers));
    connections.permits.used_ratio().max(of_shards)
}

fn usage(connections: &Connections, context: &BrokerContext) -> ConnectionUsage {
    let share = &context.connection_share;
    let totals = connections.totals();
    let (send, receive) = connections.windows();
    ConnectionUsage {
        quic: totals.quic,
        lanes: totals.lanes,
        limit: connections.permits.limit(),
        used_ratio: used_ratio(connections, context),
        send,
        receive,
        memory: share.used() as u64,
        sockets: connections.permits.small_sockets.count() as u64,
        large_buffers: connections.permits.buffers.used(),
    }
}

fn connection_permits(settings: &Settings, budget: Budget, share: ConnectionShare) -> ConnectionPermits {
    let wanted = usize::try_from(settings.max_connections).unwrap_or(usize::MAX);
    let buffers = TcpBuffers::new(budget.sockets.large, settings.block_timeout_ms.0);
    let permits = ConnectionPermits::new(
        wanted,
        budget,
        share,
        getrlimit(Resource::Nofile).current,
        buffers,
    );
    let connections = permits.limit();
    if connections < wanted {
        tracing::info!(
            max_connections = wanted,
            memory_allows = connections,
            "the memory budget allows fewer connections of Felix's clients than max_connections"
        );
    }
    permits
}

//! Creates the parts of a node from the bottom up.

use std::sync::Arc;

use arc_swap::ArcSwap;
use felix_catalogue::Store;
use tokio::{runtime::Handle, sync::watch};

use super::{ClientPools, Node};
use crate::{
    auth::{metrics::AccessMetrics, sessions::Sessions},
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
        warnings::Warnings,
    },
    cluster,
    cluster::{Cluster, ClusterParts, disk::Disk},
    context::{BrokerContext, ForwardLimits, MAX_PUBLISHERS, MAX_SUBSCRIPTIONS},
    net::{
        lanes,
        udp::{BufferHandle, Buffers},
    },
    node::{
        metrics::{DropMetrics, GroupMetrics, StreamMetrics},
        prepare::{CatalogueFiles, Prepared, StoredCatalogue},
        readiness::Readiness,
        start_error::StartError,
    },
    peers::{port::PeerPort, protocol::KafkaExternal},
    shards::{
        catalogue::{Applied, CatalogueService, ClusterMember, Follower},
        dead_letter_queue::DeadLetterQueue,
        discarded_jobs::DiscardedJobs,
        disk_reads::DiskReads,
        key_searches::KeySearches,
        memory_account::MemoryAccount,
        rate_limiter::RateLimiter,
        readers_share::ReadersShare,
        replicas::{CatchUpReads, LocalReplicas, ReplicaContext},
        storage::Storage,
        streams::LiveStreams,
        unpacker::Unpacker,
    },
};

/// What the process has before its node is assembled.
#[derive(Clone, Copy)]
pub struct Startup<'a> {
    /// The broker's settings.
    pub settings: &'a Settings,
    /// What was read from its files.
    pub prepared: &'a Prepared,
    /// The UDP sockets of the port for clients.
    pub sockets: &'a Arc<BufferHandle>,
    /// The runtime of each lane, in their order.
    pub lanes: &'a [Handle],
    /// The runtime for HTTP, files and background tasks.
    pub background: &'a Handle,
    /// The sizes that the kernel has granted to the buffers of `sockets`.
    pub buffers: Buffers,
    /// The number of the port for Felix's clients.
    pub client_port: u16,
    /// Where Kafka's clients reach the broker, as its peers are told.
    pub kafka_address: Option<&'a str>,
    /// The same for Kafka's external clients.
    pub kafka_external: Option<&'a KafkaExternal>,
}

/// The parts that differ between a broker with peers and one without.
struct Basis {
    budget: Budget,
    metrics: Arc<Metrics>,
    store: Arc<dyn Store>,
    applied: watch::Sender<Applied>,
    member: Option<ClusterMember>,
    cluster: Option<Arc<Cluster>>,
}

impl Basis {
    fn new(startup: Startup<'_>, stored_catalogue: StoredCatalogue) -> Result<Self, StartError> {
        let Startup {
            settings,
            prepared,
            client_port,
            ..
        } = startup;
        let udp_buffers = lanes::buffer_memory(startup.lanes.len(), startup.buffers);
        let metrics = Arc::<Metrics>::default();
        let applied = watch::Sender::default();
        let (stored, tls) = match stored_catalogue.0 {
            CatalogueFiles::Alone(store) => {
                return Ok(Self {
                    budget: budget(settings, Budget::new, udp_buffers),
                    metrics,
                    store: Arc::new(store),
                    applied,
                    member: None,
                    cluster: None,
                });
            }
            CatalogueFiles::WithPeers(stored, tls) => (*stored, tls),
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
            kafka_address: startup.kafka_address.map(str::to_owned),
            kafka_external: startup.kafka_external.cloned(),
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

impl Node {
    /// Makes all parts from the bottom up. Without peers, the streams of the catalogue are served when this returns. The caller
    /// has to pass the follower to [`Self::run`].
    pub async fn assemble(
        startup: Startup<'_>,
        stored_catalogue: StoredCatalogue,
    ) -> Result<(Self, Follower), StartError> {
        let Startup {
            settings,
            prepared,
            background,
            ..
        } = startup;
        let basis = Basis::new(startup, stored_catalogue)?;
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
        let has_found_older_catalogue = newest.borrow().finalized_release().is_none();
        let (catalogue, follower) =
            CatalogueService::start(basis.store, streams, clock, basis.applied, basis.member).await?;
        let catalogue = Arc::new(catalogue);

        let connection_share = ConnectionShare::new(budget.connections, settings.kafka_bind.is_some());
        let access = AccessMetrics::default();
        let losses_file = prepared.data_dir.losses_file();
        let sessions = Sessions::new(
            settings,
            newest,
            &catalogue,
            losses_file,
            connection_share.clone(),
            access.clone(),
        );
        let context = BrokerContext {
            restored_at: prepared.is_restored.then(|| clock.now()),
            identity: prepared.data_dir.identity().clone(),
            formats: settings.formats(),
            has_found_older_catalogue,
            catalogue,
            cluster,
            sessions,
            disk_reads,
            readers_share: ReadersShare::default(),
            dead_letters: DeadLetterQueue::default(),
            discarded_jobs: DiscardedJobs::default(),
            unpacker,
            key_searches: KeySearches::new(&memory, metrics.key_search_bytes.clone(), clock),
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
            buffers: ArcSwap::from_pointee(startup.buffers),
        };
        Ok((Self::with_context(startup, context, pace, access), follower))
    }

    /// Adds what the listeners, the probes and the metrics need to the context.
    fn with_context(
        startup: Startup<'_>,
        context: BrokerContext,
        pace: Arc<RateLimiter>,
        access: AccessMetrics,
    ) -> Self {
        let budget = &context.budget;
        Self {
            readiness: Readiness::new(context.cluster.clone(), context.stopping.clone()),
            pools: ClientPools {
                in_flight: Pool::of_bytes(budget.in_flight),
                kafka_requests: Pool::of_bytes(budget.sockets.requests),
                handshakes: Pool::new(budget.max_handshakes()),
            },
            lanes: startup.lanes.to_vec(),
            certificates: Arc::clone(&startup.prepared.certificates),
            admin_token: Arc::clone(&startup.prepared.token),
            pace,
            sizes: startup.prepared.sizes,
            client_sockets: Arc::downgrade(startup.sockets),
            access_metrics: access,
            stream_metrics: StreamMetrics::default(),
            drop_metrics: DropMetrics::default(),
            group_metrics: GroupMetrics::default(),
            context: Arc::new(context),
        }
    }
}

//! The coordinator of Kafka's groups and transactions. The broker that leads the one shard of an [internal stream](home) coordinates all
//! of them, and stores them in that shard's table. Each new leader [loads](CoordinatorState) them from there.

mod acceptances;
mod added_partitions;
mod changes;
pub(crate) mod home;
mod markers;
mod migration;
mod orphans;
mod peers;
mod report;
pub(crate) mod requests;
mod share_groups;
mod state;
mod topics;
mod transaction_admin;
mod transactions;

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use arc_swap::ArcSwapOption;
use felix_broker_service::{
    BrokerContext, LocalShard, metrics::Exposition, streams::Stream, table::ShardTable,
};
use felix_kafka_protocol::ErrorCode;
use felix_wire::ShardId;
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::sleep,
};

use crate::metrics::KafkaMetrics;
use markers::MarkerSender;

pub(crate) use state::{CoordinatorState, namespace_of};
pub(crate) use topics::CatalogueTopics;
pub(crate) use transactions::shard_producer;

/// The interval at which a broker looks whether it has become the coordinator, and at which that runs the timers of groups.
const TICK: Duration = Duration::from_millis(250);
/// The interval at which idle groups and the offsets of deleted streams are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The interval at which the coordinator looks how full its table is.
const CAPACITY_INTERVAL: Duration = Duration::from_secs(1);

/// This broker's part in the coordination of groups. It works also while Kafka's port is closed, for the admin API.
pub struct Coordinator {
    context: Arc<BrokerContext>,
    /// They are here because a broker has them also while Kafka's port is closed.
    pub(crate) metrics: Arc<KafkaMetrics>,
    loaded: ArcSwapOption<CoordinatorState>,
    markers: Arc<MarkerSender>,
    next_connection: AtomicU64,
    acceptances: acceptances::Acceptances,
}

impl Coordinator {
    /// The caller has to run [`Self::coordinate`] and [`Self::abort_orphans`].
    pub fn new(context: Arc<BrokerContext>) -> Self {
        Self {
            markers: Arc::new(MarkerSender::new(Arc::clone(&context))),
            context,
            metrics: Arc::default(),
            loaded: ArcSwapOption::empty(),
            acceptances: acceptances::Acceptances::default(),
            next_connection: AtomicU64::new(1),
        }
    }

    /// Adds the series of Kafka's clients to a scrape.
    pub fn expose(&self, out: &mut Exposition) {
        self.metrics.expose(out);
    }

    /// Coordinates the groups whenever this broker leads their shard. It sleeps until the first group, and never completes.
    pub async fn coordinate(&self) {
        let mut catalogues = self.context.catalogue().watch();
        while catalogues
            .wait_for(|catalogue| home::name(catalogue).is_some())
            .await
            .is_ok()
        {
            if let Some((stream, table)) = self.led_here() {
                self.serve(stream, table).await;
            }
            sleep(TICK).await;
        }
        std::future::pending().await
    }

    /// The groups, if this broker coordinates them and has loaded them.
    pub(crate) fn loaded(&self) -> Result<Arc<CoordinatorState>, ErrorCode> {
        match self.loaded.load_full().filter(|loaded| loaded.is_current()) {
            Some(loaded) => Ok(loaded),
            None if self.led_here().is_some() => Err(ErrorCode::CoordinatorLoadInProgress),
            None => Err(ErrorCode::NotCoordinator),
        }
    }

    fn led_here(&self) -> Option<(Arc<Stream>, ShardTable)> {
        let stream = home::stream(self.context.catalogue())?;
        let table = ShardTable::new(&self.context, LocalShard::find(&stream, ShardId(0)).ok()?);
        (!table.has_ended()).then_some((stream, table))
    }

    /// Coordinates the groups for as long as this broker leads their shard. It returns early if the groups cannot be loaded yet.
    async fn serve(&self, stream: Arc<Stream>, table: ShardTable) {
        if let Err(error) = migration::import(self, &stream, &table).await {
            return tracing::debug!(
                error.message,
                "Kafka's groups are not copied to their quorum stream yet"
            );
        }
        let next_connection = self.number_connection();
        // A large table would hold up the other tasks of this thread for so long that the shard gets another leader.
        let context = Arc::clone(&self.context);
        let metrics = Arc::clone(&self.metrics);
        let Ok(Ok(loaded)) = spawn_blocking(move || {
            CoordinatorState::load(&context, metrics, &stream, table, next_connection)
        })
        .await
        else {
            return;
        };
        let loaded = Arc::new(loaded);
        self.loaded.store(Some(Arc::clone(&loaded)));
        // Producers wait for these markers, so they get a task of their own. It ends with this function.
        let mut finishing = JoinSet::new();
        finishing.spawn(Arc::clone(&self.markers).finish_all(Arc::clone(&loaded)));
        let sweeps = async {
            loop {
                sleep(SWEEP_INTERVAL).await;
                // What is left is tried again the next time.
                loaded.sweep().await.ok();
            }
        };
        let capacity = async {
            loop {
                loaded.watch_capacity().await.ok();
                sleep(CAPACITY_INTERVAL).await;
            }
        };
        let ticks = async {
            while loaded.tick().is_ok() {
                sleep(TICK).await;
            }
        };
        tokio::select! {
            () = ticks => {}
            () = sweeps => {}
            () = capacity => {}
            () = migration::begin_when_possible(&self.context) => {}
        }
        loaded.close();
        self.loaded.store(None);
    }
}

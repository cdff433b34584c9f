//! The requests of transactional producers. The futures are boxed, so that the task of each connection stays small.

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use felix_broker_service::{RequestError, routing::Serve};
use felix_kafka_protocol::{
    ErrorCode,
    messages::member::Membership,
    transactions,
    transactions::{
        Begin, Caller, Init, Outcome, Partition, ProducerIdAndEpoch, ProducerIds, Refused, TransactionalId,
    },
};
use felix_wire::{ProducerEpoch, ProducerId};
use ring::digest;
use tokio::time::timeout;

use super::{Coordinator, home, state::Offset};
use crate::coordinator::requests::{FenceProducer, MarkerKind, parse_producer};

/// Timeout for the markers that open a transaction. The client then repeats its request.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The id in shards of one of Kafka's producers. It includes the client's identity, so no client can fence another's producer or have its
/// batches taken for duplicates.
pub(crate) fn shard_producer(producer_id: u64, owner: &str) -> ProducerId {
    let hash = digest::digest(
        &digest::SHA256,
        &[&producer_id.to_be_bytes(), owner.as_bytes()].concat(),
    );
    let first = hash.as_ref().first_chunk();
    ProducerId(first.map_or(0, |first| u128::from_le_bytes(*first)))
}

impl Coordinator {
    /// The number of a new connection, which has to get it before its first response. Later connections get higher ones.
    pub(crate) fn number_connection(&self) -> u64 {
        self.next_connection.fetch_add(1, SeqCst)
    }

    /// Takes an InitProducerId with a transactional id.
    pub(crate) async fn init_producer(&self, request: &Init) -> Result<ProducerIdAndEpoch, Refused> {
        request.check()?;
        let kafka = rand::random_range(0..i64::MAX);
        let in_shards = shard_producer(kafka.cast_unsigned(), &request.id.owner);
        let unused = ProducerIds { kafka, in_shards };
        let loaded = self.loaded()?;
        Box::pin(async {
            let passed = loaded.pass(&request.id, |transactions, _, now| {
                transactions.init(request, unused, now)
            });
            loaded.settle(passed.await?).await
        })
        .await
    }

    /// Takes an AddPartitionsToTxn for durable and quorum streams.
    pub(crate) async fn add_partitions(
        &self,
        caller: &Caller,
        partitions: &[(String, i32)],
    ) -> Result<(), Refused> {
        let loaded = self.loaded()?;
        let find = |(topic, index): &(String, i32)| {
            Some(Partition {
                topic: topic.clone(),
                index: *index,
                incarnation: self.context.catalogue().streams().get(topic)?.incarnation(),
            })
        };
        let partitions = partitions.iter().map(find).collect::<Option<Vec<_>>>();
        let partitions = partitions.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Box::pin(async {
            let passed = loaded.pass(&caller.id, |transactions, _, now| {
                transactions.add_partitions(caller, &partitions, now)
            });
            let passed = passed.await?;
            if let Ok(begin) = &passed.outcome
                && begin.may_precede_sync
            {
                let begin = begin.clone();
                return tokio::try_join!(loaded.settle(passed), self.begin(&begin)).map(drop);
            }
            let begin = loaded.settle(passed).await?;
            self.begin(&begin).await
        })
        .await
    }

    /// Takes an AddOffsetsToTxn.
    pub(crate) async fn add_offsets(&self, caller: &Caller, group_id: &str) -> Result<(), Refused> {
        let loaded = self.loaded()?;
        Box::pin(async {
            let passed = loaded.pass(&caller.id, |transactions, _, now| {
                transactions.add_group(caller, group_id, now)
            });
            loaded.settle(passed.await?).await
        })
        .await
    }

    /// Whether no offsets have followed the id's last AddOffsetsToTxn.
    pub(crate) fn awaits_offsets(&self, id: &TransactionalId) -> Result<bool, ErrorCode> {
        self.loaded()?
            .with_transactions(|transactions| transactions.awaits_offsets(id))
    }

    /// Whether that holds for any transaction that a former coordinator has begun.
    pub(crate) fn awaits_inherited_offsets(&self) -> Result<bool, ErrorCode> {
        self.loaded()?
            .with_transactions(|transactions| transactions.awaits_inherited_offsets())
    }

    /// Aborts the open transaction of a producer whose batch a shard of this broker will never take.
    pub(crate) async fn fence_producer(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<(), RequestError> {
        let request = FenceProducer {
            producer: producer.to_string(),
            epoch: epoch.0,
        };
        self.request(home::leader(&self.context).await?, &request).await
    }

    /// Takes a TxnOffsetCommit.
    pub(crate) async fn commit_in_transaction(
        &self,
        caller: &Caller,
        membership: &Membership,
        team: Option<&str>,
        offsets: &[Offset],
    ) -> Result<(), Refused> {
        let loaded = self.loaded()?;
        Box::pin(loaded.add_pending_offsets(caller, membership, team, offsets)).await
    }

    /// Takes an EndTxn. It returns once the outcome is synced, and the markers follow.
    pub(crate) async fn end_transaction(&self, caller: &Caller, outcome: Outcome) -> Result<(), Refused> {
        let loaded = self.loaded()?;
        Box::pin(async {
            let passed = loaded.pass(&caller.id, |transactions, _, _| transactions.end(caller, outcome));
            loaded.settle(passed.await?).await
        })
        .await
    }

    async fn begin(&self, begin: &Begin) -> Result<(), Refused> {
        let kind = if begin.is_aborted {
            MarkerKind::Abort
        } else {
            MarkerKind::Begin
        };
        let written = timeout(BEGIN_TIMEOUT, self.markers.write(&begin.markers, kind)).await;
        Ok(written.unwrap_or(Err(transactions::BUSY))?)
    }
}

impl Serve<Coordinator> for FenceProducer {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let producer = parse_producer(&self.producer)?;
        let loaded = coordinator.loaded()?;
        loaded.with_transactions(|transactions| {
            transactions.fence_for_shard(producer, ProducerEpoch(self.epoch))
        })?;
        Ok(loaded.sync().await?)
    }
}

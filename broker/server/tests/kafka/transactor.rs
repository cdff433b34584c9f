//! A transactional producer that retries nothing but a batch, once.

use std::ops::Range;

use kafka_protocol::{
    ResponseError,
    messages::{
        AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest,
        InitProducerIdRequest, TopicName, TransactionalId, TxnOffsetCommitRequest,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    records::Record,
};

use super::{
    client::{Kafka, batch, outcome},
    member::Member,
};
use crate::authentication::setup::until;

pub(crate) const COMMIT: bool = true;
pub(crate) const ABORT: bool = false;

pub(crate) struct Transactor {
    /// Has the connection, the version, the partition, and the group whose offsets it commits.
    pub(crate) member: Member,
    pub(crate) name: TransactionalId,
    pub(crate) timeout_ms: i32,
    pub(crate) id: i64,
    pub(crate) epoch: i16,
    /// That of its next record.
    pub(crate) sequence: i32,
}

impl Transactor {
    pub(crate) fn new(kafka: Kafka, name: &'static str) -> Self {
        Self {
            member: Member::new(kafka, "billing"),
            name: TransactionalId(name.into()),
            timeout_ms: 600_000,
            id: -1,
            epoch: -1,
            sequence: 0,
        }
    }

    /// Waits until the one broker coordinates, and gets an epoch.
    pub(crate) async fn ready(kafka: Kafka, name: &'static str) -> Self {
        let mut producer = Self::new(kafka, name);
        producer.coordinator().await.unwrap();
        until(async || match producer.init().await {
            Ok(()) => true,
            Err(ResponseError::CoordinatorLoadInProgress | ResponseError::NotCoordinator) => false,
            Err(error) => panic!("{error}"),
        })
        .await;
        producer
    }

    /// Host and port.
    pub(crate) async fn coordinator(&mut self) -> Result<String, ResponseError> {
        let request = FindCoordinatorRequest::default()
            .with_key_type(1)
            .with_key(self.name.0.clone());
        let found = self.member.kafka.call(&request, 3).await;
        outcome(found.error_code, format!("{}:{}", found.host, found.port))
    }

    pub(crate) async fn init(&mut self) -> Result<(), ResponseError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.name.clone()))
            .with_transaction_timeout_ms(self.timeout_ms);
        let response = self.member.call(&request).await;
        outcome(response.error_code, ())?;
        self.id = response.producer_id.0;
        self.epoch = response.producer_epoch;
        self.sequence = 0;
        Ok(())
    }

    /// Returns the error of each partition.
    pub(crate) async fn add_all(&mut self, partitions: &[(&'static str, i32)]) -> Vec<Option<ResponseError>> {
        let topics = partitions.iter().map(|&(topic, index)| {
            AddPartitionsToTxnTopic::default()
                .with_name(TopicName(topic.into()))
                .with_partitions(vec![index])
        });
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name.clone())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(topics.collect());
        let topics = self.member.call(&request).await.results_by_topic_v3_and_below;
        let codes = topics
            .iter()
            .map(|topic| topic.results_by_partition[0].partition_error_code);
        codes.map(ResponseError::try_from_code).collect()
    }

    pub(crate) async fn add(&mut self) -> Result<(), ResponseError> {
        let own = (self.member.kafka.topic, self.member.kafka.partition);
        self.add_all(&[own]).await[0].map_or(Ok(()), Err)
    }

    /// Its next batch, whose records have these numbers.
    pub(crate) fn batch(&mut self, numbers: Range<u64>) -> Vec<Record> {
        let mut records = batch(numbers, 8);
        for record in &mut records {
            record.transactional = true;
            record.producer_id = self.id;
            record.producer_epoch = self.epoch;
            record.sequence = self.sequence;
            self.sequence += 1;
        }
        records
    }

    pub(crate) async fn produce(&mut self, numbers: Range<u64>) -> Result<i64, ResponseError> {
        let records = self.batch(numbers);
        produce_with_retry(&mut self.member.kafka, &records).await
    }

    /// Adds its partition, writes these records, and returns the offset of the first.
    pub(crate) async fn write(&mut self, numbers: Range<u64>) -> i64 {
        self.add().await.unwrap();
        self.produce(numbers).await.unwrap()
    }

    pub(crate) async fn add_group(&mut self) -> Result<(), ResponseError> {
        let member = &mut self.member;
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(member.group.clone());
        outcome(member.call(&request).await.error_code, ())
    }

    pub(crate) async fn send_offset(&mut self, offset: i64) -> Result<(), ResponseError> {
        self.add_group().await?;
        let request = self.offset_request(offset);
        let response = self.member.call(&request).await;
        outcome(response.topics[0].partitions[0].error_code, ())
    }

    pub(crate) fn offset_request(&self, offset: i64) -> TxnOffsetCommitRequest {
        let member = &self.member;
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(member.kafka.partition)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(member.metadata.clone()));
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(TopicName(member.kafka.topic.into()))
            .with_partitions(vec![partition]);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(member.group.clone())
            .with_generation_id(member.generation)
            .with_member_id(member.id.clone())
            .with_topics(vec![topic])
    }

    pub(crate) fn end_request(&self, commits: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commits)
    }

    pub(crate) async fn end(&mut self, commits: bool) -> Result<(), ResponseError> {
        let request = self.end_request(commits);
        outcome(self.member.call(&request).await.error_code, ())
    }
}

/// After an abort, a shard asks for one retry.
pub(crate) async fn produce_with_retry(kafka: &mut Kafka, records: &[Record]) -> Result<i64, ResponseError> {
    match kafka.produce(records).await {
        Err(ResponseError::RequestTimedOut) => kafka.produce(records).await,
        outcome => outcome,
    }
}

/// Waits until no record is behind an open transaction, and returns the numbers of the committed ones.
pub(crate) async fn read_settled(kafka: &mut Kafka) -> Vec<u64> {
    kafka.reads_committed = true;
    until(async || {
        let fetched = kafka.fetch(0).await.unwrap();
        fetched.last_stable_offset == fetched.high_watermark
    })
    .await;
    kafka.read_all().await
}

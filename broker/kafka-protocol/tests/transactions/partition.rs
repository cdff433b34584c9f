//! What the server does around the shard of a partition, and a reader of its committed records.

use std::collections::BTreeMap;

use bytes::BytesMut;
use felix_core::{
    Delivery, Effect, Marker, MarkerStep, Outcome, Publish, PublisherId, Shard, Source, TransactionRefusal,
};
use felix_kafka_protocol::{ErrorCode, transactions::ProducerIdAndEpoch};
use felix_wire::{Batch, BatchBuilder, IncomingBatch, Offset, Origin, ProducerEpoch, Sequence};

use super::{
    coordinator::shard_producer,
    history::Write,
    log::{Leader, Log, NOW},
    network::{MarkerRequest, Message, Network, Produce, Sender, TABLE},
};

/// Far shorter than the server's, so that questions race with everything.
const QUESTION_INTERVAL: u64 = 16;

/// What waits for a sync.
#[derive(Default)]
struct Waiting {
    markers: Vec<MarkerRequest>,
    batches: BTreeMap<PublisherId, PendingBatch>,
}

struct PendingBatch {
    instance: ProducerIdAndEpoch,
    origin: Origin,
    published: Publish,
}

pub(super) struct PartitionLeaders {
    log: Log<Waiting>,
    reader: Reader,
}

impl PartitionLeaders {
    pub(super) fn new(index: usize, network: &mut Network) -> Self {
        Self {
            log: Log::new(index, |_, _| Waiting::default(), network),
            reader: Reader::default(),
        }
    }

    pub(super) fn produce(
        &mut self,
        broker: usize,
        sender: &Sender,
        request: Produce,
        network: &mut Network,
    ) {
        let Some(leader) = &mut self.log.leaders[broker] else {
            return network.respond(sender.correlation, Err(ErrorCode::NotLeaderOrFollower));
        };
        let instance = sender.caller.instance;
        let origin = Origin {
            producer: shard_producer(instance.producer_id),
            epoch: ProducerEpoch(instance.epoch.try_into().unwrap()),
            sequence: Sequence(request.sequence),
        };
        let mut builder = BatchBuilder::new(BytesMut::new(), 1024);
        builder
            .push(NOW, None, [].into_iter(), &request.write.encode())
            .unwrap();
        let sealed = builder.seal(origin).unwrap();
        let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1024).unwrap();
        let batch = batch.in_transaction(sender.caller.connection);
        let publisher = PublisherId(sender.correlation);
        leader
            .shard
            .open_publisher(origin.producer, origin.epoch, request.sequence > 0);
        let published = leader.shard.publish(publisher, batch, NOW, &mut leader.effects);
        assert!(!matches!(published, Publish::Wait(_)), "the ring is too small");
        let pending = PendingBatch {
            instance,
            origin,
            published,
        };
        leader.state.batches.insert(publisher, pending);
        leader.shard.close_publisher(origin.producer, NOW);
        leader.run_effects(network);
    }

    pub(super) fn take_marker(&mut self, broker: usize, request: MarkerRequest) {
        if let Some(leader) = &mut self.log.leaders[broker] {
            leader.state.markers.push(request);
        }
    }

    pub(super) fn step(&mut self, network: &mut Network) {
        self.log.step(network);
        for leader in self.log.leaders.iter_mut().flatten() {
            leader.run_effects(network);
            for request in std::mem::take(&mut leader.state.markers) {
                leader.write_marker(request, network);
            }
            if network.now.is_multiple_of(QUESTION_INTERVAL) {
                leader.ask_coordinator(self.log.number, network);
            }
            self.reader.read(&leader.shard, &self.log.synced);
        }
    }

    /// What readers have got, once all transactions should have ended.
    pub(super) fn committed_records(&self) -> Vec<Write> {
        let shard = self.log.recover();
        assert_eq!(shard.stable_offset(), shard.tail(), "a hanging transaction");
        let mut late = Reader::default();
        late.read(&shard, &self.log.synced);
        assert_eq!(
            self.reader.records, late.records,
            "a replay differs from what a reader has got at once"
        );
        late.records
    }
}

impl Leader<Waiting> {
    fn run_effects(&mut self, network: &mut Network) {
        for effect in self.effects.drain(..) {
            if let Effect::Write(batch) = effect {
                self.unsynced.push(batch);
            } else if let Effect::Ack { publisher, entry } = effect {
                let batch = self.state.batches.remove(&publisher).unwrap();
                let response = match (entry, batch.published) {
                    (Ok(_), _) => Ok(batch.instance),
                    (Err(_), Publish::Refused(TransactionRefusal::MayBeLate)) => {
                        network.count("batch to retry");
                        Err(ErrorCode::RequestTimedOut)
                    }
                    (Err(_), Publish::Refused(TransactionRefusal::CannotCommit)) => {
                        network.send_to_leader(TABLE, &Message::Fence(batch.origin));
                        Err(ErrorCode::RequestTimedOut)
                    }
                    (Err(_), _) => Err(ErrorCode::InvalidTxnState),
                };
                network.respond(publisher.0, response);
            }
        }
    }

    fn write_marker(&mut self, request: MarkerRequest, network: &mut Network) {
        loop {
            match self
                .shard
                .prepare_marker(request.transaction, request.marker, NOW)
            {
                MarkerStep::Append(batch) => self.append_control(batch),
                // The request times out.
                MarkerStep::Wait if network.chance(0.05) => return,
                MarkerStep::Wait => return self.state.markers.push(request),
                MarkerStep::Done => break,
            }
        }
        if let Some((broker, task)) = request.waiter {
            let partition = request.partition;
            network.send(broker, &Message::Marked { task, partition });
        }
    }

    fn ask_coordinator(&self, partition: usize, network: &mut Network) {
        for open in self.shard.open_transactions() {
            let abort = MarkerRequest {
                partition,
                transaction: open.transaction,
                marker: Marker::End(Outcome::Abort),
                waiter: None,
            };
            network.send_to_leader(TABLE, &Message::Question(abort));
        }
    }
}

#[derive(Default)]
struct Reader {
    position: Offset,
    records: Vec<Write>,
}

impl Reader {
    /// Each batch of `log` has one offset.
    fn read(&mut self, shard: &Shard, log: &[Batch]) {
        let mut deliveries = Vec::new();
        if shard.read(self.position, u64::MAX, &mut deliveries) == Source::Log {
            let mut read = shard.committed_read(self.position, log[self.position.0 as usize..].to_vec());
            while let Some(page) = read.wanted_page() {
                read.take_page(log.get(page.0 as usize));
            }
            deliveries = read.into_deliveries();
        }
        for delivery in deliveries {
            let Delivery::Batch { from, to, batch } = delivery else {
                panic!("a reader has got a gap");
            };
            assert_eq!(from, self.position);
            self.position = to;
            if !batch.header().control {
                let records = batch.try_records().unwrap();
                self.records
                    .extend(records.map(|record| Write::decode(record.unwrap().value)));
            }
        }
    }
}

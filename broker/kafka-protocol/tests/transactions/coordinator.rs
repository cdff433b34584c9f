//! What the server does around [`Transactions`]: it stores changes, sends markers, and responds.

use std::{collections::BTreeMap, time::Duration};

use felix_core::{Marker, Shard, TableChange, Transaction};
use felix_kafka_protocol::{
    ErrorCode,
    groups::{Now, stored::Key},
    transactions::{
        Account, Begin, Cause, Decision, Init, Markers, Outcome, Partition, ProducerIdAndEpoch, ProducerIds,
        Refused, Transactions,
    },
};
use felix_wire::{Offset, Origin, ProducerEpoch, ProducerId};

use super::{
    TRANSACTION_TIMEOUT_MS,
    history::Write,
    log::{INCARNATION, Leader, Log, NOW},
    network::{MarkerRequest, Message, Network, Request, Response, Sender, TABLE},
};

const GROUP: &str = "group";
const TICK: u64 = 25;
const RETRY_PAUSE: u64 = 10;
const REQUEST_TIMEOUT: u64 = 60;

pub(super) fn shard_producer(producer_id: i64) -> ProducerId {
    ProducerId(producer_id.try_into().unwrap())
}

fn now(network: &Network) -> Now {
    Now {
        session: Duration::from_millis(network.now),
        // Nothing that the simulation checks may depend on a wall clock that works.
        wall_ms: 0,
    }
}

/// Waits for a sync of the table and for markers.
struct Task {
    table_end: Offset,
    markers: Vec<MarkerRequest>,
    may_precede_sync: bool,
    began_at: u64,
    sends_at: u64,
    then: Completion,
}

enum Completion {
    Respond(u64, Response),
    Finish(Decision),
    AbortOrphan(MarkerRequest),
}

struct Coordinator {
    transactions: Transactions,
    tasks: BTreeMap<u64, Task>,
}

pub(super) struct Coordinators(Log<Coordinator>);

impl Coordinators {
    pub(super) fn new(network: &mut Network) -> Self {
        let load = |shard: &Shard, network: &mut Network| Coordinator {
            transactions: Transactions::load(
                shard.table().with_prefix(&[]),
                network.next_number(),
                now(network),
            ),
            tasks: BTreeMap::new(),
        };
        Self(Log::new(TABLE, load, network))
    }

    pub(super) fn serve(&mut self, broker: usize, sender: &Sender, request: Request, network: &mut Network) {
        let Some(leader) = &mut self.0.leaders[broker] else {
            return network.respond(sender.correlation, Err(ErrorCode::NotCoordinator));
        };
        let (response, begin) = match pass(&mut leader.state.transactions, sender, request, network) {
            Ok((instance, begin)) => (Ok(instance), begin),
            Err(Refused::Code(error)) => (Err(error), None),
            Err(Refused::StaleConnection) => {
                if matches!(request, Request::End(_)) {
                    network.count("late EndTxn");
                }
                return network.close(sender.caller.connection);
            }
        };
        if leader.state.transactions.next_unstored().is_none() {
            leader.change_table(&[]);
        }
        leader.store();
        let task = leader.start(Completion::Respond(sender.correlation, response), network);
        if let Some(begin) = begin {
            let marker = if begin.is_aborted {
                network.count("partition after a timeout");
                Marker::End(felix_core::Outcome::Abort)
            } else {
                Marker::Begin
            };
            task.markers = requests(&begin.markers, marker);
            task.may_precede_sync = begin.may_precede_sync;
        }
    }

    pub(super) fn note_marked(&mut self, broker: usize, task: u64, partition: usize) {
        if let Some(leader) = &mut self.0.leaders[broker]
            && let Some(task) = leader.state.tasks.get_mut(&task)
        {
            task.markers.retain(|marker| marker.partition != partition);
        }
    }

    pub(super) fn answer(&mut self, broker: usize, abort: MarkerRequest, network: &mut Network) {
        let Transaction { producer, number, .. } = abort.transaction;
        if let Some(leader) = &mut self.0.leaders[broker]
            && !leader.state.transactions.is_unfinished(producer, number)
        {
            leader.change_table(&[]);
            leader.start(Completion::AbortOrphan(abort), network);
        }
    }

    pub(super) fn fence(&mut self, broker: usize, origin: Origin) {
        if let Some(leader) = &mut self.0.leaders[broker] {
            leader
                .state
                .transactions
                .fence_for_shard(origin.producer, origin.epoch);
            leader.store();
        }
    }

    pub(super) fn step(&mut self, network: &mut Network) {
        for (broker, leader) in self.0.leaders.iter_mut().enumerate() {
            let Some(leader) = leader else { continue };
            if network.now.is_multiple_of(TICK) {
                leader.state.transactions.tick(now(network));
                leader.store();
            }
            for decision in leader.state.transactions.take_decisions() {
                leader.start_finishing(decision, network);
            }
            leader.run_tasks(broker, network);
            leader.effects.clear();
        }
        self.0.step(network);
    }

    /// Every offset that the group has had, once all transactions should have ended.
    pub(super) fn committed_offsets(&self) -> Vec<Write> {
        let prefix = Key::of_group(GROUP);
        let mut shard = self.0.empty_shard();
        let mut latest = BTreeMap::new();
        let mut committed = Vec::new();
        for batch in &self.0.synced {
            shard.replay_batch(batch);
            for (key, value) in shard.table().with_prefix(&prefix) {
                let write = Write::decode(value);
                if latest.insert(key.to_vec(), write) != Some(write) {
                    committed.push(write);
                }
            }
        }
        let transactions = Transactions::load(shard.table().with_prefix(&[]), 0, Now::default());
        assert_eq!(
            transactions.describe(|_, state| state.is_unfinished()),
            [],
            "a hanging transaction"
        );
        assert_eq!(
            transactions.pending_offsets(&prefix).count(),
            0,
            "hanging offsets"
        );
        committed
    }
}

impl Leader<Coordinator> {
    fn change_table(&mut self, changes: &[TableChange]) {
        self.append_control(self.shard.table().prepare(changes, u64::MAX, NOW).unwrap());
    }

    fn store(&mut self) {
        while let Some(changes) = self.state.transactions.next_unstored().map(<[_]>::to_vec) {
            self.change_table(&changes);
            self.state.transactions.mark_stored();
        }
    }

    fn start(&mut self, then: Completion, network: &mut Network) -> &mut Task {
        let task = Task {
            table_end: self.shard.end(),
            markers: Vec::new(),
            may_precede_sync: false,
            began_at: network.now,
            sends_at: network.now,
            then,
        };
        self.state.tasks.entry(network.next_number()).or_insert(task)
    }

    fn start_finishing(&mut self, decision: Decision, network: &mut Network) {
        match decision.cause {
            Cause::Timeout => network.count("timeout"),
            Cause::Shard => network.count("fenced by a shard"),
            Cause::FormerCoordinator => network.count("inherited decision"),
            Cause::Producer | Cause::Successor | Cause::Administrator => {}
        }
        let outcome = match decision.outcome {
            Outcome::Commit => felix_core::Outcome::Commit,
            Outcome::Abort => felix_core::Outcome::Abort,
        };
        let markers = requests(&decision.markers, Marker::End(outcome));
        self.start(Completion::Finish(decision), network).markers = markers;
    }

    fn run_tasks(&mut self, broker: usize, network: &mut Network) {
        let Coordinator { transactions, tasks } = &mut self.state;
        tasks.retain(|number, task| {
            let is_synced = self.shard.tail() >= task.table_end;
            if (is_synced || task.may_precede_sync) && network.now >= task.sends_at {
                task.sends_at = network.now + RETRY_PAUSE;
                for marker in &mut task.markers {
                    marker.waiter = Some((broker, *number));
                    network.send_to_leader(marker.partition, &Message::Marker(*marker));
                }
            }
            if !is_synced || !task.markers.is_empty() {
                return matches!(task.then, Completion::Finish(_))
                    || network.now < task.began_at + REQUEST_TIMEOUT;
            }
            match &task.then {
                Completion::Respond(correlation, response) => network.respond(*correlation, *response),
                Completion::Finish(decision) => transactions.finish(decision),
                Completion::AbortOrphan(abort) => {
                    network.count("abort after a question");
                    network.send_to_leader(abort.partition, &Message::Marker(*abort));
                }
            }
            false
        });
    }
}

fn pass(
    transactions: &mut Transactions,
    Sender { caller, .. }: &Sender,
    request: Request,
    network: &mut Network,
) -> Result<(ProducerIdAndEpoch, Option<Begin>), Refused> {
    let now = now(network);
    match request {
        Request::Init(current) => {
            let init = Init {
                id: caller.id.clone(),
                account: Account::default(),
                timeout_ms: TRANSACTION_TIMEOUT_MS,
                current,
                connection: caller.connection,
            };
            let kafka = network.next_number().cast_signed();
            let in_shards = shard_producer(kafka);
            return Ok((
                transactions.init(&init, ProducerIds { kafka, in_shards }, now)?,
                None,
            ));
        }
        Request::AddPartition(index) => {
            let partition = Partition {
                topic: "output".into(),
                index: index.try_into().unwrap(),
                incarnation: INCARNATION,
            };
            let begin = transactions.add_partitions(caller, &[partition], now)?;
            return Ok((caller.instance, Some(begin)));
        }
        Request::AddGroup => transactions.add_group(caller, GROUP, now)?,
        Request::Offset { partition, write } => {
            let key = Key::of_partition(GROUP, "input", partition.try_into().unwrap());
            transactions.add_offsets(caller, GROUP, || Ok(vec![(key, write.encode())]))?;
        }
        Request::End(outcome) => transactions.end(caller, outcome)?,
        Request::Produce(_) => panic!("a batch has reached the coordinator"),
    }
    Ok((caller.instance, None))
}

fn requests(markers: &Markers, marker: Marker) -> Vec<MarkerRequest> {
    let request = |partition: &Partition| MarkerRequest {
        partition: partition.index.try_into().unwrap(),
        transaction: Transaction {
            producer: markers.producer,
            kafka_id: markers.instance.producer_id,
            epoch: ProducerEpoch(markers.instance.epoch.try_into().unwrap()),
            number: markers.number,
            follows_abort: markers.follows_abort,
        },
        marker,
        waiter: None,
    };
    markers.partitions.iter().map(request).collect()
}

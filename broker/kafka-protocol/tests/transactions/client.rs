//! A transactional producer. Like Kafka's clients, it leaves a connection when a request times out, and commits only what was acknowledged.

use std::collections::{BTreeMap, VecDeque};

use felix_kafka_protocol::{
    ErrorCode,
    transactions::{Caller, Outcome, ProducerIdAndEpoch, TransactionalId},
};

use super::{
    PARTITIONS, TRANSACTION_TIMEOUT_MS,
    history::History,
    network::{Network, Produce, Request, Response, TABLE},
};

const REQUEST_TIMEOUT: u64 = 18;

/// What a client does after it has aborted because of an error.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recovery {
    RaiseEpoch,
    /// It uses the sequences of batches without an ack again.
    ReuseSequences,
    SkipSequences,
}

/// A broker, and which of the connections to it.
type Route = (usize, u8);

struct InFlight {
    route: Route,
    correlations: Vec<u64>,
    deadline: u64,
}

pub(super) struct Client {
    id: TransactionalId,
    recovery: Recovery,
    /// Java's client has one connection to a broker, and others have one for each purpose.
    shares_connections: bool,
    connections: BTreeMap<Route, u64>,
    instance: ProducerIdAndEpoch,
    sequences: [u64; PARTITIONS],
    attempt: usize,
    /// The requests of each element are sent together, once those before have succeeded.
    plan: VecDeque<Vec<Request>>,
    in_flight: Option<InFlight>,
    paused_until: u64,
}

impl Client {
    pub(super) fn new(name: &str, network: &mut Network) -> Self {
        Self {
            id: TransactionalId {
                owner: String::new(),
                name: name.into(),
            },
            recovery: [
                Recovery::RaiseEpoch,
                Recovery::ReuseSequences,
                Recovery::SkipSequences,
            ][network.below(3)],
            shares_connections: network.chance(0.5),
            connections: BTreeMap::new(),
            instance: ProducerIdAndEpoch {
                producer_id: -1,
                epoch: -1,
            },
            sequences: [0; PARTITIONS],
            attempt: 0,
            plan: [vec![Request::Init(None)]].into(),
            in_flight: None,
            paused_until: 0,
        }
    }

    pub(super) fn step(&mut self, network: &mut Network, history: &mut History) {
        if network.now < self.paused_until {
            return;
        }
        if network.chance(0.0003) {
            return self.pause(network);
        }
        if let Some(in_flight) = &self.in_flight {
            let responses = in_flight.correlations.iter().map(|id| network.response(*id));
            if let Some(responses) = responses.collect::<Option<Vec<_>>>() {
                let response = responses.into_iter().reduce(Result::and).unwrap();
                self.take_response(response, network, history);
            } else if network.now >= in_flight.deadline {
                self.time_out(in_flight.route, network);
            } else {
                return;
            }
            self.in_flight = None;
            return;
        }
        if self.plan.is_empty() {
            self.plan_transaction(network, history);
        }
        self.send(network, history);
    }

    fn plan_transaction(&mut self, network: &mut Network, history: &mut History) {
        self.attempt = history.begin();
        while self.plan.is_empty() {
            for partition in 0..PARTITIONS {
                if network.chance(0.6) {
                    let batch = |sequence| {
                        let write = history.write(self.attempt);
                        Request::Produce(Produce {
                            partition,
                            sequence,
                            write,
                        })
                    };
                    let batches = (self.sequences[partition]..)
                        .take(1 + network.below(2))
                        .map(batch)
                        .collect();
                    self.plan
                        .extend([vec![Request::AddPartition(partition)], batches]);
                }
                if network.chance(0.4) {
                    let write = history.write(self.attempt);
                    self.plan.extend([
                        vec![Request::AddGroup],
                        vec![Request::Offset { partition, write }],
                    ]);
                }
            }
        }
        let outcome = if network.chance(0.8) {
            Outcome::Commit
        } else {
            Outcome::Abort
        };
        self.plan.push_back(vec![Request::End(outcome)]);
    }

    fn send(&mut self, network: &mut Network, history: &mut History) {
        let requests = &self.plan[0];
        let (log, purpose) = match requests[0] {
            Request::Produce(batch) => (batch.partition, 1),
            Request::Offset { .. } => (TABLE, 2),
            Request::Init(_) | Request::AddPartition(_) | Request::AddGroup | Request::End(_) => (TABLE, 0),
        };
        if matches!(requests[0], Request::End(Outcome::Commit)) {
            history.note_commit_request(self.attempt, self.instance);
        }
        let broker = network.look_up(log);
        let route = (broker, if self.shares_connections { 0 } else { purpose });
        let caller = Caller {
            id: self.id.clone(),
            instance: self.instance,
            resumes_after_timeout: self.recovery != Recovery::SkipSequences,
            connection: *self
                .connections
                .entry(route)
                .or_insert_with(|| network.next_number()),
        };
        let sent = requests
            .iter()
            .map(|request| network.request(broker, caller.clone(), *request));
        self.in_flight = Some(InFlight {
            route,
            correlations: sent.collect(),
            deadline: network.now + REQUEST_TIMEOUT,
        });
    }

    fn take_response(&mut self, response: Response, network: &mut Network, history: &mut History) {
        match response {
            Ok(instance) => self.advance(instance, network, history),
            Err(
                ErrorCode::NotCoordinator
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::RequestTimedOut
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::ConcurrentTransactions,
            ) => {}
            Err(error @ (ErrorCode::ProducerFenced | ErrorCode::UnknownProducerId)) => {
                network.count("fenced");
                if error == ErrorCode::ProducerFenced
                    && matches!(self.plan[0][0], Request::End(Outcome::Commit))
                {
                    history.note_outcome(self.attempt, Outcome::Abort);
                }
                if matches!(self.plan[0][0], Request::Init(_)) {
                    *self = Self::new(&self.id.name, network);
                    self.pause(network);
                } else {
                    self.plan = [vec![Request::Init(Some(self.instance))]].into();
                }
            }
            Err(error) => {
                let is_commit = matches!(self.plan[0][0], Request::End(Outcome::Commit));
                assert!(!is_commit, "a commit has failed with {error:?}");
                if matches!(self.plan[0][0], Request::End(_)) || network.chance(0.3) {
                    *self = Self::new(&self.id.name, network);
                } else {
                    self.give_up();
                }
            }
        }
    }

    fn advance(&mut self, instance: ProducerIdAndEpoch, network: &mut Network, history: &mut History) {
        for request in self.plan.pop_front().unwrap() {
            match request {
                Request::Init(_) => {
                    history.note_instance(instance);
                    self.instance = instance;
                    self.sequences = [0; PARTITIONS];
                }
                Request::Produce(batch) => self.sequences[batch.partition] += 1,
                Request::End(outcome) => {
                    history.note_outcome(self.attempt, outcome);
                    network.count(if outcome == Outcome::Commit {
                        "committed"
                    } else {
                        "aborted"
                    });
                }
                Request::AddPartition(_) | Request::AddGroup | Request::Offset { .. } => {}
            }
        }
    }

    fn time_out(&mut self, route: Route, network: &mut Network) {
        let connection = self.connections.remove(&route).unwrap();
        if network.chance(0.2) {
            network.close(connection);
        }
        let gives_up = match self.plan[0][0] {
            Request::Init(_) | Request::End(Outcome::Abort) => false,
            Request::End(Outcome::Commit) => {
                network.count("unknown outcome");
                network.chance(0.1)
            }
            Request::AddPartition(_) | Request::AddGroup => network.chance(0.1),
            Request::Produce(_) | Request::Offset { .. } => network.chance(0.5),
        };
        if gives_up {
            self.give_up();
        }
    }

    fn give_up(&mut self) {
        if let Request::Produce(batch) = self.plan[0][0]
            && self.recovery == Recovery::SkipSequences
        {
            self.sequences[batch.partition] += self.plan[0].len() as u64;
        }
        self.plan = [vec![Request::End(Outcome::Abort)]].into();
        if self.recovery == Recovery::RaiseEpoch {
            self.plan.push_back(vec![Request::Init(Some(self.instance))]);
        }
    }

    fn pause(&mut self, network: &mut Network) {
        self.paused_until = network.now + network.below(2 * TRANSACTION_TIMEOUT_MS as usize) as u64;
    }
}

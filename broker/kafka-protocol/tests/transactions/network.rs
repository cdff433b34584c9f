//! Time, chance and messages. A client's connection keeps its order, also after the client has left it. Messages between brokers keep none.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use felix_core::{Marker, Transaction};
use felix_kafka_protocol::{
    ErrorCode,
    transactions::{Caller, Outcome, ProducerIdAndEpoch},
};
use felix_wire::Origin;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{BROKERS, PARTITIONS, history::Write};

/// The number of the coordinator's log. The others are those of the partitions.
pub(super) const TABLE: usize = PARTITIONS;
const MAX_DELAY: u64 = 600;

#[derive(Clone, Copy, Debug)]
pub(super) struct Produce {
    pub(super) partition: usize,
    pub(super) sequence: u64,
    pub(super) write: Write,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    Init(Option<ProducerIdAndEpoch>),
    AddPartition(usize),
    Produce(Produce),
    AddGroup,
    Offset { partition: usize, write: Write },
    End(Outcome),
}

/// The producer's instance, or an error.
pub(super) type Response = Result<ProducerIdAndEpoch, ErrorCode>;

#[derive(Clone, Debug)]
pub(super) struct Sender {
    pub(super) caller: Caller,
    pub(super) correlation: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct MarkerRequest {
    pub(super) partition: usize,
    pub(super) transaction: Transaction,
    pub(super) marker: Marker,
    /// The broker and its task that wait for the sync.
    pub(super) waiter: Option<(usize, u64)>,
}

#[derive(Clone, Debug)]
pub(super) enum Message {
    Request(Sender, Request),
    Marker(MarkerRequest),
    Marked {
        task: u64,
        partition: usize,
    },
    /// A shard asks whether it has to write this abort.
    Question(MarkerRequest),
    /// A shard will never take this batch.
    Fence(Origin),
}

pub(super) struct Network {
    pub(super) now: u64,
    /// By log, the broker that can sync it.
    pub(super) leaders: [usize; PARTITIONS + 1],
    pub(super) cases: BTreeMap<&'static str, u64>,
    random: SmallRng,
    is_traced: bool,
    fault_rate: f64,
    failover_rate: f64,
    faults_ended_at: u64,
    last_number: u64,
    /// With their broker, by the time of their arrival and then that of their sending.
    messages: BTreeMap<(u64, u64), (usize, Message)>,
    /// By connection, when its last request arrives.
    last_arrivals: BTreeMap<u64, u64>,
    closed: BTreeSet<u64>,
    responses: BTreeMap<u64, Response>,
}

impl Network {
    pub(super) fn new(seed: u64, is_traced: bool) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        Self {
            now: 0,
            leaders: Default::default(),
            cases: BTreeMap::new(),
            is_traced,
            fault_rate: [0.01, 0.04, 0.1][random.random_range(0..3)],
            failover_rate: [0.0005, 0.003, 0.015][random.random_range(0..3)],
            faults_ended_at: 0,
            random,
            last_number: 0,
            messages: BTreeMap::new(),
            last_arrivals: BTreeMap::new(),
            closed: BTreeSet::new(),
            responses: BTreeMap::new(),
        }
    }

    pub(super) fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    pub(super) fn draw_fault(&mut self) -> bool {
        self.chance(self.fault_rate)
    }

    pub(super) fn draw_failover(&mut self) -> bool {
        self.chance(self.failover_rate)
    }

    pub(super) const fn end_faults(&mut self) {
        self.fault_rate = 0.0;
        self.failover_rate = 0.0;
        self.faults_ended_at = self.now;
    }

    pub(super) const fn has_late_messages(&self) -> bool {
        self.now <= self.faults_ended_at + MAX_DELAY
    }

    /// A higher number at each call.
    pub(super) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn count(&mut self, case: &'static str) {
        self.trace(format_args!("{case}"));
        *self.cases.entry(case).or_default() += 1;
    }

    pub(super) fn trace(&self, event: fmt::Arguments<'_>) {
        if self.is_traced {
            println!("{:5} {event}", self.now);
        }
    }

    /// The broker that somebody takes for the leader of a log.
    pub(super) fn look_up(&mut self, log: usize) -> usize {
        if self.draw_fault() {
            self.below(BROKERS)
        } else {
            self.leaders[log]
        }
    }

    /// Sends a client's request, and returns its correlation id.
    pub(super) fn request(&mut self, broker: usize, caller: Caller, request: Request) -> u64 {
        let correlation = self.next_number();
        let drawn = self.draw_arrival();
        let arrival = self.last_arrivals.entry(caller.connection).or_default();
        *arrival = drawn.max(*arrival);
        let message = Message::Request(Sender { caller, correlation }, request);
        self.messages.insert((*arrival, correlation), (broker, message));
        correlation
    }

    pub(super) fn respond(&mut self, correlation: u64, response: Response) {
        if !self.draw_fault() {
            self.trace(format_args!("response {correlation}: {response:?}"));
            self.responses.insert(correlation, response);
        }
    }

    pub(super) fn response(&self, correlation: u64) -> Option<Response> {
        self.responses.get(&correlation).copied()
    }

    /// Drops the further requests of a connection.
    pub(super) fn close(&mut self, connection: u64) {
        self.closed.insert(connection);
    }

    /// Sends a broker's message, which may be lost or doubled.
    pub(super) fn send(&mut self, broker: usize, message: &Message) {
        let copies = if self.draw_fault() { 2 * self.below(2) } else { 1 };
        for _ in 0..copies {
            let key = (self.draw_arrival(), self.next_number());
            self.messages.insert(key, (broker, message.clone()));
        }
    }

    pub(super) fn send_to_leader(&mut self, log: usize, message: &Message) {
        let broker = self.look_up(log);
        self.send(broker, message);
    }

    /// A message that arrives now, with its broker.
    pub(super) fn next_message(&mut self) -> Option<(usize, Message)> {
        loop {
            let due = self
                .messages
                .first_entry()
                .filter(|first| first.key().0 <= self.now)?;
            let (broker, message) = due.remove();
            if !matches!(&message, Message::Request(sender, _) if self.closed.contains(&sender.caller.connection))
            {
                self.trace(format_args!("broker {broker} gets {message:?}"));
                return Some((broker, message));
            }
        }
    }

    /// Most late requests arrive within the next two transactions of their producer.
    fn draw_arrival(&mut self) -> u64 {
        let mut longest = 2;
        if self.draw_fault() {
            longest = if self.chance(0.8) { 70 } else { MAX_DELAY };
        }
        self.now + self.random.random_range(1..=longest)
    }
}

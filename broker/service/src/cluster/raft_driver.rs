//! The thread that drives this broker's Raft node for the catalogue. It feeds the node ticks and messages, writes its files, and sends its
//! messages.

use std::{
    io,
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use felix_catalogue::{Catalogue, Contact, SwapError};
use felix_catalogue_raft::{Halt, RaftNode, RollbackDetector};
use tokio::{
    sync::{oneshot, watch},
    time,
};
use tokio_util::sync::CancellationToken;

use super::{
    disk::{Disk, StoredState},
    store::CatalogueState,
};
use crate::{
    base::{fatal::essential_blocking, metrics::LogMetrics},
    peers::links::Peers,
};

/// Raft's unit of time: heartbeats come every 0.5 s, and elections begin after 1.5 to 3 s.
const TICK: Duration = Duration::from_millis(250);
/// The interval in ticks at which the file `marks` is written, if it has changed.
const MARK_TICKS: u64 = 4;
/// The interval in ticks at which an unanswered read is repeated.
const READ_TICKS: u64 = 2;
/// Timeout for a caller that waits for a leader. It is enough for an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum number of inputs that wait. Further ones are dropped, as a network might do.
const MAX_INPUTS: usize = 256;

enum Input {
    Message(u64, Vec<u8>),
    Propose(Bytes),
    Bootstrap(Contact, oneshot::Sender<()>),
    Recover(oneshot::Sender<()>),
    Retire,
    /// Somebody waits for a read, or for the thread's end.
    Wake,
}

/// The state of the Raft group as this node sees it.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Status {
    pub(crate) leader: Option<u64>,
    pub(crate) voters: Vec<u64>,
    /// There has been no leader for longer than an election takes.
    is_isolated: bool,
    halt: Option<Halt>,
}

/// The numbers of linearizable reads (Raft's ReadIndex). Any number of callers share one read.
#[derive(Clone, Copy, Default)]
struct Reads {
    wanted: u64,
    begun: u64,
    done: u64,
}

/// The handle of the thread.
pub(crate) struct RaftDriver {
    pub(crate) newest: watch::Receiver<Arc<Catalogue>>,
    pub(crate) status: watch::Receiver<Status>,
    reads: watch::Sender<Reads>,
    inputs: mpsc::SyncSender<Input>,
    stop: CancellationToken,
}

/// Identifies one run of a broker.
#[derive(Clone, Copy)]
pub(crate) struct ProcessId {
    pub(crate) node_id: u64,
    pub(crate) boot_id: u64,
}

impl RaftDriver {
    pub(crate) fn start(
        ProcessId { node_id, boot_id }: ProcessId,
        stored: StoredState,
        disk: Disk,
        peers: Arc<Peers>,
        logs: Arc<LogMetrics>,
    ) -> io::Result<Self> {
        let (inputs, queue) = mpsc::sync_channel(MAX_INPUTS);
        // The only voter has to know at once that it is one, or it would not wait for its peers to check its disk.
        let status = Status {
            voters: stored.log.voters().to_vec(),
            ..Status::default()
        };
        let thread = Thread {
            node_id,
            boot_id,
            is_registered: false,
            node: RaftNode::open(node_id, stored.log, rand::random()),
            newest: watch::Sender::new(stored.catalogue),
            status: watch::Sender::new(status),
            reads: watch::Sender::default(),
            stop: CancellationToken::new(),
            disk,
            peers,
            logs,
            log_syncs: 0,
            marks: stored.detector,
            has_written: false,
            read_id_mask: rand::random(),
            led_at: Instant::now(),
        };
        let raft = Self {
            newest: thread.newest.subscribe(),
            status: thread.status.subscribe(),
            reads: thread.reads.clone(),
            inputs,
            stop: thread.stop.clone(),
        };
        thread::Builder::new()
            .name("felix-catalogue".to_owned())
            .spawn(move || essential_blocking("catalogue", || thread.run(&queue)))?;
        Ok(raft)
    }

    pub(crate) fn receive(&self, from: u64, message: Vec<u8>) {
        self.inputs.try_send(Input::Message(from, message)).ok();
    }

    pub(crate) fn propose(&self, change: Bytes) {
        self.inputs.try_send(Input::Propose(change)).ok();
    }

    /// See [`RaftNode::retire`].
    pub(crate) fn retire(&self) {
        self.inputs.try_send(Input::Retire).ok();
    }

    /// Waits until `newest` has all changes that are committed now.
    pub(crate) async fn catch_up(&self) -> Result<(), SwapError> {
        if self.status.borrow().is_isolated {
            return Err(SwapError::NoMajority);
        }
        let mut wanted = 0;
        self.reads.send_if_modified(|reads| {
            wanted = reads.begun + 1;
            if std::mem::replace(&mut reads.wanted, wanted) < wanted {
                self.inputs.try_send(Input::Wake).ok();
            }
            false
        });
        let mut reads = self.reads.subscribe();
        let done = time::timeout(LEADER_TIMEOUT, reads.wait_for(|reads| reads.done >= wanted)).await;
        done.map(drop).map_err(|_| SwapError::NoMajority)
    }

    pub(crate) async fn bootstrap(&self, contact: Contact) -> Option<()> {
        self.ask(|done| Input::Bootstrap(contact, done)).await
    }

    pub(crate) async fn recover(&self) -> Option<()> {
        self.ask(Input::Recover).await
    }

    /// Waits until the thread ends by itself, and returns the reason.
    pub(crate) async fn halted(&self) -> String {
        self.ended().await;
        if self.stop.is_cancelled() {
            return std::future::pending().await;
        }
        let halt = self.status.borrow().halt;
        halt.map_or_else(
            || "the catalogue's thread has failed; restart the broker".to_owned(),
            |halt| halt.to_string(),
        )
    }

    pub(crate) async fn stop(&self) {
        self.stop.cancel();
        self.inputs.try_send(Input::Wake).ok();
        self.ended().await;
    }

    async fn ended(&self) {
        self.status.clone().wait_for(|_| false).await.ok();
    }

    async fn ask(&self, input: impl FnOnce(oneshot::Sender<()>) -> Input) -> Option<()> {
        let (sender, done) = oneshot::channel();
        self.inputs.try_send(input(sender)).ok()?;
        done.await.ok()
    }
}

struct Thread {
    node_id: u64,
    /// The random id of this process.
    boot_id: u64,
    /// Whether the catalogue has listed this process as running.
    is_registered: bool,
    node: RaftNode<CatalogueState>,
    newest: watch::Sender<Arc<Catalogue>>,
    status: watch::Sender<Status>,
    reads: watch::Sender<Reads>,
    stop: CancellationToken,
    disk: Disk,
    peers: Arc<Peers>,
    logs: Arc<LogMetrics>,
    /// How many syncs of this process's logs `marks` counts.
    log_syncs: u64,
    /// The contents of the file `marks`.
    marks: RollbackDetector,
    has_written: bool,
    /// Turns the number of a read into a request id that no other process uses.
    read_id_mask: u64,
    led_at: Instant,
}

impl Thread {
    fn run(mut self, queue: &mpsc::Receiver<Input>) {
        let mut ticks = 0_u64;
        let mut next_tick = Instant::now() + TICK;
        while !self.stop.is_cancelled() {
            let first = match queue.recv_timeout(next_tick.saturating_duration_since(Instant::now())) {
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                first => first.ok(),
            };
            let inputs = first.into_iter().chain(queue.try_iter().take(MAX_INPUTS));
            let callers: Vec<_> = inputs.filter_map(|input| self.step(input)).collect();
            // Missed ticks are skipped, so that a pause of this broker does not look like the silence of others.
            let is_tick = Instant::now() >= next_tick;
            if is_tick {
                ticks += 1;
                next_tick = Instant::now() + TICK;
                self.node.tick();
            }
            self.begin_read(is_tick && ticks.is_multiple_of(READ_TICKS));
            let was_registered = self.is_registered;
            if self.handle_output().is_none() {
                return self.status.send_modify(|status| status.leader = None);
            }
            for caller in callers {
                caller.send(()).ok();
            }
            if self.is_registered != was_registered || (is_tick && ticks.is_multiple_of(MARK_TICKS)) {
                self.write_marks();
            }
        }
        self.write_marks();
        self.status.send_modify(|status| status.leader = None);
    }

    /// Gives an input to the node. Returns the caller, if any, that waits until its output is handled.
    fn step(&mut self, input: Input) -> Option<oneshot::Sender<()>> {
        match input {
            Input::Message(from, message) => self.node.receive(from, &message),
            Input::Propose(change) => self.node.propose(&change),
            Input::Retire => self.node.retire(),
            Input::Wake => {}
            Input::Bootstrap(contact, caller) => {
                if self.node.log().document().is_none() {
                    let mut catalogue = Catalogue::clone(&self.newest.borrow());
                    catalogue.bootstrap(rand::random_range(1..=u64::MAX), self.node_id, contact);
                    tracing::info!(
                        streams = catalogue.streams().len(),
                        "this broker bootstraps the cluster"
                    );
                    self.node.bootstrap(CatalogueState(Arc::new(catalogue)), 0);
                }
                return Some(caller);
            }
            Input::Recover(caller) => {
                let mut state = self.node.log().newest_document()?;
                tracing::warn!(
                    version = state.0.version(),
                    "the cluster is recovered from this broker's catalogue"
                );
                let rank = rand::random();
                Arc::make_mut(&mut state.0).recover(rank);
                self.node.bootstrap(state, rank);
                return Some(caller);
            }
        }
        None
    }

    /// Begins a read if one is wanted and none is under way, or if that one `may_be_lost`. Returns whether it did.
    fn begin_read(&mut self, may_be_lost: bool) -> bool {
        let mut begun = None;
        self.reads.send_if_modified(|reads| {
            if reads.wanted > reads.done && (reads.begun == reads.done || may_be_lost) {
                reads.begun += 1;
                begun = Some(reads.begun);
            }
            false
        });
        if let Some(number) = begun {
            self.node.read(number ^ self.read_id_mask);
        }
        begun.is_some()
    }

    /// Writes, publishes and sends what the node has produced, in this order. `None` if the thread has to end.
    fn handle_output(&mut self) -> Option<()> {
        loop {
            let output = self.node.take_output();
            let output = output
                .map_err(|halt| self.status.send_modify(|status| status.halt = Some(halt)))
                .ok()?;
            if let Some(file) = output.file {
                self.write_group(&file)?;
            }
            self.publish();
            for (to, message) in output.messages {
                self.peers.send(to, message);
            }
            for number in output.reads.iter().map(|read_id| read_id ^ self.read_id_mask) {
                self.reads.send_modify(|reads| {
                    if (reads.done..=reads.begun).contains(&number) {
                        reads.done = number;
                    }
                });
            }
            if !self.begin_read(false) {
                return Some(());
            }
        }
    }

    /// Tries until the file is synced or the broker stops. Meanwhile the Raft group goes on without this node.
    fn write_group(&mut self, file: &[u8]) -> Option<()> {
        let mut is_logged = false;
        while let Err(error) = self.disk.write_group(file, !self.has_written) {
            if !std::mem::replace(&mut is_logged, true) {
                tracing::error!(%error, "the catalogue cannot be written; free space in the data directory, or make it writable");
                self.status.send_modify(|status| {
                    status.leader = None;
                    status.is_isolated = true;
                });
            }
            if self.stop.is_cancelled() {
                return None;
            }
            thread::sleep(TICK);
        }
        self.has_written = true;
        self.peers
            .set_own_syncs(self.node.log().syncs() + self.marks.own_syncs);
        Some(())
    }

    /// Writes the sync counters. The syncs of logs count too, or a disk that was rolled back would be detected only if the catalogue had
    /// changed.
    fn write_marks(&mut self) {
        // A process that is rejected leaves the file as it is, so that the next start is checked in the same way.
        if !self.is_registered {
            return;
        }
        let mut marks = self.peers.detector();
        let log_syncs = self.logs.syncs();
        marks.own_syncs = self.marks.own_syncs + log_syncs - self.log_syncs;
        if marks != self.marks && self.disk.write_marks(&marks).is_ok() {
            self.peers
                .set_own_syncs(self.node.log().syncs() + marks.own_syncs);
            self.marks = marks;
            self.log_syncs = log_syncs;
        }
    }

    fn publish(&mut self) {
        let leader = self.node.leader();
        let log = self.node.log();
        if leader.is_some() {
            self.led_at = Instant::now();
        }
        let status = Status {
            leader,
            voters: log.voters().to_vec(),
            is_isolated: self.led_at.elapsed() > LEADER_TIMEOUT,
            halt: None,
        };
        if status != *self.status.borrow() {
            self.status.send_replace(status);
        }
        if let Some(CatalogueState(catalogue)) = log.document() {
            let own = catalogue.members().get(&self.node_id);
            self.is_registered |= own.is_some_and(|own| own.boot_id == self.boot_id);
            self.newest.send_if_modified(|newest| {
                std::mem::replace(newest, Arc::clone(catalogue)).version() != catalogue.version()
            });
        }
    }
}

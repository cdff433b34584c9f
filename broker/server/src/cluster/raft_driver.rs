//! The thread that owns this broker's member of the catalogue's group: it gives it time and messages, and writes its files.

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
    disk::{Disk, Kept},
    store::Replica,
};
use crate::{
    base::{fatal::essential_blocking, metrics::LogMetrics},
    peers::links::Peers,
};

/// The group's unit of time: heartbeats come every 0.5 s, and elections begin after 1.5 to 3 s.
const TICK: Duration = Duration::from_millis(250);
/// The marks are written once in so many ticks, if they have changed.
const MARK_TICKS: u64 = 4;
/// A read that was not answered is repeated once in so many ticks.
const READ_TICKS: u64 = 2;
/// Callers wait so long for a leader, which is enough for an election.
const PATIENCE: Duration = Duration::from_secs(4);
/// Further inputs are dropped, as a network might do.
const MAX_INPUTS: usize = 256;

enum Input {
    Message(u64, Vec<u8>),
    Propose(Bytes),
    Found(Contact, oneshot::Sender<()>),
    Recover(oneshot::Sender<()>),
    Retire,
    /// Somebody waits for a read, or for the thread's end.
    Wake,
}

/// What the group says about itself.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Status {
    pub(crate) leader: Option<u64>,
    pub(crate) voters: Vec<u64>,
    /// There has been no leader for longer than an election takes.
    is_cut_off: bool,
    halt: Option<Halt>,
}

/// Reads are numbered, so that any number of callers share one.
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

impl RaftDriver {
    pub(crate) fn start(
        (key, run): (u64, u64),
        kept: Kept,
        disk: Disk,
        peers: Arc<Peers>,
        logs: Arc<LogMetrics>,
    ) -> io::Result<Self> {
        let (inputs, queue) = mpsc::sync_channel(MAX_INPUTS);
        // The only voter has to know at once that it is one, or it would not wait for its peers to judge its disk.
        let status = Status {
            voters: kept.log.voters().to_vec(),
            ..Status::default()
        };
        let thread = Thread {
            key,
            run,
            is_let_in: false,
            group: RaftNode::open(key, kept.log, rand::random()),
            newest: watch::Sender::new(kept.catalogue),
            status: watch::Sender::new(status),
            reads: watch::Sender::default(),
            stop: CancellationToken::new(),
            disk,
            peers,
            logs,
            log_syncs: 0,
            marks: kept.witness,
            has_written: false,
            ticket_mask: rand::random(),
            led_at: Instant::now(),
        };
        let keeper = Self {
            newest: thread.newest.subscribe(),
            status: thread.status.subscribe(),
            reads: thread.reads.clone(),
            inputs,
            stop: thread.stop.clone(),
        };
        thread::Builder::new()
            .name("felix-catalogue".to_owned())
            .spawn(move || essential_blocking("catalogue", || thread.run(&queue)))?;
        Ok(keeper)
    }

    pub(crate) fn receive(&self, from: u64, message: Vec<u8>) {
        self.inputs.try_send(Input::Message(from, message)).ok();
    }

    pub(crate) fn propose(&self, change: Bytes) {
        self.inputs.try_send(Input::Propose(change)).ok();
    }

    /// See [`Group::retire`].
    pub(crate) fn retire(&self) {
        self.inputs.try_send(Input::Retire).ok();
    }

    /// Waits until `newest` has all changes that are committed now.
    pub(crate) async fn catch_up(&self) -> Result<(), SwapError> {
        if self.status.borrow().is_cut_off {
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
        let done = time::timeout(PATIENCE, reads.wait_for(|reads| reads.done >= wanted)).await;
        done.map(drop).map_err(|_| SwapError::NoMajority)
    }

    pub(crate) async fn found(&self, contact: Contact) -> Option<()> {
        self.ask(|done| Input::Found(contact, done)).await
    }

    pub(crate) async fn recover(&self) -> Option<()> {
        self.ask(Input::Recover).await
    }

    /// Waits until the thread ends by itself, and says why it did.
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
        let (tell, done) = oneshot::channel();
        self.inputs.try_send(input(tell)).ok()?;
        done.await.ok()
    }
}

struct Thread {
    key: u64,
    /// The random number of this process.
    run: u64,
    /// Whether the catalogue has listed this process as running.
    is_let_in: bool,
    group: RaftNode<Replica>,
    newest: watch::Sender<Arc<Catalogue>>,
    status: watch::Sender<Status>,
    reads: watch::Sender<Reads>,
    stop: CancellationToken,
    disk: Disk,
    peers: Arc<Peers>,
    logs: Arc<LogMetrics>,
    /// How many syncs of this process's logs `marks` counts.
    log_syncs: u64,
    /// What the file of marks holds.
    marks: RollbackDetector,
    has_written: bool,
    /// Turns the number of a read into a ticket that no other process uses.
    ticket_mask: u64,
    led_at: Instant,
}

impl Thread {
    fn run(mut self, queue: &mpsc::Receiver<Input>) {
        let (mut ticks, mut next_tick) = (0_u64, Instant::now() + TICK);
        while !self.stop.is_cancelled() {
            let first = match queue.recv_timeout(next_tick.saturating_duration_since(Instant::now())) {
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                first => first.ok(),
            };
            let inputs = first.into_iter().chain(queue.try_iter().take(MAX_INPUTS));
            let callers: Vec<_> = inputs.filter_map(|input| self.take(input)).collect();
            // Missed ticks are not made up for: a pause of this broker is not the silence of others.
            let is_tick = Instant::now() >= next_tick;
            if is_tick {
                (ticks, next_tick) = (ticks + 1, Instant::now() + TICK);
                self.group.tick();
            }
            self.begin_read(is_tick && ticks.is_multiple_of(READ_TICKS));
            let was_let_in = self.is_let_in;
            if self.carry_out().is_none() {
                return self.status.send_modify(|status| status.leader = None);
            }
            for caller in callers {
                caller.send(()).ok();
            }
            if self.is_let_in != was_let_in || (is_tick && ticks.is_multiple_of(MARK_TICKS)) {
                self.write_marks();
            }
        }
        self.write_marks();
        self.status.send_modify(|status| status.leader = None);
    }

    /// Returns who waits until the input is carried out.
    fn take(&mut self, input: Input) -> Option<oneshot::Sender<()>> {
        match input {
            Input::Message(from, message) => self.group.receive(from, &message),
            Input::Propose(change) => self.group.propose(&change),
            Input::Retire => self.group.retire(),
            Input::Wake => {}
            Input::Found(contact, caller) => {
                if self.group.log().document().is_none() {
                    let mut catalogue = Catalogue::clone(&self.newest.borrow());
                    catalogue.bootstrap(rand::random_range(1..=u64::MAX), self.key, contact);
                    tracing::info!(
                        streams = catalogue.streams().len(),
                        "this broker founds the cluster"
                    );
                    self.group.bootstrap(Replica(Arc::new(catalogue)), 0);
                }
                return Some(caller);
            }
            Input::Recover(caller) => {
                let mut replica = self.group.log().newest_document()?;
                tracing::warn!(
                    version = replica.0.version(),
                    "the cluster is recovered from this broker's catalogue"
                );
                let rank = rand::random();
                Arc::make_mut(&mut replica.0).recover(rank);
                self.group.bootstrap(replica, rank);
                return Some(caller);
            }
        }
        None
    }

    /// Begins a read if one is wanted and none is under way, or if that one `may_be_lost`. Says whether it did.
    fn begin_read(&mut self, may_be_lost: bool) -> bool {
        let mut begun = None;
        self.reads.send_if_modified(|reads| {
            if reads.wanted > reads.done && (reads.begun == reads.done || may_be_lost) {
                reads.begun += 1;
                begun = Some(reads.begun);
            }
            false
        });
        begun
            .map(|number| self.group.read(number ^ self.ticket_mask))
            .is_some()
    }

    /// `None` if the thread has to end.
    fn carry_out(&mut self) -> Option<()> {
        loop {
            let output = self.group.take_output();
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
            for number in output.reads.iter().map(|ticket| ticket ^ self.ticket_mask) {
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

    /// Tries until the file is safe or the broker stops. Meanwhile the group goes on without this member.
    fn write_group(&mut self, file: &[u8]) -> Option<()> {
        let mut is_told = false;
        while let Err(error) = self.disk.write_group(file, !self.has_written) {
            if !std::mem::replace(&mut is_told, true) {
                tracing::error!(%error, "the catalogue cannot be written; free space in the data directory, or make it writable");
                self.status
                    .send_modify(|status| (status.leader, status.is_cut_off) = (None, true));
            }
            if self.stop.is_cancelled() {
                return None;
            }
            thread::sleep(TICK);
        }
        self.has_written = true;
        self.peers
            .set_own_syncs(self.group.log().syncs() + self.marks.own_syncs);
        Some(())
    }

    /// The syncs of logs count too. Otherwise a restored disk would only be known if the catalogue had changed.
    fn write_marks(&mut self) {
        // A process that is refused leaves the file as it is, so that the next start is judged in the same way.
        if !self.is_let_in {
            return;
        }
        let (mut marks, log_syncs) = (self.peers.witness(), self.logs.syncs());
        marks.own_syncs = self.marks.own_syncs + log_syncs - self.log_syncs;
        if marks != self.marks && self.disk.write_marks(&marks).is_ok() {
            self.peers
                .set_own_syncs(self.group.log().syncs() + marks.own_syncs);
            (self.marks, self.log_syncs) = (marks, log_syncs);
        }
    }

    fn publish(&mut self) {
        let (leader, log) = (self.group.leader(), self.group.log());
        if leader.is_some() {
            self.led_at = Instant::now();
        }
        let status = Status {
            leader,
            voters: log.voters().to_vec(),
            is_cut_off: self.led_at.elapsed() > PATIENCE,
            halt: None,
        };
        if status != *self.status.borrow() {
            self.status.send_replace(status);
        }
        if let Some(Replica(catalogue)) = log.document() {
            let own = catalogue.members().get(&self.key);
            self.is_let_in |= own.is_some_and(|own| own.boot_id == self.run);
            self.newest.send_if_modified(|newest| {
                std::mem::replace(newest, Arc::clone(catalogue)).version() != catalogue.version()
            });
        }
    }
}

//! A simulated broker without a network. Its catalogue is never lost, and its processes run one after the other on the same fake
//! machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::{self, AssertUnwindSafe},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
        mpsc,
    },
    thread,
    time::Duration,
};

use felix_log::{BatchKind, Retention, ShardKey, Sizes, Volume, VolumeConfig, Worker};
use felix_wire::{Incarnation, ShardId};

use crate::{
    file_system::Loss,
    machine::FakeMachine,
    shard::{Clients, PRODUCERS, Served},
};

pub(crate) const ROOT: &str = "logs";
/// A limit that detects endless loops. No test needs nearly as many steps.
const MAX_STEPS: usize = 10_000;

/// How a process ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProcessExit {
    Stop,
    /// A stop without time for state files and the shared files.
    HastyStop,
    Kill,
    PowerLoss(Loss),
}

pub(crate) struct Broker {
    pub(crate) machine: FakeMachine,
    pub(crate) shards: Vec<Arc<Served>>,
    pub(crate) catalogue: BTreeMap<ShardKey, Arc<Mutex<Clients>>>,
    /// The deleted streams whose folders may still be there.
    deleted: Arc<Mutex<BTreeSet<Incarnation>>>,
    last_incarnation: u128,
    sizes: Sizes,
    /// Whether the volume has to stay readable for release 0.7.0.
    pub(crate) is_held: bool,
    volume: Option<Volume>,
}

impl Broker {
    pub(crate) fn new(machine: FakeMachine, sizes: Sizes) -> Self {
        let mut broker = Self::held(machine, sizes);
        broker.finalize();
        broker
    }

    /// A broker whose upgrade is not finalized.
    pub(crate) fn held(machine: FakeMachine, sizes: Sizes) -> Self {
        let mut broker = Self {
            machine,
            shards: Vec::new(),
            catalogue: BTreeMap::new(),
            deleted: Arc::default(),
            last_incarnation: 0,
            sizes,
            is_held: true,
            volume: None,
        };
        assert!(broker.start());
        broker
    }

    pub(crate) fn finalize(&mut self) {
        self.is_held = false;
        self.volume().finalize();
    }

    pub(crate) fn volume(&self) -> &Volume {
        self.volume.as_ref().unwrap()
    }

    /// Starts a process, and returns whether that worked. Its logs are yet to be recovered.
    pub(crate) fn start(&mut self) -> bool {
        let mut state = self.machine.state();
        state.has_crashed = false;
        state.failures = 0;
        state.exhausted_calls = 0;
        drop(state);
        let config = VolumeConfig {
            machine: Arc::new(self.machine.clone()),
            root: ROOT.into(),
            sizes: self.sizes,
            observer: Box::new(drop),
        };
        let Ok(volume) = Volume::new(config) else {
            return false;
        };
        if !self.is_held {
            volume.finalize();
        }
        self.volume = Some(volume);
        for (key, clients) in self.catalogue.clone() {
            self.serve(key, clients);
        }
        self.remove_deleted();
        true
    }

    fn remove_deleted(&self) {
        self.deleted
            .lock()
            .unwrap()
            .iter()
            .for_each(|incarnation| self.remove(*incarnation));
    }

    /// Makes the exhausted resource available again, and gives the logs the tick that they need to resume.
    pub(crate) fn end_exhaustion(&self) {
        self.machine.state().end_exhaustion();
        self.settle();
        self.tick_after(Duration::from_secs(1));
        self.remove_deleted();
        self.settle();
    }

    pub(crate) fn end(&mut self, ending: ProcessExit) {
        match ending {
            ProcessExit::Stop => self.volume().stop(Duration::MAX),
            ProcessExit::HastyStop => self.volume().stop(Duration::ZERO),
            ProcessExit::Kill => {}
            ProcessExit::PowerLoss(loss) => self.machine.state().lose_power(loss),
        }
        self.volume = None;
        self.shards.clear();
    }

    pub(crate) fn restart(&mut self, ending: ProcessExit) {
        self.end(ending);
        self.resume();
    }

    /// Starts a process, and recovers its logs.
    pub(crate) fn resume(&mut self) {
        assert!(self.start());
        self.settle();
    }

    /// Like [`Self::resume`] with a planned fault. After a crash, no process may be running.
    pub(crate) fn resume_with_fault(&mut self) {
        while !self.start() {
            if self.machine.state().has_crashed {
                return;
            }
        }
        self.settle();
    }

    /// Creates a stream, unless the disk fails.
    pub(crate) fn create(&mut self, shards: u32, retention: Retention) {
        self.last_incarnation += 1;
        let incarnation = Incarnation(self.last_incarnation);
        if self.volume().create(incarnation, 0..shards).is_err() {
            return self.delete(incarnation);
        }
        for shard in (0..shards).map(ShardId) {
            self.serve(
                ShardKey { incarnation, shard },
                Arc::new(Mutex::new(Clients::new(retention))),
            );
        }
    }

    pub(crate) fn serve(&mut self, key: ShardKey, clients: Arc<Mutex<Clients>>) {
        self.catalogue.insert(key, clients.clone());
        self.shards
            .push(Served::open(self.volume(), self.machine.clone(), key, clients));
    }

    pub(crate) fn delete(&mut self, incarnation: Incarnation) {
        self.catalogue.retain(|key, _| key.incarnation != incarnation);
        self.shards.retain(|shard| shard.key.incarnation != incarnation);
        self.deleted.lock().unwrap().insert(incarnation);
        self.remove(incarnation);
    }

    fn remove(&self, incarnation: Incarnation) {
        let deleted = self.deleted.clone();
        self.volume().remove(incarnation, move |result| {
            if result.is_ok() {
                deleted.lock().unwrap().remove(&incarnation);
            }
        });
    }

    pub(crate) fn tick_after(&self, time: Duration) {
        self.machine.state().pass(time);
        self.volume().tick();
    }

    /// Does a step of `worker`, which waits before its file operation number `call` while another thread runs `other`. Returns
    /// whether the step had that many operations.
    pub(crate) fn step_around(&self, worker: Worker, call: u32, other: impl FnOnce() + Send) -> bool {
        self.around(|| assert!(self.volume().step(worker)), call, other)
    }

    /// Like [`Self::step_around`], for any work.
    pub(crate) fn around(&self, work: impl FnOnce(), call: u32, other: impl FnOnce() + Send) -> bool {
        let (pause, paused) = mpsc::channel();
        let calls = AtomicU32::new(0);
        self.machine.state().meanwhile = Some(Arc::new(move || {
            if calls.fetch_add(1, Relaxed) == call {
                let (resume, resumed) = mpsc::channel::<()>();
                pause.send(resume).unwrap();
                resumed.recv().unwrap_err();
            }
        }));
        thread::scope(|scope| {
            let other = scope.spawn(move || paused.recv().map(|_resumes_when_dropped| other()).is_ok());
            let worked = panic::catch_unwind(AssertUnwindSafe(work));
            self.machine.state().meanwhile = None;
            worked.unwrap();
            other.join().unwrap()
        })
    }

    /// Lets the threads work until they have nothing to do.
    pub(crate) fn settle(&self) {
        let step = || Worker::ALL.into_iter().any(|worker| self.volume().step(worker));
        assert!((0..MAX_STEPS).any(|_| !step()), "the threads never come to rest");
        for shard in &self.shards {
            assert!(
                !shard.has_waiting_publishers() || shard.log.status().stall_reason.is_some(),
                "a publisher of {} waits for ever",
                shard.key
            );
        }
    }

    /// Lets the producers retry until everything is acknowledged, and returns whether they succeeded.
    pub(crate) fn flush(&self) -> bool {
        // Each batch may have to wait once for its space to be reserved.
        (0..20).any(|_| {
            for shard in self.shards.iter().filter(|shard| shard.is_served()) {
                (0..PRODUCERS).for_each(|producer| shard.send(producer, BatchKind::Records, false));
            }
            self.settle();
            self.shards.iter().all(|shard| shard.clients().have_all_acks())
        })
    }
}

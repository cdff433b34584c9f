//! A replica behind a lock, as the owner of its log, with a reader that compares that log with the model.

use std::sync::{Arc, Mutex, MutexGuard, Weak};

use felix_log::{End, LogListener, Read, Reader, Replayed, ShardLog, ShardState, Volume};
use felix_replication::{Output, PeerStatus, Placement, Replica, ReplicaConfig, ReplicaId, Role};
use felix_wire::{GapReason, Nanos, Offset};

use crate::model::Shard;

pub(crate) struct SimReplica {
    pub(crate) log: Arc<ShardLog>,
    state: Mutex<State>,
}

pub(crate) struct State {
    pub(crate) replica: Replica,
    pub(crate) out: Output,
    pub(crate) placement: Placement,
    pub(crate) read_to: Offset,
    reader: Reader,
    is_open: bool,
    /// Whether the log was opened with a note that tells of damage to the journal or the notes.
    pub(crate) is_invalidated: bool,
    pub(crate) is_retired: bool,
    /// The ticks since it began to rest.
    rested: u64,
    /// How often the log was cut, and how often it began anew behind its end.
    pub(crate) truncations: usize,
    pub(crate) snapshots: usize,
}

impl SimReplica {
    pub(crate) fn open(volume: &Volume, shard: &Shard, config: ReplicaConfig) -> Arc<Self> {
        Arc::new_cyclic(|owner: &Weak<Self>| {
            let log = volume.log(shard.key(), shard.retention, owner.clone());
            volume.open(&log);
            let state = State {
                placement: config.placement.clone(),
                replica: Replica::new(config, log.clone()),
                out: Output::default(),
                read_to: Offset::ZERO,
                reader: Reader::new(log.clone()),
                is_open: false,
                is_invalidated: false,
                is_retired: false,
                rested: 0,
                truncations: 0,
                snapshots: 0,
            };
            Self {
                log,
                state: Mutex::new(state),
            }
        })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn drive<T>(&self, input: impl FnOnce(&mut Replica, &mut Output) -> T) -> T {
        let State {
            replica, out, rested, ..
        } = &mut *self.state();
        *rested = 0;
        input(replica, out)
    }

    /// Leaves out the ticks that [`Replica::is_idle`] says it can do without, as a broker does.
    pub(crate) fn tick(
        &self,
        now: Nanos,
        peers_changed: bool,
        contact: impl Fn(ReplicaId) -> Option<PeerStatus>,
    ) {
        let State {
            replica, out, rested, ..
        } = &mut *self.state();
        if peers_changed || *rested < 10 || rested.is_multiple_of(10) {
            replica.tick(now, contact, out);
        }
        *rested = if replica.is_idle() { *rested + 1 } else { 0 };
    }

    /// Reads from the log what is newly settled.
    pub(crate) fn read(&self, shard: &mut Shard) {
        let state = &mut *self.state();
        let end = state.replica.applied_offset();
        while state.read_to < end
            && matches!(self.log.state(), ShardState::Open | ShardState::Full)
            && matches!(
                state.replica.status().role,
                Role::Follower | Role::Candidate | Role::Leader
            )
            && let Ok(read) = state.reader.read(state.read_to, 4000)
        {
            match read {
                Read::Batches(batches) => {
                    assert_eq!(batches[0].base_offset(), state.read_to);
                    for batch in batches.iter().take_while(|batch| batch.base_offset() < end) {
                        shard.show(batch);
                        state.read_to = batch.next_offset();
                    }
                }
                Read::Gap(gap)
                    if gap.reason == GapReason::Damaged && self.log.lost_until(gap.from).is_none() =>
                {
                    return;
                }
                Read::Gap(gap) => {
                    assert!(
                        shard.may_have_gaps,
                        "what was acknowledged or read is gone: {gap:?}"
                    );
                    state.read_to = gap.to.unwrap();
                }
            }
        }
    }
}

impl LogListener for SimReplica {
    fn replay(&self, recalled: Replayed<'_>) {
        self.state().replica.replay(recalled);
    }

    fn opened(&self, end: End) {
        let state = &mut *self.state();
        if std::mem::replace(&mut state.is_open, true) {
            let is_snapshot = end.offset > self.log.status().offsets.end;
            *if is_snapshot {
                &mut state.snapshots
            } else {
                &mut state.truncations
            } += 1;
        }
        (state.reader, state.read_to) = (Reader::new(self.log.clone()), Offset::ZERO);
        state.is_invalidated = self.log.hard_state().is_invalidated();
        state.replica.opened(end, &mut state.out);
    }

    fn synced_to(&self, offset: Offset) {
        self.drive(|replica, out| replica.synced_to(offset, out));
    }

    fn failed(&self) {
        self.drive(Replica::failed);
    }

    fn capacity_changed(&self) {
        self.drive(Replica::capacity_changed);
    }

    fn summary(&self) -> Vec<u8> {
        self.state().replica.summary()
    }

    fn may_remove_below(&self, offset: Offset) -> bool {
        self.state().replica.may_remove_below(offset)
    }

    fn removed_below(&self, offset: Offset) {
        self.state().replica.removed_below(offset);
    }

    fn is_replicated(&self) -> bool {
        true
    }

    fn is_committed(&self, end: End) -> bool {
        self.state().replica.is_committed(end)
    }

    fn hard_state_synced(&self, serial: u64) {
        self.drive(|replica, out| replica.hard_state_synced(serial, out));
    }
}

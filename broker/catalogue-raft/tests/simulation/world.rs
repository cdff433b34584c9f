//! Brokers with their disks and links, what befalls them, and what has to hold all the same.

use std::collections::{BTreeMap, BTreeSet};

use felix_catalogue_raft::{Availability, Document, Log, RaftNode, RollbackDetector, SyncCounter};
use rand::{Rng, SeedableRng, rngs::Xoshiro256PlusPlus};

use crate::ledger::Ledger;

const STORMS: usize = 3;
const STORM_ROUNDS: usize = 100;
/// Without faults, all has to be well after so many rounds.
const CALM_ROUNDS: usize = 400;

/// A rule that brokers break on purpose, to show that the simulation notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Break {
    /// A crash then takes back votes and entries that were answered for.
    SendsBeforeSync,
    ShowsUncommitted,
    ReadsAlone,
    TrustsAnyDisk,
    WritesInPlace,
}

#[derive(Default)]
struct Broker {
    /// `None` while it is down.
    group: Option<RaftNode<Ledger>>,
    boot_id: u64,
    file: Option<Vec<u8>>,
    backup: Option<Vec<u8>>,
}

pub(crate) struct World {
    chance: Xoshiro256PlusPlus,
    fault: Option<Break>,
    is_stormy: bool,
    brokers: BTreeMap<u64, Broker>,
    last_id: u64,
    /// Sender, receiver and bytes.
    under_way: Vec<(u64, u64, Vec<u8>)>,
    cut: BTreeSet<(u64, u64)>,
    /// What the peers together have heard of each disk.
    witness: RollbackDetector,
    /// Every version that any broker has shown.
    history: BTreeMap<u64, Ledger>,
    /// For each ticket, the newest version that had been shown when it was drawn.
    reads: Vec<u64>,
}

impl World {
    /// Grows a group from one member to between three and six, and returns its history.
    pub(crate) fn run(seed: u64, fault: Option<Break>) -> BTreeMap<u64, Ledger> {
        let mut world = Self {
            chance: Xoshiro256PlusPlus::seed_from_u64(seed),
            fault,
            is_stormy: false,
            brokers: BTreeMap::new(),
            last_id: 0,
            under_way: Vec::new(),
            cut: BTreeSet::new(),
            witness: RollbackDetector::default(),
            history: BTreeMap::new(),
            reads: Vec::new(),
        };
        (0..3 + seed % 4).for_each(|_| world.add_broker());
        world.start(1);
        world.drive(1, |group| {
            group.bootstrap(
                Ledger::default().next(0, [(1, Availability::Available)].into()),
                0,
            )
        });
        for _ in 0..STORMS {
            world.is_stormy = true;
            (0..STORM_ROUNDS).for_each(|_| world.round());
            world.calm_down();
            world.spoil_a_disk();
        }
        world.calm_down();
        world.history
    }

    fn calm_down(&mut self) {
        self.is_stormy = false;
        self.cut.clear();
        let (before, voters) = (self.newest(), if self.brokers.len() >= 5 { 5 } else { 3 });
        let mut good_rounds = 0;
        for _ in 0..CALM_ROUNDS {
            self.round();
            let is_well = |log: &Log<Ledger>| {
                log.voters().len() == voters
                    && log.voters().iter().all(|id| self.brokers.contains_key(id))
                    && log
                        .document()
                        .is_some_and(|ledger| ledger.version > before && ledger.members == self.all_present())
            };
            let all_are_well = self
                .brokers
                .values()
                .all(|broker| broker.group.as_ref().is_some_and(|group| is_well(group.log())));
            good_rounds = if all_are_well { good_rounds + 1 } else { 0 };
            if good_rounds > 2 {
                return;
            }
        }
        panic!("the group does not recover");
    }

    fn round(&mut self) {
        for id in Vec::from_iter(self.brokers.keys().copied()) {
            self.disturb(id);
            self.drive(id, RaftNode::tick);
            if self.one_in(8) {
                self.propose(id);
            }
            if self.one_in(12) {
                self.read(id);
            }
            if self.brokers[&id].group.is_none() && (!self.is_stormy || self.one_in(3)) {
                self.start(id);
            }
        }
        let mut late = Vec::new();
        while !self.under_way.is_empty() {
            let index = self.chance.next_u32() as usize % self.under_way.len();
            let (from, to, bytes) = self.under_way.swap_remove(index);
            if self.mishap(6) {
                late.push((from, to, bytes.clone()));
                if !self.one_in(4) {
                    continue;
                }
            }
            if !self.cut.contains(&(from, to)) && !self.mishap(20) {
                self.drive(to, |group| group.receive(from, &bytes));
            }
        }
        self.under_way = late;
    }

    fn disturb(&mut self, id: u64) {
        if self.mishap(60) {
            self.broker(id).group = None;
        }
        if self.mishap(60) {
            self.broker(id).backup = self.broker(id).file.clone();
        }
        if self.mishap(50) {
            for link in (1..=self.last_id).flat_map(|other| [(id, other), (other, id)]) {
                if !self.one_in(4) {
                    self.cut.insert(link);
                }
            }
        }
        if self.mishap(15) {
            self.cut.retain(|(from, to)| ![*from, *to].contains(&id));
        }
    }

    /// Wipes a disk, or puts a backup in its place.
    fn spoil_a_disk(&mut self) {
        let id = *self
            .brokers
            .keys()
            .nth(self.chance.next_u32() as usize % self.brokers.len())
            .unwrap();
        if self.one_in(2) {
            let broker = self.broker(id);
            (broker.group, broker.file) = (None, broker.backup.clone());
            if self.try_start(id) {
                return;
            }
        }
        self.brokers.remove(&id);
        self.add_broker();
    }

    fn add_broker(&mut self) {
        self.last_id += 1;
        self.brokers.insert(self.last_id, Broker::default());
    }

    fn start(&mut self, id: u64) {
        assert!(self.try_start(id), "a good disk is refused");
    }

    fn try_start(&mut self, id: u64) -> bool {
        let log = self
            .broker(id)
            .file
            .as_ref()
            .map_or_else(Log::empty, |file| Log::decode(file).unwrap());
        let boot_id = self.chance.next_u64();
        let is_trusted = self
            .witness
            .check_handshake(
                id,
                SyncCounter {
                    boot_id,
                    syncs: log.syncs(),
                },
                None,
            )
            .is_ok();
        // With these breaks the damage has to show in the group itself.
        if !is_trusted && !matches!(self.fault, Some(Break::TrustsAnyDisk | Break::SendsBeforeSync)) {
            return false;
        }
        let broker = self.broker(id);
        (broker.boot_id, broker.group) = (boot_id, Some(RaftNode::open(id, log, boot_id)));
        true
    }

    /// Proposes the true members. In a storm lost ones stay as silent, and living ones may be taken for silent or be drained.
    fn propose(&mut self, id: u64) {
        let Some(ledger) = self
            .broker(id)
            .group
            .as_ref()
            .and_then(|group| group.log().document().cloned())
        else {
            return;
        };
        let mut members = self.all_present();
        for known in ledger.members.keys() {
            if self.mishap(12) || (self.is_stormy && !members.contains_key(known)) {
                members.insert(*known, Availability::Silent);
            } else if self.mishap(12) {
                members.insert(*known, Availability::Leaving);
            }
        }
        let change = ledger.next(self.chance.next_u64(), members).encode();
        self.drive(id, |group| group.propose(&change));
    }

    fn read(&mut self, id: u64) {
        let ticket = self.reads.len() as u64;
        self.reads.push(self.newest());
        self.drive(id, |group| group.read(ticket));
        if self.fault == Some(Break::ReadsAlone)
            && self
                .broker(id)
                .group
                .as_ref()
                .is_some_and(|group| group.leader() == Some(id))
        {
            self.show(id, &[ticket]);
        }
    }

    /// Gives a broker an input and carries out what follows, unless the power fails during the write.
    fn drive(&mut self, id: u64, input: impl FnOnce(&mut RaftNode<Ledger>)) {
        let Some(Broker {
            group: Some(group),
            boot_id,
            ..
        }) = self.brokers.get_mut(&id)
        else {
            return;
        };
        input(group);
        let output = group.take_output().unwrap();
        let mark = SyncCounter {
            boot_id: *boot_id,
            syncs: group.log().syncs(),
        };
        let messages = output.messages.into_iter().map(|(to, bytes)| (id, to, bytes));
        if let Some(mut file) = output.file {
            if self.mishap(25) {
                if self.fault == Some(Break::WritesInPlace) {
                    file.truncate(self.chance.next_u32() as usize % file.len());
                }
                // A torn file was not renamed yet, so the old one counts.
                if self.one_in(2) {
                    self.broker(id).file = Some(file);
                }
                self.under_way
                    .extend(messages.filter(|_| self.fault == Some(Break::SendsBeforeSync)));
                self.broker(id).group = None;
                return;
            }
            self.broker(id).file = Some(file);
        }
        if messages.len() > 0 {
            self.witness.observe(id, mark);
        }
        self.under_way.extend(messages);
        self.show(id, &output.reads);
    }

    fn show(&mut self, id: u64, tickets: &[u64]) {
        let log = self.brokers[&id].group.as_ref().unwrap().log();
        let too_new = (self.fault == Some(Break::ShowsUncommitted))
            .then(|| log.newest_document())
            .flatten();
        let Some(ledger) = too_new.as_ref().or_else(|| log.document()) else {
            return;
        };
        assert_eq!(
            self.history
                .entry(ledger.version)
                .or_insert_with(|| ledger.clone()),
            ledger,
            "brokers disagree"
        );
        assert!(
            tickets
                .iter()
                .all(|ticket| self.reads[*ticket as usize] <= ledger.version),
            "a read is stale"
        );
    }

    fn all_present(&self) -> BTreeMap<u64, Availability> {
        self.brokers
            .keys()
            .map(|id| (*id, Availability::Available))
            .collect()
    }

    fn newest(&self) -> u64 {
        *self.history.last_key_value().unwrap().0
    }

    fn broker(&mut self, id: u64) -> &mut Broker {
        self.brokers.get_mut(&id).unwrap()
    }

    fn one_in(&mut self, cases: u32) -> bool {
        self.chance.next_u32().is_multiple_of(cases)
    }

    fn mishap(&mut self, cases: u32) -> bool {
        self.is_stormy && self.one_in(cases)
    }
}

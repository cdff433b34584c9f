//! The rules that the simulation in `tests/transactions.rs` does not reach: limits, clocks, and the stored format.

use std::time::Duration;

use felix_wire::Incarnation;

use super::*;
use crate::groups::{
    Groups,
    stored::{Commit, Key},
};

const TIMEOUT_MS: i32 = 60_000;

#[derive(Default)]
struct World {
    transactions: Transactions,
    table: BTreeMap<Vec<u8>, Vec<u8>>,
    now: Now,
}

impl World {
    /// The client of an account `team/name` is in that team.
    fn init(
        &mut self,
        client: &str,
        name: &str,
        current: Option<ProducerIdAndEpoch>,
    ) -> Result<Caller, Refused> {
        self.now.wall_ms += 1;
        let request = Init {
            id: TransactionalId {
                owner: client.into(),
                name: name.into(),
            },
            account: Account {
                team: client.split_once('/').unwrap_or_default().0.into(),
                client: client.into(),
            },
            timeout_ms: TIMEOUT_MS,
            current,
            connection: 1,
        };
        let unused = ProducerIds {
            kafka: self.now.wall_ms,
            in_shards: ProducerId(self.now.wall_ms.try_into().unwrap()),
        };
        Ok(Caller {
            instance: self.transactions.init(&request, unused, self.now)?,
            id: request.id,
            connection: 1,
            resumes_after_timeout: true,
        })
    }

    fn begin(&mut self, caller: &Caller, partitions: i32) -> Result<Begin, Refused> {
        let partitions = Vec::from_iter((0..partitions).map(partition));
        self.transactions.add_partitions(caller, &partitions, self.now)
    }

    fn add_offset(&mut self, caller: &Caller, partition: i32) -> Result<(), Refused> {
        self.transactions.add_group(caller, "billing", self.now)?;
        self.transactions
            .add_offsets(caller, "billing", || Ok(vec![offset(partition)]))
    }

    fn end(&mut self, caller: &Caller, outcome: Outcome) {
        self.transactions.end(caller, outcome).unwrap();
        self.finish();
    }

    fn finish(&mut self) {
        for decision in self.transactions.take_decisions() {
            self.transactions.finish(&decision);
        }
    }

    fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.table.iter().map(|(key, value)| (&key[..], &value[..]))
    }

    fn store(&mut self) {
        self.table.extend(self.transactions.unstored.drain(..).flatten());
        self.table.retain(|_, value| !value.is_empty());
    }

    fn fail_over(&mut self) {
        self.store();
        self.transactions = Transactions::load(self.entries(), 1, self.now);
    }

    /// A producer whose transaction a former coordinator has aborted at its timeout.
    fn timed_out(&mut self) -> Caller {
        let caller = self.init("", "a", None).unwrap();
        self.begin(&caller, 1).unwrap();
        self.now.session += Duration::from_millis(TIMEOUT_MS as u64);
        self.transactions.tick(self.now);
        self.fail_over();
        self.finish();
        caller
    }

    /// Opens transactions until one is refused, and returns their producers.
    fn flood(&mut self, client: &str) -> Vec<Caller> {
        let mut open = Vec::new();
        loop {
            let caller = self.init(client, &open.len().to_string(), None).unwrap();
            if let Err(refused) = self.begin(&caller, 1) {
                assert_eq!(refused, NO_ROOM.into());
                return open;
            }
            open.push(caller);
        }
    }
}

fn partition(index: i32) -> Partition {
    Partition {
        topic: "invoices".into(),
        index,
        incarnation: Incarnation(7),
    }
}

fn offset(partition: i32) -> Change {
    (Key::of_partition("billing", "orders", partition), vec![1])
}

#[test]
fn a_late_end_does_not_reach_the_next_transaction() {
    let mut world = World::default();
    let late = world.init("", "a", None).unwrap();
    world.begin(&late, 1).unwrap();
    let live = Caller {
        connection: 2,
        ..late.clone()
    };
    world.end(&live, Outcome::Commit);
    assert_eq!(world.begin(&late, 1), Err(Refused::StaleConnection));
    world.begin(&live, 1).unwrap();
    assert_eq!(
        world.transactions.end(&late, Outcome::Commit),
        Err(Refused::StaleConnection)
    );
    world.end(&live, Outcome::Abort);
}

#[test]
fn a_late_init_does_not_fence_its_sender() {
    let mut world = World::default();
    let mut live = world.init("", "a", None).unwrap();
    live.connection += 1;
    world.begin(&live, 1).unwrap();
    assert_eq!(world.init("", "a", None).err(), Some(Refused::StaleConnection));
    world.end(&live, Outcome::Commit);
}

#[test]
fn after_an_abort_offsets_on_another_connection_need_one_retry() {
    let mut world = World::default();
    let caller = world.init("", "a", None).unwrap();
    world.add_offset(&caller, 0).unwrap();
    world.end(&caller, Outcome::Abort);
    world
        .transactions
        .add_group(&caller, "billing", world.now)
        .unwrap();
    let answers = [2, 3, 3, 4, 2].map(|connection| {
        let sender = Caller {
            connection,
            ..caller.clone()
        };
        world
            .transactions
            .add_offsets(&sender, "billing", || Ok(vec![offset(1)]))
    });
    let retry = Err(ErrorCode::CoordinatorLoadInProgress.into());
    assert_eq!(
        answers,
        [retry, retry, Ok(()), Ok(()), Err(Refused::StaleConnection)]
    );
}

#[test]
fn after_an_abort_a_transaction_takes_offsets_before_and_after_a_failover() {
    let mut world = World::default();
    let caller = world.init("", "a", None).unwrap();
    world.begin(&caller, 1).unwrap();
    world.end(&caller, Outcome::Abort);
    world.add_offset(&caller, 0).unwrap();
    world.fail_over();
    world.add_offset(&caller, 1).unwrap();
    assert_eq!(world.transactions.pending_offsets(&[]).count(), 2);
}

#[test]
fn after_a_timeout_a_producer_goes_on_once_it_has_aborted() {
    for raises_epoch in [false, true] {
        let mut world = World::default();
        let mut caller = world.timed_out();
        assert!(world.begin(&caller, 2).unwrap().is_aborted);
        assert_eq!(
            world.transactions.end(&caller, Outcome::Commit),
            Err(ErrorCode::ProducerFenced.into())
        );
        world.end(&caller, Outcome::Abort);
        world.fail_over();
        world.end(&caller, Outcome::Abort);
        if raises_epoch {
            caller = world.init("", "a", Some(caller.instance)).unwrap();
        }
        let begin = world.begin(&caller, 1).unwrap();
        assert!(!begin.is_aborted);
        assert_eq!(begin.markers.follows_abort, !raises_epoch);
        world.end(&caller, Outcome::Commit);
    }
}

#[test]
fn after_a_timeout_other_clients_need_a_new_epoch() {
    let mut world = World::default();
    let mut caller = world.timed_out();
    caller.resumes_after_timeout = false;
    let fenced = Refused::Code(ErrorCode::ProducerFenced);
    assert_eq!(world.begin(&caller, 2), Err(fenced));
    assert_eq!(world.transactions.end(&caller, Outcome::Abort), Err(fenced));
    let next = world.init("", "a", Some(caller.instance)).unwrap();
    assert!(!world.begin(&next, 1).unwrap().is_aborted);
}

#[test]
fn after_a_timeout_no_late_abort_brings_an_epoch_back() {
    for is_same_client in [false, true] {
        let mut world = World::default();
        let former = world.timed_out();
        let late = Caller {
            connection: 0,
            ..former.clone()
        };
        assert_eq!(
            world.transactions.end(&late, Outcome::Abort),
            Err(Refused::StaleConnection)
        );
        let next = world
            .init("", "a", is_same_client.then_some(former.instance))
            .unwrap();
        for outcome in [Outcome::Abort, Outcome::Commit] {
            assert_eq!(
                world.transactions.end(&former, Outcome::Abort),
                Err(ErrorCode::ProducerFenced.into())
            );
            world.begin(&next, 1).unwrap();
            world.end(&next, outcome);
        }
    }
}

#[test]
fn a_shard_fences_only_the_epoch_whose_batch_it_cannot_take() {
    let mut world = World::default();
    world.init("", "a", None).unwrap();
    let caller = world.init("", "a", None).unwrap();
    let producer = world.begin(&caller, 1).unwrap().markers.producer;
    for (epoch, is_aborted) in [(0, false), (1, true)] {
        world.transactions.fence_for_shard(producer, ProducerEpoch(epoch));
        assert_eq!(world.transactions.has_decisions(), is_aborted);
    }
    assert_eq!(
        world.transactions.end(&caller, Outcome::Abort),
        Err(ErrorCode::ProducerFenced.into())
    );
}

#[test]
fn a_repeated_commit_succeeds_although_the_id_has_a_new_producer() {
    let mut world = World::default();
    let first = world.init("", "a", None).unwrap();
    world.begin(&first, 1).unwrap();
    world.end(&first, Outcome::Commit);
    let second = world.init("", "a", None).unwrap();
    world.begin(&second, 1).unwrap();
    world.fail_over();
    assert_eq!(world.transactions.end(&first, Outcome::Commit), Ok(()));
    assert!(!world.transactions.has_decisions());
    assert_eq!(world.begin(&first, 1), Err(ErrorCode::ProducerFenced.into()));
}

#[test]
fn a_former_producer_is_told_no_outcome_that_may_be_wrong() {
    let mut world = World::default();
    let [oldest, fenced, _] = [(); 3].map(|()| {
        let caller = world.init("", "a", None).unwrap();
        world.begin(&caller, 1).unwrap();
        world.end(&caller, Outcome::Commit);
        caller
    });
    world.begin(&fenced, 1).unwrap_err();
    for caller in [oldest, fenced] {
        let answer = world.transactions.end(&caller, Outcome::Commit);
        assert_eq!(answer, Err(UNKNOWN_OUTCOME.into()));
    }
}

#[test]
fn a_producer_that_survives_a_volume_snapshot_commits_nothing() {
    let mut world = World::default();
    let [mut open, idle, new] = ["a", "b", "c"].map(|name| world.init("", name, None).unwrap());
    world.add_offset(&open, 0).unwrap();
    world.now.wall_ms += 1;
    world.begin(&new, 1).unwrap();
    world.transactions.fence_restored(world.now.wall_ms);
    world.fail_over();
    world.finish();
    for epoch in 0..3 {
        open.instance.epoch = epoch;
        let answer = world.transactions.end(&open, Outcome::Commit);
        assert_eq!(answer, Err(UNKNOWN_OUTCOME.into()));
    }
    assert!(!world.table.contains_key(&offset(0).0));
    assert_eq!(world.begin(&idle, 1), Err(ErrorCode::ProducerFenced.into()));
    world.end(&new, Outcome::Commit);
    let successor = world.init("", "a", None).unwrap();
    world.begin(&successor, 1).unwrap();
}

#[test]
fn offsets_are_awaited_after_each_added_group() {
    let mut world = World::default();
    let caller = world.init("", "a", None).unwrap();
    world.add_offset(&caller, 0).unwrap();
    assert!(!world.transactions.awaits_offsets(&caller.id));
    world
        .transactions
        .add_group(&caller, "billing", world.now)
        .unwrap();
    assert!(world.transactions.awaits_offsets(&caller.id));
    assert!(!world.transactions.awaits_inherited_offsets());
    world.fail_over();
    assert!(world.transactions.awaits_inherited_offsets());
    world.end(&caller, Outcome::Abort);
    assert!(!world.transactions.awaits_offsets(&caller.id));
}

#[test]
fn an_id_that_has_used_up_its_epochs_gets_another_producer_id() {
    for ends_open in [false, true] {
        let mut world = World::default();
        let mut last = world.init("", "a", None).unwrap();
        last.instance.epoch = i16::MAX - 1;
        world
            .transactions
            .producers
            .get_mut(&last.id)
            .unwrap()
            .entry
            .instance = last.instance;
        if ends_open {
            world.begin(&last, 1).unwrap();
            assert_eq!(world.init("", "a", Some(last.instance)).err(), Some(BUSY.into()));
            world.finish();
        }
        let next = world.init("", "a", Some(last.instance)).unwrap();
        assert_eq!(next.instance.epoch, 0);
        assert_eq!(
            world.init("", "a", Some(last.instance)).unwrap().instance,
            next.instance
        );
        assert_eq!(
            world.begin(&last, 1),
            Err(ErrorCode::InvalidProducerIdMapping.into())
        );
        world.begin(&next, 1).unwrap();
    }
}

#[test]
fn neither_a_failover_nor_a_clock_that_is_behind_lets_a_transaction_hang() {
    for (passed_ms, left_ms) in [(50_000, 10_000), (-9_000_000, 60_000)] {
        let mut world = World::default();
        let caller = world.init("", "a", None).unwrap();
        world.begin(&caller, 1).unwrap();
        world.now.wall_ms += passed_ms;
        world.fail_over();
        for (time_ms, is_aborted) in [(left_ms - 1, false), (left_ms, true)] {
            world.now.session = Duration::from_millis(time_ms);
            world.transactions.tick(world.now);
            assert_eq!(world.transactions.has_decisions(), is_aborted);
        }
    }
}

#[test]
fn an_outdated_table_uses_no_number_again() {
    let mut world = World::default();
    let caller = world.init("", "a", None).unwrap();
    world.fail_over();
    let lost = world.begin(&caller, 1).unwrap().markers;
    assert!(!world.transactions.has_lost(lost.producer, lost.number));
    world.transactions.unstored.clear();
    world.now.wall_ms += 1;
    world.fail_over();
    assert!(world.transactions.has_lost(lost.producer, lost.number));
    assert!(world.begin(&caller, 1).unwrap().markers.number > lost.number);
}

/// The clock stands still, so it cannot raise the number.
#[test]
fn a_new_coordinator_skips_the_number_that_shards_may_have_got_before_its_sync() {
    let mut world = World::default();
    let caller = world.init("", "a", None).unwrap();
    assert!(!world.begin(&caller, 1).unwrap().may_precede_sync);
    world.end(&caller, Outcome::Commit);
    world.store();
    let lost = world.begin(&caller, 1).unwrap();
    assert!(lost.may_precede_sync);
    world.transactions.unstored.clear();
    world.fail_over();
    world.finish();
    let next = world.begin(&caller, 1).unwrap();
    assert!(
        next.markers.number > lost.markers.number,
        "two transactions have one number"
    );
}

#[test]
fn an_administrator_aborts_only_the_open_transaction_that_was_listed() {
    let mut world = World::default();
    let caller = world.init("", "a", None).unwrap();
    let listed = world.begin(&caller, 1).unwrap().markers.number;
    world.transactions.end(&caller, Outcome::Commit).unwrap();
    assert!(!world.transactions.abort(&caller.id, None));
    world.finish();
    world.begin(&caller, 1).unwrap();
    assert!(!world.transactions.abort(&caller.id, Some(listed)));
    assert!(world.transactions.abort(&caller.id, Some(listed + 1)));
    assert_eq!(
        world.transactions.end(&caller, Outcome::Commit),
        Err(ErrorCode::ProducerFenced.into())
    );
}

#[test]
fn a_commit_does_not_undo_a_later_reset() {
    let mut world = World::default();
    let caller = world.init("", "a", None).unwrap();
    world.add_offset(&caller, 0).unwrap();
    world.add_offset(&caller, 1).unwrap();
    world.transactions.supersede_offsets(&[offset(0)]);
    world.fail_over();
    assert_eq!(
        Vec::from_iter(world.transactions.pending_offsets(&[])),
        [offset(1).0]
    );
    world.end(&caller, Outcome::Commit);
    assert_eq!(world.transactions.pending_offsets(&[]).count(), 0);
    world.fail_over();
    assert_eq!(
        [0, 1].map(|index| world.table.contains_key(&offset(index).0)),
        [false, true]
    );
}

#[test]
fn a_client_with_ever_new_ids_displaces_only_its_own_oldest() {
    let mut world = World::default();
    let others = ["shop/idle", "reports/idle"].map(|client| world.init(client, "a", None).unwrap());
    let open = world.init("shop/flink", "open", None).unwrap();
    world.begin(&open, 1).unwrap();
    let mut committed = Vec::new();
    for number in 0..2000 {
        let caller = world.init("shop/flink", &number.to_string(), None).unwrap();
        world.begin(&caller, 1).unwrap();
        world.end(&caller, Outcome::Commit);
        committed.push(caller);
    }
    world.transactions.tick(world.now);
    world.fail_over();
    assert!(world.transactions.bytes() < 520 << 10);
    for caller in &others {
        world.begin(caller, 1).unwrap();
    }
    world.end(&open, Outcome::Commit);
    world.end(&committed[1500], Outcome::Commit);
    let forgotten = world.transactions.end(&committed[0], Outcome::Commit);
    assert_eq!(forgotten, Err(ErrorCode::UnknownProducerId.into()));
}

#[test]
fn open_transactions_leave_room_for_other_clients_and_teams() {
    let mut world = World::default();
    let first = world.flood("shop/0");
    world.fail_over();
    assert!(world.flood("shop/1").len() > first.len() / 3);
    for client in 2..20 {
        world.flood(&format!("shop/{client}"));
    }
    assert!(world.flood("reports/0").len() > first.len() / 3);
    for caller in &first {
        world.begin(caller, 1).unwrap();
        world.end(caller, Outcome::Commit);
    }
    world.begin(&first[0], 1).unwrap();
}

#[test]
fn open_transactions_can_grow_when_no_other_can_begin() {
    let mut world = World::default();
    let open = world.flood("shop/0");
    world.begin(&open[0], 100).unwrap();
}

#[test]
fn the_largest_transaction_is_loaded_again() {
    let mut world = World::default();
    world.transactions.set_free_bytes(80 << 20);
    let caller = world.init("", "a", None).unwrap();
    world.begin(&caller, 12_000).unwrap();
    assert_eq!(world.begin(&caller, 13_000), Err(TOO_LARGE.into()));
    world.fail_over();
    assert_eq!(
        world.transactions.describe(|_, _| true)[0].partitions.len(),
        12_000
    );
}

#[test]
fn the_stored_sample_is_read() {
    let bytes = |hex: &str| data_encoding::HEXLOWER.decode(hex.as_bytes()).unwrap();
    let mut world = World::default();
    for line in include_str!("../../../../tests/released/kafka-transactional-ids-1/entries.hex").lines() {
        let (key, value) = line.split_once(' ').unwrap();
        world.table.insert(bytes(key), bytes(value));
    }
    world.fail_over();
    assert_eq!(Groups::<()>::load(world.entries(), world.now).count(), 0);
    for (id, producer) in &world.transactions.producers {
        let (key, value) = stored::encode(id, &producer.entry);
        assert_eq!(world.table[&key], value);
    }
    let all = world.transactions.describe(|_, _| true);
    assert_eq!(Vec::from_iter(all.iter().map(|found| found.state)), State::ALL);
    let id = TransactionalId {
        owner: "shop/billing".into(),
        name: "id-1".into(),
    };
    let instance = |epoch| ProducerIdAndEpoch {
        producer_id: 101,
        epoch,
    };
    let entry = &world.transactions.producers[&id].entry;
    let (key, value) = entry.offsets.first_key_value().unwrap();
    assert_eq!(*key, offset(3).0);
    assert_eq!(Commit::decode(value).unwrap().committed.offset, 42);
    let expected = Entry {
        account: Account {
            team: "shop".into(),
            client: "shop/billing".into(),
        },
        producer: ProducerId(201),
        instance: instance(5),
        heir: Some(instance(4)),
        committed_by: Some(instance(3)),
        timeout_ms: TIMEOUT_MS,
        used_at_ms: 1_798_761_600_000,
        number: 9,
        state: State::Ongoing,
        has_aborted: true,
        partitions: [partition(2)].into(),
        groups: ["billing".into()].into(),
        offsets: entry.offsets.clone(),
    };
    assert_eq!(*entry, expected);
    let decisions = world.transactions.take_decisions();
    assert_eq!(
        Vec::from_iter(decisions.iter().map(|found| found.outcome)),
        [Outcome::Commit, Outcome::Abort]
    );
}

//! Members of consumer groups, brokers and leaders are killed, paused and cut off at random, under load. Every record is handled,
//! ordered groups keep their order, and only the records of lost members repeat.
//!
//! Half of the workers have a session that outlasts every fault. They are never lost, so nothing that they have handled may come
//! again, whatever happens to them or to the brokers. The others have a short session, and are the ones that get killed.
//!
//! `FELIX_FAULTS` sets the number of faults. Before each, one of the streams gets another codec.

use std::time::Duration;

use felix_load::{Load, Pace, Place, WorkerEvents};
use felix_lossy_proxy::{Faults, Path};
use rand::seq::{IndexedRandom, SliceRandom};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::test_cluster::{CLIENT_PORT, CODECS, TestCluster, until};
use crate::support::worker::{Config, Group, MAX_IN_FLIGHT, Worker};

const SHARDS: usize = 3;
const LONG_SESSION: Duration = Duration::from_secs(120);
const SHORT_SESSION: Duration = Duration::from_secs(1);
/// A pause or a cut lasts up to this long, so that some end a short session or a leader's term, and some do not.
const LONGEST_FAULT: Duration = Duration::from_millis(1800);

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillMember,
    /// One member closes, and another joins.
    ReplaceMember,
    PauseMember,
    /// Drops the datagrams between a member and the broker at its address.
    CutConnection,
    KillBroker,
    /// The leader of shard 0, which decides about groups and assignments.
    KillLeader,
    PauseLeader,
}

const OF_MEMBERS: [Fault; 4] = [
    Fault::KillMember,
    Fault::ReplaceMember,
    Fault::PauseMember,
    Fault::CutConnection,
];
const OF_BROKERS: [Fault; 3] = [Fault::KillBroker, Fault::KillLeader, Fault::PauseLeader];

/// A worker, and its path to one of the brokers.
struct Member {
    name: String,
    worker: Worker,
    path: Path,
    session_timeout: Duration,
}

/// A group with a stream of its own, the load on that stream, and what the members have done.
struct Watched {
    group: Group,
    spec: Value,
    load: Load,
    events: WorkerEvents,
}

impl Watched {
    async fn start(cluster: &TestCluster, class: &str, kind: &str) -> Self {
        let stream = format!("{class}-{kind}");
        let is_ordered = kind == "ordered";
        let spec = json!({"class": class, "shards": SHARDS});
        cluster.put_stream(0, &stream, spec.clone()).await;
        // An ordered group may need a round trip for each record, and has to keep up on a busy machine too.
        let pace = Pace {
            interval: Duration::from_millis(if is_ordered { 125 } else { 30 }),
            has_long_values: true,
            ..Pace::default()
        };
        let load = Load::connect(&[cluster[0].client_builder()], &[&stream], pace)
            .await
            .unwrap();
        let group = Group {
            events: cluster.directory.path().join(&stream),
            stream,
            name: "billing".to_owned(),
            is_ordered,
            dead_letters: None,
        };
        let events = WorkerEvents::create(&group.events).unwrap();
        Self {
            group,
            spec,
            load,
            events,
        }
    }
}

/// Waits until the first of these records that is not handled yet has been. Returns false if there is none.
async fn until_progress(events: &mut WorkerEvents, stream: &str, records: &[Place]) -> bool {
    let Some(first) = events.read().unwrap().first_unhandled(records) else {
        return false;
    };
    let unhandled = async || (stream, events.read().unwrap().first_unhandled(&[first]));
    until(unhandled, |(_, place)| place.is_none()).await;
    true
}

struct Run {
    cluster: TestCluster,
    groups: Vec<Watched>,
    members: Vec<Member>,
    started_members: usize,
    /// How many handled records may come again each time that a member is lost.
    repeats_for_a_loss: usize,
}

impl Run {
    /// Each group is given by the class of its stream and its kind.
    async fn start(cluster: TestCluster, wanted: &[(&str, &str)], repeats_for_a_loss: usize) -> Self {
        let mut groups = Vec::new();
        for (class, kind) in wanted {
            groups.push(Watched::start(&cluster, class, kind).await);
        }
        let mut run = Self {
            cluster,
            groups,
            members: Vec::new(),
            started_members: 0,
            repeats_for_a_loss,
        };
        for session_timeout in [LONG_SESSION, SHORT_SESSION, LONG_SESSION, SHORT_SESSION] {
            run.add_member(session_timeout).await;
        }
        run
    }

    /// Returns when the new member works.
    async fn add_member(&mut self, session_timeout: Duration) {
        self.started_members += 1;
        let name = format!("worker-{}", self.started_members);
        let broker = rand::random_range(0..3);
        eprintln!("{name} joins at b{broker} with a session of {session_timeout:?}");
        let path = Path::before(self.cluster.address(broker, CLIENT_PORT), Faults::NONE, 0).unwrap();
        let worker = Worker::start(&Config {
            name: name.clone(),
            address: path.address(),
            ca_file: self.cluster.volume(broker).with_file_name("peer-ca"),
            session_timeout,
            groups: self.groups.iter().map(|watched| watched.group.clone()).collect(),
        });
        self.members.push(Member {
            name: name.clone(),
            worker,
            path,
            session_timeout,
        });
        // On a busy machine a short session may also end without a fault.
        self.may_lose(self.members.len() - 1);
        until(
            async || {
                self.read_events();
                (&name, self.groups[0].events.history.has_member(&name))
            },
            |(_, works)| *works,
        )
        .await;
    }

    fn may_lose(&mut self, index: usize) {
        let member = &self.members[index];
        if member.session_timeout == SHORT_SESSION {
            for Watched { events, .. } in &mut self.groups {
                events
                    .history
                    .allow_repeats(&member.name, self.repeats_for_a_loss);
            }
        }
    }

    async fn inject(&mut self, fault: Fault) {
        let lasts = LONGEST_FAULT.mul_f64(rand::random());
        self.members.shuffle(&mut rand::rng());
        if matches!(fault, Fault::KillMember) {
            self.members.sort_by_key(|member| member.session_timeout);
        }
        let broker = match fault {
            Fault::KillLeader | Fault::PauseLeader => {
                let group = &self.groups.choose(&mut rand::rng()).unwrap().group;
                self.cluster.leaders(0, &group.stream).await[0]
            }
            Fault::KillMember | Fault::ReplaceMember | Fault::PauseMember | Fault::CutConnection => {
                return self.inject_into_first_member(fault, lasts).await;
            }
            Fault::KillBroker => rand::random_range(0..3),
        };
        eprintln!("{fault:?}: b{broker} for {lasts:?}");
        if matches!(fault, Fault::PauseLeader) {
            self.cluster.signal(broker, Signal::STOP);
            sleep(lasts).await;
            self.cluster.signal(broker, Signal::CONT);
        } else {
            self.cluster.kill(broker).await;
            sleep(lasts).await;
            self.cluster.start(broker).await;
        }
    }

    async fn inject_into_first_member(&mut self, fault: Fault, lasts: Duration) {
        self.may_lose(0);
        let member = self.members.remove(0);
        eprintln!("{fault:?}: {} for {lasts:?}", member.name);
        if matches!(fault, Fault::KillMember) {
            member.worker.kill().await;
            self.add_member(member.session_timeout).await;
        } else if matches!(fault, Fault::ReplaceMember) {
            member.worker.close().await;
            self.add_member(member.session_timeout).await;
        } else if matches!(fault, Fault::PauseMember) {
            member.worker.signal(Signal::STOP);
            sleep(lasts).await;
            member.worker.signal(Signal::CONT);
            self.members.push(member);
        } else {
            member.path.cut();
            sleep(lasts).await;
            member.path.narrow(usize::MAX);
            self.members.push(member);
        }
    }

    fn read_events(&mut self) {
        for member in &mut self.members {
            assert_eq!(member.worker.exit_status(), None, "{} has ended", member.name);
        }
        for Watched { events, .. } in &mut self.groups {
            events.read().unwrap();
        }
    }

    /// Waits until each stream takes records again, and each group has got further. The next fault may meet a backlog.
    async fn until_working(&mut self) {
        for Watched {
            group, load, events, ..
        } in &mut self.groups
        {
            load.until_acks().await.unwrap();
            until_progress(events, &group.stream, &load.acked(&group.stream)).await;
        }
        self.read_events();
    }

    /// Injects each kind of fault in turn, in random order, and checks the histories.
    async fn survive(mut self, kinds: &[Fault], usual_count: usize) {
        let count = std::env::var("FELIX_FAULTS").map_or(usual_count, |count| count.parse().unwrap());
        let mut faults = Vec::from_iter(kinds.iter().copied().cycle().take(count));
        faults.shuffle(&mut rand::rng());
        for (round, fault) in faults.into_iter().enumerate() {
            let watched = &self.groups[round % self.groups.len()];
            let stream = watched.group.stream.clone();
            let codec = CODECS[round / self.groups.len() % CODECS.len()];
            self.cluster.set_codec(&stream, &watched.spec, codec).await;
            self.inject(fault).await;
            self.until_working().await;
            self.cluster.until_compressed(&stream, codec).await;
        }
        self.check(count).await;
    }

    /// Ends the loads, lets the members handle the rest, and checks the histories.
    async fn check(self, faults: usize) {
        let mut ended = Vec::new();
        for Watched {
            group, load, events, ..
        } in self.groups
        {
            let published = load.acked(&group.stream);
            load.finish().await.unwrap();
            ended.push((group, events, published));
        }
        for (group, events, published) in &mut ended {
            while until_progress(events, &group.stream, published).await {}
        }
        for member in self.members {
            member.worker.close().await;
        }
        for (group, mut events, published) in ended {
            let stream = &group.stream;
            let history = events.read().unwrap();
            let repeats = history.check(&published).expect(stream);
            if group.is_ordered {
                history.check_order().expect(stream);
            }
            println!(
                "{stream}: {faults} faults, {} members, {} records handled, {repeats} again after a member's loss",
                self.started_members,
                published.len()
            );
        }
    }
}

#[tokio::test]
async fn slow_test_a_lost_member_repeats_no_more_than_it_held() {
    let cluster = TestCluster::new()
        .without_direct_routes()
        .with_three_brokers()
        .await;
    // Its last acks may be on their way to each shard.
    let held = MAX_IN_FLIGHT * SHARDS;
    let run = Run::start(cluster, &[("memory", "shared"), ("memory", "ordered")], held).await;
    run.survive(&OF_MEMBERS, 8).await;
}

#[tokio::test]
async fn every_record_is_handled_while_members_brokers_and_leaders_fail() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let groups = [("quorum", "shared"), ("quorum", "ordered"), ("durable", "shared")];
    // A crash takes back the acks that were not synced, and a lost member does not send them again.
    let run = Run::start(cluster, &groups, usize::MAX).await;
    let kinds = [&OF_MEMBERS[..], &OF_BROKERS].concat();
    run.survive(&kinds, kinds.len()).await;
}

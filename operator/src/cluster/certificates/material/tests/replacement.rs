//! A CA is replaced while the operator crashes between its writes, and while brokers and clients get their files late.

use super::*;
use crate::{
    cluster::{
        certificates::{
            ca_replacement::finding,
            material::certificate::{Parsed, split},
        },
        observed::BrokerTrust,
    },
    k8s::names::{REPLACE_CA, REPLACE_CA_DELAY},
};

fn annotate(observed: &mut Observed, key: &str, value: &str) {
    observed
        .cluster
        .annotations_mut()
        .insert(key.to_owned(), value.to_owned());
}

/// The files that a broker has read.
#[derive(Clone)]
struct Files {
    certificate: String,
    bundle: String,
}

struct World {
    observed: Observed,
    cluster: ValidatedCluster,
    first: Material,
    brokers: Vec<Files>,
    now: OffsetDateTime,
}

impl World {
    fn new() -> Self {
        let (mut observed, cluster) = cluster();
        let (first, _) = renew(&observed, &cluster, now());
        store(&mut observed, &first);
        let files = Files {
            certificate: first.server.certificate.clone(),
            bundle: first.bundle_pem(),
        };
        Self {
            observed,
            cluster,
            first,
            brokers: vec![files; 3],
            now: now(),
        }
    }

    fn files(&self) -> Files {
        let text = |key| secret_text(self.observed.server_certificate.as_ref(), key).unwrap();
        Files {
            certificate: text("tls.crt"),
            bundle: text("ca.crt"),
        }
    }

    fn published(&self) -> String {
        self.observed.ca_bundle.as_ref().unwrap().data.as_ref().unwrap()["ca.crt"].clone()
    }

    fn accepts(&self, bundle: &str, files: &Files) -> bool {
        accepts(bundle, &files.certificate, "demo", self.now)
    }

    fn ask_brokers(&mut self) {
        let newest = secret_text(self.observed.ca.as_ref(), "tls.crt").unwrap_or_default();
        let fingerprint = |ca: &String| Parsed::from_pem(ca).unwrap().fingerprint();
        let answers = self.brokers.iter().enumerate().map(|(ordinal, files)| {
            let answer = BrokerTrust::Answered {
                shows_newest: Parsed::from_pem(&files.certificate)
                    .unwrap()
                    .is_signed_by(&newest),
                has_peers: true,
                peer_cas: Some(split(&files.bundle).iter().map(fingerprint).collect()),
            };
            (format!("demo-broker-{ordinal}"), answer)
        });
        self.observed.broker_trust = Some(answers.collect());
    }

    /// A reconcile that makes only this number of its three writes.
    fn reconcile(&mut self, writes: usize) {
        self.ask_brokers();
        let (material, _) = renew(&self.observed, &self.cluster, self.now);
        let before = self.observed.clone();
        store(&mut self.observed, &material);
        if writes < 3 {
            self.observed.ca_bundle = before.ca_bundle;
        }
        if writes < 2 {
            self.observed.server_certificate = before.server_certificate;
        }
    }

    /// Reconciles until nothing changes without time passing. With `mount`, all brokers get their files at once.
    fn settle(&mut self, mount: bool) {
        for _ in 0..8 {
            self.reconcile(3);
            if mount {
                self.brokers = vec![self.files(); 3];
            }
        }
    }

    fn reported(&self) -> String {
        let now = jiff::Timestamp::from_second(self.now.unix_timestamp()).unwrap();
        let finding = finding(&self.observed, &now.to_string());
        finding.map_or_else(String::new, |found| {
            format!("{}: {}", found.reason, found.message)
        })
    }

    #[track_caller]
    fn assert_message(&self, words: &str) {
        assert!(self.reported().contains(words), "{}", self.reported());
    }
}

#[test]
fn all_trust_each_other_whenever_the_operator_dies_and_files_arrive() {
    for seed in 1..=6_u64 {
        let mut state = seed;
        let mut below = |limit: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(state >> 33).unwrap() % limit
        };
        let mut world = World::new();
        annotate(&mut world.observed, REPLACE_CA, "one");
        let mut history = vec![world.published()];
        let mut asks_again = seed % 2 == 0;
        while !world.reported().starts_with("Replaced") {
            assert!(history.len() < 500, "seed {seed}: {}", world.reported());
            world.reconcile(1 + below(3));
            if below(2) == 0 {
                world.brokers[below(3)] = world.files();
            }
            if asks_again && below(15) == 0 {
                annotate(&mut world.observed, REPLACE_CA, "two");
                asks_again = false;
            }
            world.now += Duration::minutes(1);
            history.push(world.published());
            let late_client = &history[history.len().saturating_sub(3)];
            let bundles = world.brokers.iter().map(|files| &files.bundle);
            for bundle in bundles.chain([late_client, &world.published()]) {
                let accepts_all = world.brokers.iter().all(|files| world.accepts(bundle, files));
                assert!(accepts_all, "seed {seed}: {}", world.reported());
            }
        }
        let bundles = world.brokers.iter().map(|files| &files.bundle);
        for bundle in bundles.chain([&world.published()]) {
            assert!(!accepts(
                bundle,
                &world.first.server.certificate,
                "demo",
                world.now
            ));
        }
        let data = world.observed.ca.unwrap().data.unwrap();
        assert_eq!(
            Vec::from_iter(data.keys()),
            ["ca.crt", "replaced", "tls.crt", "tls.key"]
        );
    }
}

#[test]
fn the_condition_reports_each_step_and_whom_it_waits_for() {
    let mut world = World::new();
    assert_eq!(world.reported(), "");
    annotate(&mut world.observed, REPLACE_CA, "one");
    world.assert_message("Pending: step 1 of 3");
    world.settle(false);
    world.assert_message("switch to the new CA at 2027-01-15T08:02:00Z");
    annotate(&mut world.observed, REPLACE_CA_DELAY, "soon");
    world.settle(false);
    world.assert_message("InvalidDelay: annotation felix.dev/replace-ca-delay");
    annotate(&mut world.observed, REPLACE_CA_DELAY, "0s");
    for step in 1..=3 {
        let files = world.files();
        world.brokers[..2].fill(files.clone());
        world.settle(false);
        world.assert_message(&format!("WaitingForBrokers: step {step} of 3"));
        world.assert_message("pod demo-broker-2");
        world.brokers[2] = files;
        world.settle(false);
    }
    world.assert_message("Replaced: ");
}

#[test]
fn a_broker_that_does_not_report_is_not_taken_to_follow_unless_it_has_no_peers() {
    let mut world = World::new();
    annotate(&mut world.observed, REPLACE_CA, "one");
    annotate(&mut world.observed, REPLACE_CA_DELAY, "0s");
    let mut settle_with = |answer: BrokerTrust| {
        world.observed.broker_trust = Some(BTreeMap::from([("demo-broker-0".to_owned(), answer)]));
        for _ in 0..8 {
            let (material, _) = renew(&world.observed, &world.cluster, now());
            store(&mut world.observed, &material);
        }
        world.reported()
    };
    let without_cas = |has_peers| BrokerTrust::Answered {
        shows_newest: true,
        has_peers,
        peer_cas: None,
    };
    assert!(settle_with(BrokerTrust::NoAnswer("silence".to_owned())).starts_with("NoAnswer: step 1"));
    assert!(settle_with(without_cas(true)).starts_with("WaitingForBrokers: step 1"));
    assert!(settle_with(without_cas(false)).starts_with("Replaced"));
}

#[test]
fn after_a_renewal_the_old_ca_signs_for_60_days_even_for_other_names() {
    let mut world = World::new();
    world.now += Duration::days(2400);
    world.settle(true);
    world.now += Duration::days(40);
    world.settle(true);
    world.assert_message("WaitingForClients");
    world.now += Duration::days(59);
    world
        .cluster
        .certificate_names
        .push("more.example.com".to_owned());
    world.settle(true);
    let old_copy = world.first.bundle_pem();
    assert!(accepts(
        &old_copy,
        &world.files().certificate,
        "more.example.com",
        world.now
    ));
    world.now += Duration::days(1);
    world.settle(true);
    assert!(!world.accepts(&old_copy, &world.files()));
    assert_eq!(
        (split(&world.published()).len(), world.reported().as_str()),
        (1, "")
    );
}

#[test]
fn a_served_request_does_not_shorten_the_time_after_a_lost_key() {
    let mut world = World::new();
    annotate(&mut world.observed, REPLACE_CA, "one");
    annotate(&mut world.observed, REPLACE_CA_DELAY, "0s");
    world.settle(true);
    world.assert_message("Replaced");
    let copy = world.published();
    world.observed.ca = None;
    world.settle(true);
    world.now += Duration::days(59);
    world.settle(true);
    assert!(world.accepts(&copy, &world.files()));
    world.assert_message("the old CA's key is lost");
}

#[test]
fn a_ca_in_the_config_map_is_not_trusted() {
    let mut world = World::new();
    let other = World::new();
    let data = world.observed.ca_bundle.as_mut().unwrap().data.as_mut().unwrap();
    data.get_mut("ca.crt").unwrap().push_str(&other.published());
    world.observed.ca = None;
    world.reconcile(3);
    assert!(world.accepts(&world.published(), &world.files()));
    assert!(!world.accepts(&world.published(), &other.files()));
}

//! A cluster of broker processes, each with its own loopback address and data directory. Brokers are numbered from 0.

use std::{
    collections::BTreeMap,
    env, fs,
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    ops::Index,
    path::{Path, PathBuf},
    time::Duration,
};

use felix_load::{Load, Pace};
use hyper::Method;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

pub(crate) use crate::support::syncs::Syncs;
use crate::support::{
    TIMEOUT, metric,
    process::{self, Process},
    sample_clock, syncs,
};

pub(crate) const PEER_NAME: &str = "peer.test.felix.internal";
pub(crate) const CLIENT_PORT: u16 = 15_000;
pub(crate) const PEER_PORT: u16 = 15_001;

/// The values of `compression` that a stream under faults gets in turn.
pub(crate) const CODECS: [&str; 3] = ["zstd", "lz4", "none"];

pub(crate) struct TestCluster {
    brokers: BTreeMap<u8, Process>,
    pub(crate) directory: TempDir,
    pub(crate) ca: CertifiedIssuer<'static, KeyPair>,
    network: [u8; 2],
    /// Keeps other tests out of this network.
    _reservation: UdpSocket,
    /// The flags of the brokers that start from now on.
    pub(crate) flags: BTreeMap<&'static str, String>,
    /// Their environment variables.
    pub(crate) variables: BTreeMap<&'static str, &'static str>,
    /// Their program.
    pub(crate) program: PathBuf,
    /// Whether their peer ports are taken for TCP, so that they replicate over UDP. `FELIX_TEST_PEER_TRANSPORT=udp` sets it.
    pub(crate) takes_tcp_ports: bool,
    taken_tcp_ports: BTreeMap<u8, TcpListener>,
    faulty_disks: Option<PathBuf>,
}

impl Index<u8> for TestCluster {
    type Output = Process;

    fn index(&self, number: u8) -> &Process {
        &self.brokers[&number]
    }
}

impl TestCluster {
    pub(crate) fn new() -> Self {
        // The networks below 127.128.0.0 are for tests that need a certain one.
        let attempts = (0..100).map(|_| Self::in_network([rand::random_range(128..255), rand::random()]));
        attempts.flatten().next().expect("a network is free")
    }

    /// For volumes of `tests/released`, whose records would have expired by today's date.
    pub(crate) fn with_sample_clock(mut self) -> Self {
        self.variables
            .extend(sample_clock::variables(self.directory.path()));
        self
    }

    /// The brokers get addresses that begin with 127 and these two numbers. `None` if another test has that network.
    pub(crate) fn in_network(network: [u8; 2]) -> Option<Self> {
        let reservation =
            UdpSocket::bind((Ipv4Addr::new(127, network[0], network[1], 254), PEER_PORT)).ok()?;
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(DnType::CommonName, "test");
        let mut cluster = Self {
            brokers: BTreeMap::new(),
            directory: tempfile::tempdir().unwrap(),
            ca: CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap(),
            network,
            _reservation: reservation,
            flags: BTreeMap::new(),
            variables: BTreeMap::new(),
            program: process::program(),
            takes_tcp_ports: match env::var("FELIX_TEST_PEER_TRANSPORT").as_deref() {
                Err(_) | Ok("tcp") => false,
                Ok("udp") => true,
                Ok(other) => panic!("FELIX_TEST_PEER_TRANSPORT is '{other}'; set it to tcp or udp"),
            },
            taken_tcp_ports: BTreeMap::new(),
            faulty_disks: None,
        };
        let (certificate, key) = cluster.certificate(PEER_NAME);
        for (flag, pem) in [
            ("peer-ca", cluster.ca.pem()),
            ("peer-cert", certificate.pem()),
            ("peer-key", key.serialize_pem()),
        ] {
            let path = cluster.directory.path().join(flag);
            fs::write(&path, pem).unwrap();
            cluster.flags.insert(flag, path.display().to_string());
        }
        cluster.join(&[0, 1, 2]);
        cluster.flags.extend(
            [
                ("cluster-id", "test"),
                ("advertised-tls-name", "localhost"),
                ("lanes", "1"),
            ]
            .map(|(flag, value)| (flag, value.to_owned())),
        );
        Some(cluster)
    }

    /// Brokers name a certificate that they do not have, so clients stay with the one that they know.
    pub(crate) fn without_direct_routes(mut self) -> Self {
        self.flags
            .insert("advertised-tls-name", "elsewhere.test".to_owned());
        self
    }

    /// A leader then keeps less than 4 MiB in memory for a follower that is behind, even for one that has only just left.
    pub(crate) fn with_little_memory(mut self) -> Self {
        self.flags.insert("memory-budget", "64MiB".to_owned());
        self
    }

    /// Brokers that start from now on obey [`Self::set_syncs`].
    pub(crate) fn with_faulty_disks(mut self) -> Self {
        syncs::build_library(self.faulty_disks.insert(self.directory.path().join("syncs.so")));
        self
    }

    pub(crate) fn set_syncs(&self, number: u8, syncs: Syncs) {
        assert!(self.faulty_disks.is_some(), "call with_faulty_disks first");
        syncs.write_to(&self.syncs_file(number));
    }

    fn syncs_file(&self, number: u8) -> PathBuf {
        self.volume(number).with_extension("syncs")
    }

    pub(crate) async fn with_three_brokers(mut self) -> Self {
        for number in 0..3 {
            self.start(number).await;
        }
        assert_eq!(self.call(0, Method::POST, "cluster/found").await.0, 200);
        self.until_healthy().await;
        self
    }

    pub(crate) fn join(&mut self, numbers: &[u8]) {
        let addresses: Vec<_> = numbers
            .iter()
            .map(|number| self.address(*number, PEER_PORT).to_string())
            .collect();
        self.flags.insert("join", addresses.join(","));
    }

    pub(crate) fn certificate(&self, name: &str) -> (rcgen::Certificate, KeyPair) {
        let key = KeyPair::generate().unwrap();
        (
            CertificateParams::new([name.to_owned()])
                .unwrap()
                .signed_by(&key, &self.ca)
                .unwrap(),
            key,
        )
    }

    pub(crate) fn address(&self, number: u8, port: u16) -> SocketAddr {
        (
            Ipv4Addr::new(127, self.network[0], self.network[1], number + 1),
            port,
        )
            .into()
    }

    pub(crate) fn volume(&self, number: u8) -> PathBuf {
        self.directory.path().join(number.to_string())
    }

    pub(crate) fn arguments(&self, number: u8) -> Vec<String> {
        let own = [
            format!("--broker-name=b{number}"),
            format!("--peer-bind={}", self.address(number, PEER_PORT)),
        ];
        self.flags
            .iter()
            .map(|(flag, value)| format!("--{flag}={value}"))
            .chain(own)
            .collect()
    }

    pub(crate) fn take_tcp_port(&mut self, number: u8) {
        let address = self.address(number, PEER_PORT);
        let taken = self.taken_tcp_ports.entry(number);
        taken.or_insert_with(|| TcpListener::bind(address).unwrap());
    }

    pub(crate) async fn start(&mut self, number: u8) {
        let arguments = self.arguments(number);
        self.start_with(number, &Vec::from_iter(arguments.iter().map(String::as_str)))
            .await;
    }

    pub(crate) async fn start_with(&mut self, number: u8, arguments: &[&str]) {
        if self.takes_tcp_ports {
            self.take_tcp_port(number);
        }
        // All brokers sign their certificates for clients with the same CA.
        let tls = self.volume(number).join("tls");
        fs::create_dir_all(&tls).unwrap();
        fs::write(tls.join("ca.crt"), self.ca.pem()).unwrap();
        fs::write(tls.join("ca.key"), self.ca.key().serialize_pem()).unwrap();
        let addresses = [CLIENT_PORT, 0, 0].map(|port| self.address(number, port));
        let mut command = process::command_of(&self.program);
        command.envs(&self.variables);
        if let Some(library) = &self.faulty_disks {
            command
                .env("LD_PRELOAD", library)
                .env("SYNCS_FILE", self.syncs_file(number));
        }
        let mut broker = process::start_by(command, &self.volume(number), addresses, arguments).await;
        broker.print_log(format!("b{number}"));
        self.brokers.insert(number, broker);
    }

    pub(crate) async fn kill(&mut self, number: u8) {
        self.brokers.remove(&number).unwrap().kill().await;
    }

    pub(crate) async fn stop(&mut self, number: u8) {
        assert!(self.brokers.remove(&number).unwrap().terminate().await.success());
    }

    /// With `STOP` it waits until all threads have stopped. On a busy machine they run on for a moment.
    pub(crate) fn signal(&self, number: u8, signal: Signal) {
        let process = Pid::from_raw(self[number].id().try_into().unwrap()).unwrap();
        kill_process(process, signal).unwrap();
        if signal == Signal::STOP {
            let events = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            rustix::io::retry_on_intr(|| waitid(WaitId::Pid(process), events)).unwrap();
        }
    }

    pub(crate) async fn call(&self, number: u8, method: Method, path: &str) -> (u16, Value) {
        self[number]
            .api()
            .call(method, &format!("/api/v1/{path}"), None)
            .await
    }

    pub(crate) async fn get(&self, number: u8, path: &str) -> Value {
        self.call(number, Method::GET, path).await.1
    }

    /// Makes a change, and repeats it while the brokers elect a leader.
    pub(crate) async fn change(
        &self,
        number: u8,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> (u16, Value) {
        let (api, path) = (self[number].api(), format!("/api/v1/{path}"));
        until(
            async || api.call(method.clone(), &path, body.clone()).await,
            |(status, _)| *status < 500,
        )
        .await
    }

    pub(crate) async fn put_stream(&self, number: u8, name: &str, spec: Value) {
        let (status, response) = self
            .change(
                number,
                Method::PUT,
                &format!("streams/{name}"),
                Some(json!({"owner": "test", "spec": crate::support::memory_unless_named(spec)})),
            )
            .await;
        assert!(status < 300, "{response}");
    }

    /// Gives a stream a codec.
    pub(crate) async fn set_codec(&self, stream: &str, spec: &Value, codec: &str) {
        let mut spec = spec.clone();
        spec["compression"] = json!(codec);
        self.put_stream(0, stream, spec).await;
    }

    /// The bytes of a stream that compression has saved at the running brokers.
    pub(crate) async fn saved_bytes(&self, stream: &str) -> i64 {
        let mut saved = 0;
        for broker in self.brokers.values() {
            let text = broker.metrics_text().await;
            let bytes = |name| metric(&text, &format!("{name}{{stream=\"{stream}\"}}")).unwrap_or(0);
            saved += bytes("felix_stream_published_plain_bytes_total").cast_signed();
            saved -= bytes("felix_stream_published_bytes_total").cast_signed();
        }
        saved
    }

    /// Waits until a stream under load stores one more compressed batch, unless its codec is `none`.
    pub(crate) async fn until_compressed(&self, stream: &str, codec: &str) {
        let before = self.saved_bytes(stream).await;
        let saved = async || (stream, codec, self.saved_bytes(stream).await);
        until(saved, |(_, _, saved)| codec == "none" || *saved > before).await;
    }

    /// The number of each shard's leader now. Panics if a shard has none.
    pub(crate) async fn current_leaders(&self, number: u8, stream: &str) -> Vec<u8> {
        let view = self.get(number, &format!("streams/{stream}/shards")).await;
        view["shards"]
            .as_array()
            .unwrap()
            .iter()
            .map(|shard| shard["leaderName"].as_str().unwrap()[1..].parse().unwrap())
            .collect()
    }

    /// The number of each shard's leader, once all have one.
    pub(crate) async fn leaders(&self, number: u8, stream: &str) -> Vec<u8> {
        let leaders = |view: &Value| -> Option<Vec<u8>> {
            let shards = view["shards"].as_array()?.iter();
            shards
                .map(|shard| shard["leaderName"].as_str()?.strip_prefix('b')?.parse().ok())
                .collect()
        };
        let path = format!("streams/{stream}/shards");
        leaders(
            &until(
                async || self.get(number, &path).await,
                |view| leaders(view).is_some(),
            )
            .await,
        )
        .unwrap()
    }

    /// The same once all replicas are in sync, and each broker knows that the preferred leaders lead. After a slow start another replica
    /// may lead, and would transfer leadership in the middle of a test.
    pub(crate) async fn stable_leaders(&self, stream: &str) -> Vec<u8> {
        let path = format!("streams/{stream}/shards");
        let is_stable =
            |shard: &Value| shard["leader"].is_string() && shard["leader"] == shard["preferredLeader"];
        for number in self.brokers.keys() {
            until(
                async || self.get(*number, &path).await,
                |view| {
                    view["shards"]
                        .as_array()
                        .is_some_and(|shards| shards.iter().all(is_stable))
                },
            )
            .await;
        }
        self.until_fully_replicated().await;
        self.leaders(0, stream).await
    }

    /// Makes a stream, and puts a load on it with clients of the brokers 0 and 1.
    pub(crate) async fn load(&self, stream: &str, spec: Value) -> Load {
        self.put_stream(0, stream, spec).await;
        let clients = [self[0].client_builder(), self[1].client_builder()];
        Load::connect(&clients, &[stream], Pace::default()).await.unwrap()
    }

    /// Waits until all running brokers serve, and each quorum shard has a leader and all its replicas. A replica may still lack the
    /// records of the last two seconds.
    pub(crate) async fn until_fully_replicated(&self) {
        let counts = ["shardsShortOfCopies", "shardsWithoutLeader", "shardsMoving"];
        for number in self.brokers.keys() {
            self.until_view(*number, |view| {
                view["state"] == "serving" && counts.iter().all(|count| view[count] == 0)
            })
            .await;
        }
    }

    /// Also waits until each running broker leads its part of the only stream.
    pub(crate) async fn until_balanced(&self, stream: &str) {
        let is_even = |leaders: &Vec<u8>| {
            let led_by = |number| leaders.iter().filter(|leader| *leader == number).count();
            self.brokers
                .keys()
                .all(|number| led_by(number) >= leaders.len() / self.brokers.len())
        };
        for number in self.brokers.keys() {
            until(async || self.leaders(*number, stream).await, is_even).await;
        }
        self.until_fully_replicated().await;
    }

    pub(crate) async fn metric(&self, number: u8, series: &str) -> u64 {
        metric(&self[number].metrics_text().await, series).unwrap()
    }

    pub(crate) async fn until_metric(&self, number: u8, series: &str, wanted: u64) {
        until(
            async || (series, self.metric(number, series).await),
            |(_, value)| *value == wanted,
        )
        .await;
    }

    pub(crate) async fn until_view(&self, number: u8, holds: impl Fn(&Value) -> bool) -> Value {
        until(async || self.get(number, "cluster").await, holds).await
    }

    /// Waits until a broker gives these words as its reason not to serve.
    pub(crate) async fn until_problem(&self, number: u8, state: &str, words: &str) {
        self.until_view(number, |view| {
            view["state"] == state && view["problem"].as_str().unwrap().contains(words)
        })
        .await;
        assert_eq!(self.metric(number, "felix_ready").await, 0);
        assert_eq!(self[number].get_plain("/readyz").await.0, 503);
        assert_eq!(self.get(number, "streams").await["code"], "NotServing");
    }

    /// Waits until all running brokers serve, vote and reach each other.
    pub(crate) async fn until_healthy(&self) {
        let good = |view: &Value| {
            view["brokers"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|broker| broker["up"] == true && broker["voter"] == true)
                .count()
        };
        for number in self.brokers.keys() {
            self.until_view(*number, |view| {
                view["state"] == "serving" && view["leader"].is_string() && good(view) == self.brokers.len()
            })
            .await;
        }
    }
}

/// Polls until a condition holds, and returns the last value.
#[track_caller]
pub(crate) fn until<T: std::fmt::Debug>(
    mut poll: impl AsyncFnMut() -> T,
    holds: impl Fn(&T) -> bool,
) -> impl Future<Output = T> {
    let caller = std::panic::Location::caller();
    async move {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let seen = poll().await;
            if holds(&seen) {
                return seen;
            }
            assert!(
                Instant::now() < deadline,
                "the wait at {caller} stays at {seen:?}"
            );
            sleep(Duration::from_millis(100)).await;
        }
    }
}

pub(crate) fn copy_volume(from: &Path, to: &Path) {
    fs::remove_dir_all(to).ok();
    assert!(
        std::process::Command::new("cp")
            .arg("-R")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
}

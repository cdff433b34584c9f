//! Starts a worker of consumer groups as a child process, and lets a test kill, pause or close it. The child is this test program.

use std::{
    net::SocketAddr,
    path::PathBuf,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use felix_client::{Client, Member, Start, Transport};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::{
    process::{Child, Command},
    task::{JoinSet, spawn_blocking},
};

use super::{TIMEOUT, within};

/// The variable that passes the [`Config`] to the child.
const CONFIG: &str = "FELIX_TEST_WORKER";
/// Maximum number of records that a worker holds in each group.
pub(crate) const MAX_IN_FLIGHT: usize = 8;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Group {
    pub(crate) stream: String,
    pub(crate) name: String,
    pub(crate) is_ordered: bool,
    /// The stream for dead letters, and the number of attempts.
    pub(crate) dead_letters: Option<(String, u32)>,
    /// The file of its [`felix_load::WorkerEvents`].
    pub(crate) events: PathBuf,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Config {
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    pub(crate) ca_file: PathBuf,
    pub(crate) session_timeout: Duration,
    /// It is a member of each.
    pub(crate) groups: Vec<Group>,
}

/// A running worker; killed when it is dropped.
pub(crate) struct Worker(Child);

impl Worker {
    pub(crate) fn start(config: &Config) -> Self {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "--nocapture", "--exact", "support::worker::program"])
            .env(CONFIG, serde_json::to_string(config).unwrap())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn();
        Self(child.unwrap())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let process = Pid::from_raw(self.0.id().unwrap().try_into().unwrap()).unwrap();
        kill_process(process, signal).unwrap();
    }

    /// `None` while it runs.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().unwrap()
    }

    pub(crate) async fn kill(mut self) {
        within(self.0.kill()).await.unwrap();
    }

    /// Lets it close its members, and waits for its end.
    pub(crate) async fn close(mut self) {
        self.0.stdin = None;
        assert!(within(self.0.wait()).await.unwrap().success());
    }
}

async fn join(client: &Client, group: &Group, session_timeout: Duration) -> Member {
    let subscription = client.subscribe(&group.stream).start(Start::Earliest);
    let mut builder = subscription
        .group(&group.name)
        .session_timeout(session_timeout)
        .max_in_flight(MAX_IN_FLIGHT);
    if group.is_ordered {
        builder = builder.ordered();
    }
    if let Some((stream, attempts)) = &group.dead_letters {
        builder = builder.dead_letters(stream, *attempts);
    }
    builder.open().await.unwrap()
}

/// Works until its standard input ends.
#[tokio::test]
#[ignore = "it is the program that other tests start and kill"]
async fn program() {
    let Ok(config) = std::env::var(CONFIG) else { return };
    let config: Config = serde_json::from_str(&config).unwrap();
    let builder = Client::builder(&config.address.to_string()).ca_file(config.ca_file);
    let builder = builder
        .server_name("localhost")
        .ready_timeout(TIMEOUT)
        .transport(Transport::Udp);
    let client = builder.connect().await.unwrap();
    let mut members = Vec::new();
    let mut tasks = JoinSet::new();
    for group in config.groups {
        let name = config.name.clone();
        let member = join(&client, &group, config.session_timeout).await;
        members.push(member.clone());
        tasks.spawn(async move {
            if let Err(error) = felix_load::work(name.clone(), member, &group.events).await {
                eprintln!("{name} has failed in the group {}: {error:#}", group.name);
                std::process::exit(1);
            }
        });
    }
    spawn_blocking(|| std::io::stdin().lines().count()).await.unwrap();
    tasks.extend(
        members
            .into_iter()
            .map(|member| async move { member.close().await.unwrap() }),
    );
    tasks.join_all().await;
    client.abort().await;
}

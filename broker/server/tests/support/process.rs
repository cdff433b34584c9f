//! Starts a broker as a child process, and lets a test call, kill or terminate it.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU16, Ordering::Relaxed},
    },
};

use felix_client::{Client, Transport};
use http_body_util::{BodyExt, Empty};
use hyper::{Request, body::Bytes, client::conn::http1};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    net::TcpStream,
    process::{Child, ChildStderr, Command},
};

use super::{builder, http::Api, transport, within};

/// Size of one entry in the file `peers`, which holds the stateless-reset table.
const SLOT_BYTES: u64 = 64;

/// A running process; killed when it is dropped.
pub(crate) struct Process {
    child: Child,
    /// Kept open, so that later log lines find a reader.
    log: Option<Lines<BufReader<ChildStderr>>>,
    /// The kinds of the warnings that [`Self::print_log`] has seen.
    warned: Arc<Mutex<BTreeSet<String>>>,
    pub(crate) quic: SocketAddr,
    pub(crate) metrics: SocketAddr,
    pub(crate) admin: SocketAddr,
    data_dir: PathBuf,
}

/// The broker's program. The variable `BROKER` can name an optimised one.
pub(crate) fn program() -> PathBuf {
    std::env::var_os("BROKER").map_or_else(|| env!("CARGO_BIN_EXE_felix-broker").into(), PathBuf::from)
}

/// A command that runs the broker with an empty environment.
pub(crate) fn command(arguments: &[&OsStr]) -> Command {
    let mut command = command_of(&program());
    command.args(arguments);
    command
}

/// The same for any build of the broker.
pub(crate) fn command_of(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs a command that is expected to end by itself, and returns its status and its standard error.
pub(crate) async fn run_to_end(mut command: Command) -> (ExitStatus, String) {
    let output = within(command.output()).await.unwrap();
    (
        output.status,
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

/// Three addresses that stay free while their broker restarts, unlike ports of the system's choice. The IP address is made of this
/// process's id, and the ports are below those that the system gives to clients.
pub(crate) fn own_addresses() -> [SocketAddr; 3] {
    static NEXT_PORT: AtomicU16 = AtomicU16::new(20_000);
    // An id has at most 22 bits.
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    [(); 3].map(|()| ([127, 64 + high, middle, low], NEXT_PORT.fetch_add(1, Relaxed)).into())
}

/// Starts a broker on a data directory, at the addresses of a former process or at its [`own_addresses`].
pub(crate) async fn start(data_dir: &Path, at: Option<&Process>) -> Process {
    start_at(data_dir, at.map_or_else(own_addresses, Process::addresses)).await
}

/// Starts a broker on a data directory at three addresses: QUIC, metrics, admin.
pub(crate) async fn start_at(data_dir: &Path, addresses: [SocketAddr; 3]) -> Process {
    start_with(data_dir, addresses, &[]).await
}

/// Starts a broker at three addresses with further arguments.
pub(crate) async fn start_with(data_dir: &Path, addresses: [SocketAddr; 3], more: &[&str]) -> Process {
    start_by(command(&[]), data_dir, addresses, more).await
}

/// Starts a broker in a cgroup. `members` is the cgroup's file `cgroup.procs`.
pub(crate) async fn start_in(members: &Path, data_dir: &Path, more: &[&str]) -> Process {
    // The shell joins the group and becomes the broker.
    let mut command = Command::new("sh");
    command
        .args(["-c", "echo $$ >\"$0\" && exec \"$@\""])
        .arg(members)
        .arg(program())
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    start_by(command, data_dir, [any; 3], more).await
}

/// Starts a broker whose log nobody reads, at three addresses, and waits until it listens.
pub(crate) async fn start_with_unread_log(
    data_dir: &Path,
    addresses: [SocketAddr; 3],
    log: Stdio,
) -> Process {
    let [quic, metrics, admin] = addresses;
    let mut command = command(&[]);
    set_addresses(&mut command, data_dir, addresses);
    let child = command.stderr(log).spawn().unwrap();
    within(async {
        while TcpStream::connect(metrics).await.is_err() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    Process {
        warned: Arc::default(),
        child,
        quic,
        metrics,
        admin,
        log: None,
        data_dir: data_dir.to_owned(),
    }
}

fn set_addresses(command: &mut Command, data_dir: &Path, addresses: [SocketAddr; 3]) {
    command.args(["--log-format", "json", "--data-dir"]).arg(data_dir);
    for (flag, address) in ["--quic-bind", "--metrics-bind", "--admin-bind"]
        .into_iter()
        .zip(addresses)
    {
        command.arg(flag).arg(address.to_string());
    }
}

pub(crate) async fn start_by(
    mut command: Command,
    data_dir: &Path,
    addresses: [SocketAddr; 3],
    more: &[&str],
) -> Process {
    set_addresses(&mut command, data_dir, addresses);
    let mut child = command.args(more).stderr(Stdio::piped()).spawn().unwrap();
    let mut log = BufReader::new(child.stderr.take().unwrap()).lines();
    let fields = within(async {
        loop {
            let line = log
                .next_line()
                .await
                .unwrap()
                .expect("the broker says that it serves");
            let line: serde_json::Value = serde_json::from_str(&line).unwrap();
            if line["fields"]["message"] == "the broker serves" {
                return line["fields"].clone();
            }
        }
    })
    .await;
    let address = |name: &str| fields[name].as_str().unwrap().parse().unwrap();
    Process {
        child,
        quic: address("quic"),
        metrics: address("metrics"),
        admin: address("admin"),
        log: Some(log),
        warned: Arc::default(),
        data_dir: data_dir.to_owned(),
    }
}

impl Process {
    pub(crate) fn addresses(&self) -> [SocketAddr; 3] {
        [self.quic, self.metrics, self.admin]
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id().unwrap()
    }

    pub(crate) async fn next_log_line(&mut self) -> serde_json::Value {
        let line = within(self.log.as_mut().unwrap().next_line()).await;
        serde_json::from_str(&line.unwrap().unwrap()).unwrap()
    }

    /// Adds the rest of its log to the test's output, which is shown after a failure.
    pub(crate) fn print_log(&mut self, name: String) {
        let mut log = self.log.take().unwrap();
        let warned = Arc::clone(&self.warned);
        tokio::spawn(async move {
            while let Ok(Some(line)) = log.next_line().await {
                eprintln!("{name}: {line}");
                let line: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
                warned
                    .lock()
                    .unwrap()
                    .extend(line["fields"]["kind"].as_str().map(str::to_owned));
            }
        });
    }

    pub(crate) fn has_warned_of(&self, kind: &str) -> bool {
        self.warned.lock().unwrap().contains(kind)
    }

    pub(crate) fn api(&self) -> Api {
        let token = std::fs::read_to_string(self.data_dir.join("admin/token")).unwrap();
        Api {
            address: self.admin,
            ca_pem: self.ca_pem(),
            token: token.trim().to_owned(),
        }
    }

    /// The text of `/metrics`.
    pub(crate) async fn metrics_text(&self) -> String {
        self.get_plain("/metrics").await.1
    }

    /// Status and body of a route of the plain port.
    pub(crate) async fn get_plain(&self, path: &str) -> (u16, String) {
        let stream = within(TcpStream::connect(self.metrics)).await.unwrap();
        let (mut sender, connection) = within(http1::handshake(TokioIo::new(stream))).await.unwrap();
        tokio::spawn(connection);
        let request = Request::get(path)
            .header("host", "localhost")
            .body(Empty::<Bytes>::new())
            .unwrap();
        let response = within(sender.send_request(request)).await.unwrap();
        let status = response.status().as_u16();
        let body = within(response.into_body().collect()).await.unwrap();
        (status, String::from_utf8(body.to_bytes().to_vec()).unwrap())
    }

    pub(crate) fn ca_pem(&self) -> Vec<u8> {
        std::fs::read(self.data_dir.join("tls/ca.crt")).unwrap()
    }

    /// The file of its stateless-reset table.
    pub(crate) fn peers_file(&self) -> PathBuf {
        self.data_dir.join("peers")
    }

    /// Waits until its stateless-reset table holds this number of clients.
    pub(crate) async fn until_reset_table_has(&self, clients: u64) {
        let path = self.peers_file();
        within(async {
            while std::fs::metadata(&path).map_or(0, |file| file.len()) < clients * SLOT_BYTES {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }

    pub(crate) fn client_builder(&self) -> felix_client::Builder {
        builder(self.quic, self.ca_pem())
    }

    pub(crate) async fn client(&self) -> Client {
        self.client_over(transport()).await
    }

    pub(crate) async fn client_over(&self, transport: Transport) -> Client {
        within(builder(self.quic, self.ca_pem()).transport(transport).connect())
            .await
            .unwrap()
    }

    /// Kills the process as `kill -9` does.
    pub(crate) async fn kill(mut self) {
        within(self.child.kill()).await.unwrap();
    }

    /// Sends SIGTERM and waits for the end.
    pub(crate) async fn terminate(mut self) -> ExitStatus {
        let id = i32::try_from(self.child.id().unwrap()).unwrap();
        let pid = rustix::process::Pid::from_raw(id).unwrap();
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        within(self.child.wait()).await.unwrap()
    }
}

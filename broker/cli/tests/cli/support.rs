//! A broker with the streams `orders` (memory) and `payments` (durable), and processes that talk to it.

use std::{path::Path, process::Stdio, time::Duration};

use felix_broker::{EmbeddedBroker, EmbeddedConfig, embedded, settings::Millis};
use felix_client::{Builder, Client, Record, SlowPolicy, Subscription, Transport};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
};

const FELIX: &str = env!("CARGO_BIN_EXE_felix");

pub(crate) async fn in_time<T>(event: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(180), event)
        .await
        .unwrap()
}

pub(crate) struct Broker(pub(crate) EmbeddedBroker);

impl Broker {
    pub(crate) async fn start() -> Self {
        Self::start_with(EmbeddedConfig::default()).await
    }

    pub(crate) async fn start_with(mut config: EmbeddedConfig) -> Self {
        // The longest that the broker allows, for `block_publishers`.
        config.settings.block_timeout_ms = Millis(Duration::from_secs(30));
        let broker = Self(embedded(config).await.unwrap());
        broker.stream("orders", json!({})).await;
        broker.stream("payments", json!({ "class": "durable" })).await;
        broker
    }

    /// Creates a memory stream, unless the spec names a class.
    pub(crate) async fn stream(&self, name: &str, mut spec: Value) {
        if spec["class"].is_null() {
            spec["class"] = json!("memory");
        }
        self.0
            .put_stream(name, serde_json::from_value(spec).unwrap())
            .await
            .unwrap();
    }

    /// Not with the transport `auto`, which on a busy machine may use TCP, and is listed twice while it returns to UDP.
    pub(crate) fn client(&self) -> Builder {
        Client::builder(&self.0.addr().to_string())
            .ca_pem(self.0.ca_pem())
            .transport(Transport::Udp)
    }

    /// Makes the broker take no further batch of a stream with `allowBlock`, until the result is dropped.
    pub(crate) async fn block_publishers(&self, stream: &str) -> Subscription {
        let client = in_time(self.client().unread_bytes(64 << 10).connect())
            .await
            .unwrap();
        let subscription = client.subscribe(stream).policy(SlowPolicy::Block).window_bytes(1);
        let unread = in_time(subscription.open()).await.unwrap();
        let publisher = in_time(client.publisher(stream).open()).await.unwrap();
        // The first record uses up the subscription's credit, and the second one fills its window.
        for _ in 0..2 {
            let ack = in_time(publisher.send(Record::new(vec![0; 128 << 10])))
                .await
                .unwrap();
            in_time(ack).await.unwrap();
        }
        unread
    }

    pub(crate) fn felix(&self, line: &str) -> Running {
        Running(self.command("felix", line).spawn().unwrap())
    }

    /// The line may begin with `NAME=VALUE`, as in a shell.
    pub(crate) fn felix_with_variables(&self, line: &str) -> Running {
        let variables = Vec::from_iter(line.split(' ').map_while(|word| word.split_once('=')));
        let arguments = line.splitn(variables.len() + 1, ' ').last().unwrap();
        Running(self.command("felix", arguments).envs(variables).spawn().unwrap())
    }

    pub(crate) fn plugin(&self, line: &str) -> Running {
        self.plugin_with(FELIX, line)
    }

    /// The plugin, with the `kubectl` of this folder and that program in the pod.
    pub(crate) fn plugin_with(&self, in_pod: &str, line: &str) -> Running {
        Running(self.plugin_command(line).env("IN_POD", in_pod).spawn().unwrap())
    }

    pub(crate) fn plugin_command(&self, line: &str) -> Command {
        let mut command = self.command("kubectl-felix", line);
        command
            .env("PATH", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli"))
            .env("IN_POD", FELIX);
        command
    }

    pub(crate) fn command(&self, program: &str, line: &str) -> Command {
        let mut command = Command::new(Path::new(FELIX).with_file_name(program));
        // A loaded machine may need longer than the default to connect.
        if !line.contains("--timeout") {
            command.arg("--timeout=2m");
        }
        command
            .args(line.split(' '))
            .env_clear()
            .env("FELIX_ADDRESS", self.0.addr().to_string())
            .env("FELIX_ADMIN_API", self.0.admin_addr().to_string())
            .env("FELIX_DATA_DIR", self.0.data_dir())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        command
    }

    pub(crate) fn admin_api(&self) -> felix_admin::Client {
        let timeout = Duration::from_secs(120);
        let config = felix_admin::Config {
            address: &self.0.admin_addr().to_string(),
            server_name: "localhost",
            ca_pem: self.0.ca_pem(),
            token: self.0.admin_token(),
            connect_timeout: timeout,
            request_timeout: timeout,
        };
        felix_admin::Client::new(config).unwrap()
    }
}

/// Both ways to run a command, for what must hold for each.
pub(crate) const BOTH: [fn(&Broker, &str) -> Running; 2] = [Broker::felix, Broker::plugin];

pub(crate) struct Running(pub(crate) Child);

impl Running {
    pub(crate) async fn write(&mut self, input: impl AsRef<[u8]>) {
        in_time(self.0.stdin.as_mut().unwrap().write_all(input.as_ref()))
            .await
            .unwrap();
    }

    pub(crate) async fn line(&mut self) -> String {
        read_line(self.0.stdout.as_mut().unwrap()).await
    }

    pub(crate) async fn await_note(&mut self, words: &str) {
        while !read_line(self.0.stderr.as_mut().unwrap()).await.contains(words) {}
    }

    pub(crate) fn ctrl_c(&self) {
        let group = Pid::from_raw(self.0.id().unwrap().try_into().unwrap()).unwrap();
        kill_process_group(group, Signal::INT).unwrap();
    }

    /// Writes the whole input.
    pub(crate) async fn fed(mut self, input: impl AsRef<[u8]>) -> Self {
        self.write(input).await;
        self.0.stdin = None;
        self
    }

    /// Waits for this exit code. Standard input stays as it is.
    pub(crate) async fn ends(mut self, code: i32) -> Ended {
        let _input = self.0.stdin.take();
        let output = in_time(self.0.wait_with_output()).await.unwrap();
        let notes = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{notes}");
        Ended {
            text: String::from_utf8_lossy(&output.stdout).into_owned(),
            bytes: output.stdout,
            notes,
        }
    }
}

/// Byte by byte, so that the rest stays in the pipe.
async fn read_line(pipe: &mut (impl AsyncRead + Unpin)) -> String {
    let mut line = Vec::new();
    loop {
        match in_time(pipe.read_u8()).await.unwrap() {
            b'\n' => return String::from_utf8(line).unwrap(),
            byte => line.push(byte),
        }
    }
}

pub(crate) struct Ended {
    pub(crate) bytes: Vec<u8>,
    pub(crate) text: String,
    pub(crate) notes: String,
}

impl Ended {
    pub(crate) fn json(&self) -> Vec<Value> {
        self.text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }

    #[track_caller]
    pub(crate) fn noted(self, words: &str) -> Self {
        assert!(self.notes.contains(words), "{words:?} is not in {:?}", self.notes);
        self
    }

    #[track_caller]
    pub(crate) fn without(self, words: &str) -> Self {
        assert!(!self.notes.contains(words), "{words:?} is in {:?}", self.notes);
        self
    }

    /// The rows of a table, each cut to its first `columns` words.
    pub(crate) fn rows(&self, columns: usize) -> Vec<String> {
        let row = |line: &str| Vec::from_iter(line.split_whitespace().take(columns)).join(" ");
        self.text.lines().map(row).collect()
    }

    /// Checks that nothing was printed that could steer a terminal.
    #[track_caller]
    pub(crate) fn harmless(self) -> Self {
        let all = format!("{}{}", str::from_utf8(&self.bytes).unwrap(), self.notes);
        assert!(!all.replace('\n', "").contains(char::is_control), "{all:?}");
        self
    }
}

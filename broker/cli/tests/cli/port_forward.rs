//! `kubectl felix port-forward`. The stand-in for kubectl names the broker's own port, so nothing has to be forwarded.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use felix_broker::{EmbeddedConfig, embedded, settings::Settings};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tempfile::TempDir;

use crate::{
    support::{Broker, Running, in_time},
    tokens::{authenticate, token},
};

/// A broker, and the files in which the stand-in for kubectl finds its CA and a token.
pub(crate) struct Site {
    pub(crate) broker: Broker,
    _keys: TempDir,
    /// The plugin's `TMPDIR`. Its name needs quotes in a shell.
    temporary: TempDir,
}

impl Site {
    async fn start(name_in_certificate: &str) -> Self {
        Self::start_with(name_in_certificate, |_| {}).await
    }

    pub(crate) async fn start_with(name_in_certificate: &str, set: impl FnOnce(&mut Settings)) -> Self {
        let keys = tempfile::tempdir().unwrap();
        let made = rcgen::generate_simple_self_signed([name_in_certificate.to_owned()]).unwrap();
        let certificate = keys.path().join("tls.crt");
        let key = keys.path().join("tls.key");
        fs::write(&certificate, made.cert.pem()).unwrap();
        fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        let mut config = EmbeddedConfig::default();
        config.settings.tls_cert = Some(certificate);
        config.settings.tls_key = Some(key);
        set(&mut config.settings);
        let site = Self {
            broker: Broker(embedded(config).await.unwrap()),
            _keys: keys,
            temporary: TempDir::with_prefix("it's a folder").unwrap(),
        };
        site.broker.stream("orders", json!({})).await;
        let configmap = json!({ "data": { "ca.crt": made.cert.pem() } });
        fs::write(site.file("configmap"), configmap.to_string()).unwrap();
        fs::write(site.file("token"), token("checkout", "felix")).unwrap();
        site
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.broker.0.data_dir().join(name)
    }

    pub(crate) fn forward(&self, flags: &str) -> Running {
        let mut command = self.broker.plugin_command(&format!("port-forward {flags}"));
        Running(command.env("TMPDIR", self.temporary.path()).spawn().unwrap())
    }

    /// The same in a shell that has run `script`.
    pub(crate) fn forward_after(&self, script: &str, flags: &str) -> Running {
        let plugin = self.broker.plugin_command(&format!("port-forward {flags}"));
        let plugin = plugin.as_std();
        let mut shell = tokio::process::Command::new("/bin/sh");
        shell
            .args(["-c", &format!(r#"{script}; exec "$0" "$@""#)])
            .arg(plugin.get_program())
            .args(plugin.get_args())
            .env_clear()
            .envs(plugin.get_envs().filter_map(|(name, value)| Some((name, value?))))
            .env("TMPDIR", self.temporary.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        Running(shell.spawn().unwrap())
    }

    /// The process id and the arguments of the latest `kubectl port-forward`.
    pub(crate) fn kubectl(&self) -> (Pid, String) {
        let noted = fs::read_to_string(self.file("port-forward")).unwrap();
        let (pid, arguments) = noted.trim().split_once(' ').unwrap();
        (Pid::from_raw(pid.parse().unwrap()).unwrap(), arguments.to_owned())
    }

    #[track_caller]
    pub(crate) fn assert_no_file_is_left(&self) {
        assert_eq!(fs::read_dir(&self.temporary).unwrap().count(), 0);
    }
}

pub(crate) async fn variables(forward: &mut Running) -> BTreeMap<String, String> {
    serde_json::from_str(&forward.line().await).unwrap()
}

/// A process whose parent has ended may stay a zombie, which has no program.
pub(crate) fn has_ended(process: Pid) -> bool {
    fs::read_link(format!("/proc/{}/exe", process.as_raw_nonzero())).is_err()
}

pub(crate) async fn until(has_happened: impl Fn() -> bool) {
    let polling = async {
        while !has_happened() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    in_time(polling).await;
}

#[tokio::test]
async fn a_shell_with_the_printed_lines_can_publish_to_a_cluster_that_asks_for_tokens() {
    let site = Site::start("demo.felix.svc").await;
    authenticate(&site.broker, "token").await;
    let mut forward = site.forward("--service-account shop/checkout");
    let mut script = String::new();
    for _ in 0..5 {
        script += &(forward.line().await + "\n");
    }
    script += r#""$0" publish orders one --timeout 2m"#;
    let mut shell = tokio::process::Command::new("/bin/sh");
    shell
        .env_clear()
        .args(["-c", &script, env!("CARGO_BIN_EXE_felix")]);
    let published = in_time(shell.output()).await.unwrap();
    assert!(published.status.success(), "{script}: {published:?}");
    assert_eq!(
        fs::read_to_string(site.file("create-token")).unwrap(),
        "--namespace=shop create token checkout --audience=demo.felix.svc\n"
    );
    forward.ctrl_c();
    forward.ends(130).await;
}

#[tokio::test]
async fn the_files_are_private_and_each_signal_removes_them() {
    let site = Site::start("demo.felix.svc").await;
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        let mut forward = site.forward("--json");
        let token = PathBuf::from(&variables(&mut forward).await["FELIX_TOKEN_FILE"]);
        assert!(token.starts_with(&site.temporary));
        assert_eq!((mode(token.parent().unwrap()), mode(&token)), (0o700, 0o600));
        let (kubectl, arguments) = site.kubectl();
        assert_eq!(arguments, "port-forward --address=127.0.0.1 service/demo 0:5000");

        let plugin = Pid::from_raw(forward.0.id().unwrap().try_into().unwrap()).unwrap();
        kill_process(plugin, signal).unwrap();
        forward.ends(130).await;
        site.assert_no_file_is_left();
        until(|| has_ended(kubectl)).await;
    }
}

#[tokio::test]
async fn after_a_lost_pod_it_goes_on_at_the_same_port_and_renews_the_token() {
    let site = Site::start("demo.felix.svc").await;
    let mut forward = site.forward("--json");
    let variables = variables(&mut forward).await;
    fs::write(site.file("token"), "newer").unwrap();
    fs::write(site.file("pending"), "").unwrap();
    kill_process(site.kubectl().0, Signal::KILL).unwrap();
    forward.await_note("no broker is running; trying again").await;

    fs::remove_file(site.file("pending")).unwrap();
    forward.await_note("forwarding again").await;
    let (_, port) = variables["FELIX_ADDRESS"].split_once(':').unwrap();
    assert!(site.kubectl().1.ends_with(&format!(" {port}:5000")));
    until(|| fs::read_to_string(&variables["FELIX_TOKEN_FILE"]).unwrap() == "newer").await;
    forward.ctrl_c();
    forward.ends(130).await;
}

#[tokio::test]
async fn only_an_open_cluster_does_without_a_token() {
    let site = Site::start("demo.felix.svc").await;
    fs::remove_file(site.file("token")).unwrap();
    for flags in ["--context closed", "--service-account default"] {
        let ended = site.forward(flags).ends(1).await;
        ended.noted("no token of the ServiceAccount felix/default");
    }
    let mut forward = site.forward("--json");
    assert!(!variables(&mut forward).await.contains_key("FELIX_TOKEN_FILE"));
    forward.ctrl_c();
    forward.ends(130).await;
}

#[tokio::test]
async fn what_would_not_work_is_explained_and_not_printed() {
    let site = Site::start("another.felix.svc").await;
    for (flags, words) in [
        ("--json", "the TLS handshake"),
        ("--context no-tcp", "the broker does not listen on TCP"),
        ("--port 1", "choose another with --port"),
    ] {
        assert_eq!(site.forward(flags).ends(1).await.noted(words).text, "");
        site.assert_no_file_is_left();
    }
}

//! `kubectl felix port-forward`: lets programs on this machine use a cluster through the API server, with QUIC over TCP or with
//! Kafka's protocol.

mod credentials;
mod kafka;
pub(super) mod tunnel;

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use backon::{BackoffBuilder as _, ExponentialBuilder};
use clap::Args;
use felix_client::{Client, Transport};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::sleep,
};

use super::{Flags, cluster::Cluster, kubectl::Kubectl};
use crate::{
    command::Options,
    connection::RESPONSE_TIMEOUT,
    escape,
    exit::{Exit, Failure},
    output,
    stop::Stop,
};
use credentials::Credentials;
use tunnel::{Target, Tunnel};

const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// The pauses before kubectl is started again.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(FIRST_PAUSE)
    .with_max_delay(Duration::from_secs(5))
    .without_max_times();

/// How often CA and token are fetched again. A new CA is published two minutes before the brokers use it.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Args)]
pub(super) struct PortForward {
    /// TCP port on 127.0.0.1 [default: a free one]
    #[arg(long, short)]
    port: Option<u16>,
    /// Serve Kafka's clients, which need only bootstrap.servers. Every user of this machine can then use the token's rights
    #[arg(long)]
    kafka: bool,
}

/// The environment variables that lead a program to the cluster, by their names.
type Variables = BTreeMap<&'static str, String>;

impl PortForward {
    /// Runs until a signal comes. Dropping the work ends kubectl and removes the files.
    pub(super) async fn run(self, flags: Flags, options: Options, stop: &Stop) -> Result<Exit, Failure> {
        // A terminal that is closed must not leave the token behind.
        let listen = |kind| {
            signal(kind).map_err(|error| Failure::retry(format!("signals cannot be received: {error}")))
        };
        let mut hangup = listen(SignalKind::hangup())?;
        let mut quit = listen(SignalKind::quit())?;
        let kubectl = &flags.kubectl;
        let work = async {
            let cluster = Cluster::find(kubectl, flags.cluster.as_deref()).await?;
            if self.kafka {
                kafka::check_spec(&cluster)?;
            }
            let credentials = Credentials::fetch(kubectl, &cluster, flags.service_account).await?;
            if self.kafka {
                return kafka::forward(kubectl, &cluster, &credentials, self.port.unwrap_or(0), options)
                    .await;
            }
            self.forward(kubectl, &cluster, &credentials, options).await
        };
        tokio::select! {
            Err(failure) = stop.guard(work) => Err(failure),
            _ = hangup.recv() => Err(Failure::interrupted()),
            _ = quit.recv() => Err(Failure::interrupted()),
        }
    }

    async fn forward(
        self,
        kubectl: &Kubectl,
        cluster: &Cluster,
        credentials: &Credentials<'_>,
        options: Options,
    ) -> Result<Infallible, Failure> {
        let timeout = options.timeout.unwrap_or(RESPONSE_TIMEOUT);
        let open = |port| Tunnel::open(kubectl, cluster, Target::Service, port, timeout);
        let mut tunnel = open(self.port.unwrap_or(0)).await?;
        let address = tunnel.address();
        let server_name = cluster.host();
        tokio::select! {
            failure = tunnel.ended() => return Err(failure),
            checked = check(&address, &server_name, credentials, timeout) => checked?,
        }
        output::note(&format!(
            "forwarding {address} to the FelixCluster {}/{} until Ctrl-C",
            cluster.namespace, cluster.name
        ));
        if cluster.kafka.is_some() {
            output::note("this port is for Felix's own clients; for Kafka's clients, add --kafka");
        }
        let variables = variables(address, server_name, credentials);
        output::write(render(&variables, options.json)).await?;

        let port = tunnel.port();
        let mut first_renewal = RENEWAL_INTERVAL;
        loop {
            let failure = tokio::select! {
                failure = tunnel.ended() => failure,
                never = renew(credentials, first_renewal) => match never {},
            };
            tunnel = reopen(|| open(port), failure).await;
            output::note("forwarding again");
            // The token may have expired meanwhile, for example while this machine slept.
            first_renewal = Duration::ZERO;
        }
    }
}

/// Connects as a program would, so that nothing is printed that does not work.
async fn check(
    address: &str,
    server_name: &str,
    credentials: &Credentials<'_>,
    timeout: Duration,
) -> Result<(), Failure> {
    let mut builder = Client::builder(address)
        .transport(Transport::Tcp)
        .server_name(server_name)
        .ca_file(credentials.ca_file())
        .agent(concat!("kubectl-felix/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(timeout);
    if let Some(path) = credentials.token_file() {
        builder = builder.token_file(path);
    }
    builder.connect().await?.close().await;
    Ok(())
}

async fn renew(credentials: &Credentials<'_>, first: Duration) -> Infallible {
    sleep(first).await;
    loop {
        if let Err(failure) = credentials.renew().await {
            output::note(&format!("CA or token was not renewed: {}", failure.message));
        }
        sleep(RENEWAL_INTERVAL).await;
    }
}

/// Tries until it succeeds, since a pod or the API server may be away for any time. It tells each new reason once.
async fn reopen<F>(open: impl Fn() -> F, mut failure: Failure) -> Tunnel
where
    F: Future<Output = Result<Tunnel, Failure>>,
{
    let mut pauses = PAUSES.build();
    let mut told = String::new();
    loop {
        // Ctrl-C ends kubectl too. It arrives within this pause, and then needs no message.
        sleep(pauses.next().unwrap_or_default()).await;
        if failure.message != told {
            told = failure.message;
            output::note(&format!("{told}; trying again"));
        }
        match open().await {
            Ok(tunnel) => return tunnel,
            Err(next) => failure = next,
        }
    }
}

fn variables(address: String, server_name: String, credentials: &Credentials<'_>) -> Variables {
    let mut variables = Variables::from([
        ("FELIX_ADDRESS", address),
        ("FELIX_CA", credentials.ca_file().display().to_string()),
        ("FELIX_SERVER_NAME", server_name),
        ("FELIX_TRANSPORT", Transport::Tcp.to_string()),
    ]);
    if let Some(path) = credentials.token_file() {
        variables.insert("FELIX_TOKEN_FILE", path.display().to_string());
    }
    variables
}

/// Commands for a shell, or one JSON object.
fn render(variables: &Variables, json: bool) -> String {
    if json {
        return escape::json_line(variables);
    }
    let export = |(name, value): (_, &String)| format!("export {name}='{}'\n", value.replace('\'', r"'\''"));
    variables.iter().map(export).collect()
}

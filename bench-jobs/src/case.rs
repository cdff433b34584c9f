//! `felix-bench case`: one short measurement of a target (Felix, NATS or a relay) between a publisher and subscribers.
//!
//! Subscribers connect first, then the publisher, which publishes until the measured window ends. Only deliveries inside the window
//! count, so ramp-up and drain are left out. Afterwards every record must have arrived where its pattern sends it: once, unchanged
//! and, except among workers, in order. Otherwise the run fails. In layout 1 everything runs in this process, on one runtime with two
//! workers. In layout 2 the target, the publisher and the subscribers are three processes.

mod ends;
mod forwarder;
mod in_process;
mod outcome;
pub(crate) mod roles;
mod usage;

use std::net::SocketAddr;
use std::path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use felix_latency::clock::now_ns;
use felix_latency::engine::meter::Window;
use felix_latency::engine::pace::{Pace, Report, STALL};
use felix_lossy_proxy::Path;

use crate::access::Access;
use crate::broker::folder_for;
use crate::cli::{CaseArgs, Class};
use crate::plan::{Case, Pattern, Target};
use crate::role::{Name, Role};
use crate::servers::cluster::Cluster;
use crate::servers::process::{Server, broker_program};
use crate::{servers, systems};
use ends::Sent;
use outcome::Outcome;
use usage::Processes;

/// Measures a case and prints one JSON object. Fails, after printing, where something was lost or damaged.
pub(crate) async fn run(args: &CaseArgs) -> anyhow::Result<()> {
    let case = args.case();
    args.check().map_err(anyhow::Error::msg)?;
    let directory = folder_for(args.class, &args.data_dir)?;
    let outcome = if args.layout == 1 {
        run_in_process(&case, args, directory.path()).await?
    } else {
        run_in_processes(&case, args, directory.path()).await?
    };
    println!("{}", outcome.object(&case, args.layout));
    // JetStream delivers nothing while messages wait for their syncs, so its rate is taken from its acks.
    let delivers_late = case.target == Target::JetStream && case.class != Class::Memory;
    let has_no_reply = case.pattern == Pattern::Requests && outcome.sent.round_trips.latencies == 0;
    if (outcome.delivered.window_bytes == 0 && !delivers_late) || has_no_reply {
        bail!("nothing arrived in the window: measure for longer");
    }
    if !outcome.delivered.faults.none() {
        bail!(
            "not everything arrived once, in order and unchanged: {:?}",
            outcome.delivered.faults
        );
    }
    Ok(())
}

/// Starts the lossy proxy in front of the target, if it was requested. It runs in this process.
fn path_before(access: &mut Access, case: &Case, args: &CaseArgs) -> anyhow::Result<Option<Path>> {
    let Some(faults) = args.faults() else {
        return Ok(None);
    };
    let path = Path::before(access.address, faults, case.run.into()).context("opening the path")?;
    access.address = path.address();
    Ok(Some(path))
}

fn window(args: &CaseArgs) -> Window {
    let ns = |seconds: f64| (seconds * 1e9) as u64;
    let begin_ns = now_ns() + ns(args.warmup);
    Window {
        begin_ns,
        end_ns: begin_ns + ns(args.seconds),
    }
}

/// Layout 1: everything in this process.
async fn run_in_process(case: &Case, args: &CaseArgs, directory: &path::Path) -> anyhow::Result<Outcome> {
    let (mut access, running) = in_process::start(case, directory).await?;
    let path = path_before(&mut access, case, args)?;
    let subscribers = systems::subscribers(case, &access).await?;
    let mut publishers = systems::publishers(case, &access).await?;
    let pace = Arc::new(Pace::new(case.in_flight(), STALL));
    let window = window(args);
    let consumers = ends::begin(subscribers, case, window, Report::Here(pace.clone()));
    let usage = tokio::spawn(Processes::default().usage(window));
    let sent = tokio::select! {
        sent = ends::publish(&mut publishers, case, window, pace) => sent?,
        why = consumers.shared().arrivals.until_failed() => bail!("{why}"),
    };
    let delivered = ends::finish(consumers, case, &sent.counts).await?;
    running.stop().await;
    Ok(Outcome {
        window,
        delivered,
        sent,
        path: path.map(|path| path.counts()),
        usage: usage.await??,
    })
}

/// Layout 2: a process each.
async fn run_in_processes(case: &Case, args: &CaseArgs, directory: &path::Path) -> anyhow::Result<Outcome> {
    let (target, mut access) = TargetProcess::start(case, args, directory).await?;
    let path = path_before(&mut access, case, args)?;
    let start = |name| Role::start(name, args.workers, args.clients_network.as_deref());
    let (mut subscribers, mut publisher) = (start(Name::Subscribers).await?, start(Name::Publishers).await?);
    subscribers.ask::<()>(&(case, &access), Duration::ZERO).await?;
    let report_to: SocketAddr = publisher.ask(&(case, &access), Duration::ZERO).await?;
    let processes = Processes {
        clients: subscribers.pid().into_iter().chain(publisher.pid()).collect(),
        target: target.pids(),
    };
    let window = window(args);
    subscribers
        .ask::<()>(&(window, report_to), Duration::ZERO)
        .await?;
    let usage = tokio::spawn(processes.usage(window));
    let work = Duration::from_secs_f64(args.warmup + args.seconds);
    let sent: Sent = publisher.ask(&window, work).await?;
    if let (TargetProcess::Cluster(cluster), Some(way)) = (&target, args.cluster) {
        cluster.check_way(way).await?;
    }
    let delivered = subscribers.ask(&sent.counts, Duration::ZERO).await?;
    let usage = usage.await??;
    drop((publisher, subscribers));
    target.kill().await?;
    Ok(Outcome {
        window,
        delivered,
        sent,
        path: path.map(|path| path.counts()),
        usage,
    })
}

/// The target as a process.
enum TargetProcess {
    Role(Box<Role>),
    Servers(Vec<Server>),
    Cluster(Box<Cluster>),
}

impl TargetProcess {
    async fn start(case: &Case, args: &CaseArgs, directory: &path::Path) -> anyhow::Result<(Self, Access)> {
        match case.target {
            Target::Relay | Target::RelayEnds => {
                let mut role = Role::start(Name::Relay, args.workers, None).await?;
                let access = role.ask(&(case, directory), Duration::ZERO).await?;
                Ok((Self::Role(Box::new(role)), access))
            }
            Target::Felix => {
                let program = broker_program(args.broker.as_deref())?;
                if args.cluster.is_some() || case.class == Class::Quorum {
                    let cluster = Cluster::start(&program, &args.broker_arg, directory).await?;
                    let access = cluster.prepare_case(case.class, args.cluster).await?;
                    return Ok((Self::Cluster(Box::new(cluster)), access));
                }
                let (server, access) =
                    servers::felix::start(&program, args.server_ip, &args.broker_arg, case.class, directory)
                        .await?;
                Ok((Self::Servers(vec![server]), access))
            }
            Target::Nats | Target::NatsPlain | Target::JetStream => {
                let program = servers::nats::nats_program(args.nats_server.as_deref())?;
                let (servers, access) =
                    servers::nats::start(program, args.server_ip, case, directory).await?;
                Ok((Self::Servers(servers), access))
            }
        }
    }

    fn pids(&self) -> Vec<u32> {
        match self {
            Self::Role(role) => Vec::from_iter(role.pid()),
            Self::Servers(servers) => servers.iter().filter_map(Server::pid).collect(),
            Self::Cluster(cluster) => cluster.pids(),
        }
    }

    async fn kill(self) -> anyhow::Result<()> {
        match self {
            Self::Role(role) => role.kill().await,
            Self::Servers(servers) => Server::kill_all(servers).await,
            Self::Cluster(cluster) => cluster.kill().await,
        }
    }
}

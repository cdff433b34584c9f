//! `felix-bench case`: one short measurement of a target (Felix, NATS or a relay) between a publisher and subscribers.
//!
//! Subscribers connect first, then the publisher, which publishes until the measured window ends. Only deliveries inside the window
//! count, so ramp-up and drain are left out. Afterwards every published record must have arrived once, in order and unchanged, or the
//! run fails. In layout 1 everything runs in this process, on one runtime with two workers. In layout 2 the target, the publisher and
//! the subscribers are three processes.

pub(crate) mod child;
mod ends;
mod forwarder;
mod in_process;
pub(crate) mod roles;

use std::path::{self, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use felix_latency::clock::now_ns;
use felix_latency::cpu;
use felix_latency::engine::meter::Window;
use felix_latency::engine::pace::{Pace, Report, STALL};
use felix_lossy_proxy::{Counts, Path};

use crate::access::Access;
use crate::broker::folder_for;
use crate::cli::{CaseArgs, Class};
use crate::plan::{Case, Target};
use crate::servers;
use crate::servers::cluster::Cluster;
use crate::servers::nats_cluster::NatsCluster;
use crate::servers::process::{Server, broker_program};
use crate::systems::nats;
use child::Role;
use ends::{Delivered, Publisher};
use roles::{RoleRequest, RoleResponse};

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
    if outcome.delivered.window_bytes == 0 && !delivers_late {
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

/// The results of a case.
struct Outcome {
    window: Window,
    delivered: Delivered,
    published: u64,
    /// From the first record of the warm-up to the last ack.
    publishing: Duration,
    /// Counters of the lossy proxy between clients and target, if there is one.
    path: Option<Counts>,
    /// Processor time of all processes that took part, for the window.
    cpu: Duration,
}

impl Outcome {
    fn object(&self, case: &Case, layout: u8) -> serde_json::Value {
        let Self {
            window,
            delivered,
            published,
            publishing,
            path,
            cpu,
        } = self;
        let rate = delivered.window_bytes as f64 / window.seconds();
        let mut object = serde_json::json!({
            "target": case.target,
            "class": case.class,
            "layout": layout,
            "payloadBytes": case.payload,
            "batch": case.batch,
            "fanout": case.fanout,
            "publishers": case.publishers,
            "nearShard": case.near_shard,
            "seconds": window.seconds(),
            "deliveredBytesPerSecond": rate,
            "deliveriesPerSecond": rate / case.value_bytes() as f64,
            "cpuSecondsPerGigabyte": cpu::seconds_per_gigabyte(*cpu, delivered.window_bytes),
            "published": published,
            "delivered": delivered.records,
            "verified": delivered.faults.none(),
            "dropped": delivered.faults.dropped,
            "faults": delivered.faults,
        });
        if case.class != Class::Memory {
            object["acksPerSecond"] = (*published as f64 / publishing.as_secs_f64()).into();
        }
        if case.acked {
            object["p50Nanoseconds"] = delivered.p50_ns.into();
            object["p99Nanoseconds"] = delivered.p99_ns.into();
            object["latencies"] = delivered.latencies.into();
        }
        if let Some(Counts {
            taken,
            lost,
            late,
            twice,
        }) = path
        {
            object["path"] =
                serde_json::json!({"datagrams": taken, "lost": lost, "late": late, "twice": twice});
        }
        object
    }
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
    let subscribers = ends::subscribe(case, &access).await?;
    let mut publisher = Publisher::open(case, &access).await?;
    let pace = Arc::new(Pace::new(case.in_flight(), STALL));
    let window = window(args);
    let consumers = ends::begin(subscribers, case, window, Report::Here(pace.clone()));
    let cpu = tokio::spawn(used(window, || Ok(cpu::time())));
    let began = Instant::now();
    let published = tokio::select! {
        published = publisher.publish(case, window, &pace) => published?,
        why = consumers.shared().arrivals.until_failed() => bail!("{why}"),
    };
    let publishing = began.elapsed();
    let delivered = ends::finish(consumers, case, &published).await?;
    running.stop().await;
    Ok(Outcome {
        window,
        delivered,
        published: published.iter().sum(),
        publishing,
        path: path.map(|path| path.counts()),
        cpu: cpu.await??,
    })
}

/// Layout 2: a process each.
async fn run_in_processes(case: &Case, args: &CaseArgs, directory: &path::Path) -> anyhow::Result<Outcome> {
    let (target, mut access) = TargetProcess::start(case, args, directory).await?;
    let path = path_before(&mut access, case, args)?;
    let mut subscribers = Role::start(args.workers, args.clients_network.as_deref())?;
    let mut publisher = Role::start(args.workers, args.clients_network.as_deref())?;
    let connect = |access: &Access| (case.clone(), access.clone());
    let (role_case, role_access) = connect(&access);
    subscribers
        .ask(&RoleRequest::Subscribe {
            case: role_case,
            access: role_access,
        })
        .await?;
    let RoleResponse::Ready { .. } = subscribers.answer().await? else {
        bail!("subscribers answered out of turn");
    };
    let (role_case, role_access) = connect(&access);
    publisher
        .ask(&RoleRequest::Publish {
            case: role_case,
            access: role_access,
        })
        .await?;
    let RoleResponse::Ready { report_to } = publisher.answer().await? else {
        bail!("the publisher answered out of turn");
    };
    let pids = [subscribers.pid(), publisher.pid()];
    let pids: Vec<u32> = pids.into_iter().flatten().chain(target.pids()).collect();
    let window = window(args);
    subscribers.ask(&RoleRequest::Begin { window, report_to }).await?;
    let RoleResponse::Begun = subscribers.answer().await? else {
        bail!("subscribers answered out of turn");
    };
    let cpu = tokio::spawn(used(window, move || pids.iter().map(|pid| cpu::of(*pid)).sum()));
    let (report_to, began) = (None, Instant::now());
    publisher.ask(&RoleRequest::Begin { window, report_to }).await?;
    let work = Duration::from_secs_f64(args.warmup + args.seconds);
    let RoleResponse::Published(published) = publisher.answer_after(work).await? else {
        bail!("the publisher answered out of turn");
    };
    let publishing = began.elapsed();
    if let (TargetProcess::Cluster(cluster), Some(way)) = (&target, args.cluster) {
        cluster.check_way(way).await?;
    }
    let total = published.iter().sum();
    subscribers.ask(&RoleRequest::Finish { published }).await?;
    let RoleResponse::Delivered(delivered) = subscribers.answer().await? else {
        bail!("subscribers answered out of turn");
    };
    let cpu = cpu.await??;
    drop((publisher, subscribers));
    target.kill().await?;
    Ok(Outcome {
        window,
        delivered,
        published: total,
        publishing,
        path: path.map(|path| path.counts()),
        cpu,
    })
}

/// The target as a process.
enum TargetProcess {
    Role(Role),
    Server(Server),
    Cluster(Box<Cluster>),
    NatsCluster(NatsCluster),
}

impl TargetProcess {
    async fn start(case: &Case, args: &CaseArgs, directory: &path::Path) -> anyhow::Result<(Self, Access)> {
        let (server, access) = match case.target {
            Target::Relay | Target::RelayEnds => {
                return Self::start_role(case, args.workers, directory).await;
            }
            Target::Felix => {
                let program = broker_program(args.broker.as_deref())?;
                if args.cluster.is_some() || case.class == Class::Quorum {
                    let cluster = Cluster::start(&program, &args.broker_arg, directory).await?;
                    let access = cluster.prepare_case(case.class, args.cluster).await?;
                    return Ok((Self::Cluster(Box::new(cluster)), access));
                }
                servers::felix::start(&program, args.server_ip, &args.broker_arg, case.class, directory)
                    .await?
            }
            Target::Nats | Target::NatsPlain | Target::JetStream => {
                if !nats::AVAILABLE {
                    bail!("this felix-bench was built without NATS: build it with --features nats");
                }
                let program = servers::nats::nats_program(args.nats_server.as_deref())?;
                if case.class == Class::Quorum {
                    let (cluster, access) = NatsCluster::start(program, directory).await?;
                    return Ok((Self::NatsCluster(cluster), access));
                }
                servers::nats::start(program, args.server_ip, case, directory).await?
            }
        };
        Ok((Self::Server(server), access))
    }

    async fn start_role(
        case: &Case,
        workers: usize,
        directory: &path::Path,
    ) -> anyhow::Result<(Self, Access)> {
        let mut role = Role::start(workers, None)?;
        let (case, directory) = (case.clone(), PathBuf::from(directory));
        role.ask(&RoleRequest::Serve { case, directory }).await?;
        let RoleResponse::Serving(access) = role.answer().await? else {
            bail!("the relay answered out of turn");
        };
        Ok((Self::Role(role), access))
    }

    fn pids(&self) -> Vec<u32> {
        match self {
            Self::Role(role) => Vec::from_iter(role.pid()),
            Self::Server(server) => Vec::from_iter(server.pid()),
            Self::Cluster(cluster) => cluster.pids(),
            Self::NatsCluster(cluster) => cluster.pids(),
        }
    }

    async fn kill(self) -> anyhow::Result<()> {
        match self {
            Self::Role(role) => role.kill().await,
            Self::Server(server) => server.kill().await,
            Self::Cluster(cluster) => cluster.kill().await,
            Self::NatsCluster(cluster) => cluster.kill().await,
        }
    }
}

/// Processor time used during the window: the difference of `read` at its end and at its start.
async fn used(window: Window, read: impl Fn() -> anyhow::Result<Duration>) -> anyhow::Result<Duration> {
    sleep_until(window.begin_ns).await;
    let (begin, before) = (now_ns(), read()?);
    sleep_until(window.end_ns).await;
    let (end, after) = (now_ns(), read()?);
    // Sleeping is not exact, so the time used between the two readings is scaled to the length of the window.
    let share = window.seconds() * 1e9 / end.saturating_sub(begin).max(1) as f64;
    Ok(after.saturating_sub(before).mul_f64(share))
}

async fn sleep_until(ns: u64) {
    tokio::time::sleep(Duration::from_nanos(ns.saturating_sub(now_ns()))).await;
}

//! `felix-bench case`: one short measurement of a target (Felix, NATS, libzmq or channels) between a publisher and subscribers.
//!
//! Subscribers connect first, then the publisher, which publishes until the measured window ends. Only deliveries inside the window
//! count, so ramp-up and drain are left out. Afterwards every record must have arrived where its pattern sends it: once, unchanged
//! and, except among workers, in order. Otherwise the run fails. The target, the publisher and the subscribers are three
//! processes. Only channels run in this one.

mod backlog;
mod carried;
mod ends;
mod idle;
mod ip_path;
mod outcome;
pub(crate) mod roles;
pub(crate) mod share;
mod usage;

use std::net::SocketAddr;
use std::path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use felix_latency::engine::pace::STALL;
use felix_latency::engine::publishers::Publishers;
use felix_lossy_proxy::Path;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::task::JoinSet;

use crate::cli::{CaseArgs, Class};
use crate::host::disk::check_room;
use crate::host::loopback::PATH_ENTRY;
use crate::host::role::{Name, Role};
use crate::plan::{Case, Pattern, Target, Transport, disk};
use crate::servers;
use crate::servers::access::Access;
use crate::servers::broker::folder_for;
use crate::servers::brokers::{BrokerOptions, Brokers};
use crate::servers::felix::{BrokerProcess, compression_ratio};
use crate::servers::given::GivenStream;
use crate::servers::process::Server;
use crate::systems;
use crate::systems::Rendezvous;
use ends::{Delivered, Sent};
use ip_path::{Impairment, IpPath};
use outcome::Outcome;
use usage::Processes;

/// Measures a case and prints one JSON object. Fails, after printing, where something was lost or damaged.
pub(crate) async fn run(args: &CaseArgs) -> anyhow::Result<()> {
    let mut case = args.case();
    args.check().map_err(anyhow::Error::msg)?;
    raise_open_file_limit();
    let mut given = args.given.address.is_some().then(|| args.given.clone());
    if let Some(given) = &mut given {
        given.adapt(&mut case).await?;
        case.check().map_err(anyhow::Error::msg)?;
    }
    if given.is_none() && case.class != Class::Memory {
        check_room(&args.data_dir, disk::of_case(&case, args.warmup + args.seconds))?;
    }
    let directory = folder_for(args.class, &args.data_dir)?;
    let ip_path = start_ip_path(args)?;
    let outcome = if case.target == Target::Channels {
        run_channels(&case, args).await?
    } else {
        run_in_processes(&case, args, given, directory.path()).await?
    };
    let mut object = outcome.object(&case);
    if let Some(path) = ip_path {
        object["path"] = path.counts();
    }
    println!("{object}");
    if !outcome.delivered.faults.none() {
        bail!(
            "not everything arrived once, in order and unchanged: {:?}",
            outcome.delivered.faults
        );
    }
    // JetStream delivers nothing while messages wait for their syncs, so its rate is taken from its acks.
    let delivers_late = case.target == Target::JetStream && case.class != Class::Memory;
    let has_no_reply = (case.pattern == Pattern::Requests || case.outstanding.is_some())
        && outcome.sent.round_trips.latencies == 0;
    if (outcome.delivered.window_bytes == 0 && !delivers_late) || has_no_reply {
        bail!("nothing arrived in the window: measure for longer");
    }
    Ok(())
}

/// Hundreds of clients need more than the usual soft limit of 1,024. Child processes inherit the limit.
pub(crate) fn raise_open_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::debug!(%error, "the limit on open files stays");
    }
}

/// Starts the path that loses or delays IP packets, if it was requested.
fn start_ip_path(args: &CaseArgs) -> anyhow::Result<Option<Arc<IpPath>>> {
    if !args.has_ip_path() {
        return Ok(None);
    }
    let impairment = Impairment {
        loss: args.packet_loss.unwrap_or(0.0) / 100.0,
        delay: Duration::from_millis(args.packet_delay.unwrap_or(0)),
    };
    let mtu = args.namespace_mtu();
    mtu.map(|mtu| IpPath::start(impairment, mtu)).transpose()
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

/// Everything in this process.
async fn run_channels(case: &Case, args: &CaseArgs) -> anyhow::Result<Outcome> {
    let mut copies = Vec::new();
    for case in case.each_copy() {
        let (senders, subscribers) = systems::channels::connect(&case);
        copies.push((Publishers::new(senders, case.load()), subscribers, case));
    }
    let window = ends::window(args.warmup, args.seconds);
    let usage = tokio::spawn(Processes::default().usage(window));
    let exchange = |(publishers, subscribers, case)| ends::exchange(case, publishers, subscribers, window);
    let copies = JoinSet::from_iter(copies.into_iter().map(exchange))
        .join_all()
        .await;
    let (sent, delivered) = ends::total(copies.into_iter().collect::<Result<_, _>>()?)?;
    Ok(Outcome {
        window,
        delivered,
        sent,
        path: None,
        usage: usage.await??,
        compression_ratio: None,
        tcp_share: None,
        catch_up: None,
    })
}

/// A process each for the target, the publishers and the subscribers.
async fn run_in_processes(
    case: &Case,
    args: &CaseArgs,
    given: Option<GivenStream>,
    directory: &path::Path,
) -> anyhow::Result<Outcome> {
    let data_folders = if given.is_some() {
        args.evict.clone()
    } else {
        vec![directory.into()]
    };
    let (target, rendezvous, path) = if let Some(given) = given {
        (TargetProcess::Servers(Vec::new()), Rendezvous::Given(given), None)
    } else if case.target.has_server() {
        let (target, mut access) = TargetProcess::start(case, args, directory).await?;
        if args.has_ip_path() {
            access.address.set_ip(PATH_ENTRY);
        }
        let path = path_before(&mut access, case, args)?;
        (target, Rendezvous::Server(access), path)
    } else {
        (
            TargetProcess::Servers(Vec::new()),
            Rendezvous::Folder(directory.into()),
            None,
        )
    };
    let idle_clients = match &rendezvous {
        Rendezvous::Server(access) => idle::connect(case, access).await?,
        Rendezvous::Given(_) | Rendezvous::Folder(_) => Vec::new(),
    };
    let mut copies = Vec::new();
    for case in case.each_copy() {
        copies.push(Clients::connect(&case, args, &rendezvous).await?);
    }
    let processes = Processes {
        publishers: copies.iter().filter_map(|copy| copy.publishers.pid()).collect(),
        subscribers: copies.iter().filter_map(|copy| copy.subscribers.pid()).collect(),
        target: target.pids(),
        is_target_given: matches!(rendezvous, Rendezvous::Given(_)),
    };
    let window = ends::window(args.warmup, args.seconds);
    for copy in &mut copies {
        copy.subscribers
            .ask::<()>(&(window, copy.report_to), Duration::ZERO)
            .await?;
    }
    let usage = tokio::spawn(processes.usage(window));
    for copy in &mut copies {
        copy.publishers.send(&window).await?;
    }
    let tcp_share = match case.transport {
        Transport::Auto => carried::tcp_share(target.brokers(), window).await?,
        Transport::Udp | Transport::Tcp => None,
    };
    let mut sent = Vec::new();
    let work = Duration::from_secs_f64(args.warmup + args.seconds);
    for copy in &mut copies {
        sent.push(copy.publishers.response::<Sent>(work).await?);
    }
    if let Some(way) = args.cluster {
        servers::cluster::check_way(target.brokers(), way).await?;
    }
    // The subscribers' processes end once they have responded, so their processor time is read first.
    let usage = usage.await??;
    let mut results = Vec::new();
    for (copy, sent) in copies.iter_mut().zip(sent) {
        let delivered = copy.subscribers.ask(&sent.counts, Duration::ZERO).await?;
        results.push((sent, delivered));
    }
    let (sent, mut delivered) = ends::total(results)?;
    drop((copies, idle_clients));
    let mut catch_up = None;
    if case.keyed.backlog_mib.is_some() {
        let stream = rendezvous.felix_stream(case)?;
        let (measured, got) = backlog::measure(case, stream, data_folders, args.workers, STALL).await?;
        delivered.faults = delivered.faults.plus(Delivered::of(got, case).faults);
        catch_up = Some(measured);
    }
    let compression_ratio = match case.compression {
        Some(_) => Some(compression_ratio(target.brokers()).await?),
        None => None,
    };
    target.kill().await?;
    Ok(Outcome {
        window,
        delivered,
        sent,
        path: path.map(|path| path.counts()),
        usage,
        compression_ratio,
        tcp_share,
        catch_up,
    })
}

/// The two client processes of one copy of a case.
struct Clients {
    publishers: Role,
    subscribers: Role,
    /// Where the publishers hear of the subscribers' progress.
    report_to: SocketAddr,
}

/// One thread cannot read more subscribers as fast as a server writes to them. A run would then measure that thread's backlog.
const SUBSCRIBERS_PER_THREAD: usize = 250;

impl Clients {
    async fn connect(case: &Case, args: &CaseArgs, rendezvous: &Rendezvous) -> anyhow::Result<Self> {
        let start = |name, threads| Role::start(name, threads, args.clients_network.as_deref());
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let readers = args.workers.max(cores.min(case.fanout / SUBSCRIBERS_PER_THREAD));
        let mut subscribers = start(Name::Subscribers, readers).await?;
        let mut publishers = start(Name::Publishers, args.workers).await?;
        subscribers.ask::<()>(&(case, rendezvous), Duration::ZERO).await?;
        let report_to = publishers.ask(&(case, rendezvous), Duration::ZERO).await?;
        Ok(Self {
            publishers,
            subscribers,
            report_to,
        })
    }
}

/// The target as a process.
enum TargetProcess {
    Servers(Vec<Server>),
    Felix(Brokers),
}

impl TargetProcess {
    async fn start(case: &Case, args: &CaseArgs, directory: &path::Path) -> anyhow::Result<(Self, Access)> {
        let ip = if args.has_ip_path() {
            ip_path::SERVER
        } else {
            args.server_ip
        };
        match case.target {
            Target::Felix => {
                let launch = BrokerOptions {
                    program: args.broker.as_deref(),
                    flags: &args.broker_arg,
                    ip,
                    is_cluster: args.cluster.is_some() || case.class == Class::Quorum,
                };
                let brokers = Brokers::start(launch, directory).await?;
                let access = brokers.prepare_case(case, args.cluster).await?;
                Ok((Self::Felix(brokers), access))
            }
            Target::Nats | Target::NatsPlain | Target::JetStream => {
                let program = servers::nats::nats_program(args.nats_server.as_deref())?;
                let (servers, access) = servers::nats::start(program, ip, case, directory).await?;
                Ok((Self::Servers(servers), access))
            }
            Target::ZmqIpc | Target::ZmqTcp | Target::Channels => bail!("this target has no server"),
        }
    }

    fn pids(&self) -> Vec<u32> {
        match self {
            Self::Servers(servers) => servers.iter().filter_map(Server::pid).collect(),
            Self::Felix(brokers) => brokers.pids(),
        }
    }

    fn brokers(&self) -> &[BrokerProcess] {
        match self {
            Self::Servers(_) => &[],
            Self::Felix(brokers) => brokers.processes(),
        }
    }

    async fn kill(self) -> anyhow::Result<()> {
        match self {
            Self::Servers(servers) => Server::kill_all(servers).await,
            Self::Felix(brokers) => brokers.kill().await,
        }
    }
}

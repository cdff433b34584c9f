//! Measures one run of a sweep in a child process, and turns what that prints into a result line.

use std::ffi::OsString;
use std::process::Stdio;

use felix_latency::Class;
use serde_json::Value;
use tokio::process::Command;

use super::plan::Run;
use crate::cli::{CaseArgs, SweepArgs};
use crate::host::child::{self, Ended};
use crate::plan::disk;
use crate::results::Header;
use crate::results::printed;
use crate::results::sweep::{Figures, Sweep, SweepLine, System};

/// The warm-up before each window, as a share of its length.
pub(super) const WARMUP_SHARE: f64 = 0.4;

/// The seconds of warm-up before a window of this length.
pub(super) fn warmup(seconds: f64) -> f64 {
    (WARMUP_SHARE * seconds).clamp(0.05, 2.0)
}

/// How much of the disk the run takes.
pub(super) fn disk_bytes(run: &Run, args: &SweepArgs) -> anyhow::Result<u64> {
    let case = CaseArgs::of_flags(&run.workload.case_flags(run.system))?.case();
    let seconds = run.workload.seconds(args.seconds(run.workload.sweep));
    Ok(disk::of_case(&case, warmup(seconds) + seconds))
}

/// Measures once. Whatever goes wrong in the child is the line's failure.
pub(super) async fn measure(run: &Run, args: &SweepArgs, header: &Header) -> anyhow::Result<SweepLine> {
    let header = header.now();
    let seconds = run.workload.seconds(args.seconds(run.workload.sweep));
    let mut command = Command::new(child::this_program()?);
    command
        .args(arguments(run, args, seconds)?)
        .env_remove("FELIX_BENCH_SERVER_IP")
        .env_remove("FELIX_BENCH_CLIENTS_NETWORK")
        .stderr(Stdio::piped());
    let Ended {
        status,
        output,
        errors,
    } = child::run(&mut command).await?;
    let object = printed::last_object(&output).unwrap_or_default();
    let mut line = line(run, header, seconds, &object);
    let said = |prefix: &'static str| errors.lines().filter_map(move |line| line.strip_prefix(prefix));
    line.warnings.extend(said("warning: ").map(String::from));
    if !status.success() {
        let why = said("felix-bench: ").next_back();
        line.failure = Some(why.map_or_else(|| format!("{status}: {}", errors.trim()), String::from));
    }
    Ok(line)
}

fn arguments(run: &Run, args: &SweepArgs, seconds: f64) -> anyhow::Result<Vec<OsString>> {
    let flags = run.workload.case_flags(run.system);
    let (command, programs) = if run.system == System::Disk {
        // One sync can cover no more than the publisher may leave unacknowledged.
        let case = CaseArgs::of_flags(&flags)?.case();
        let records = case
            .in_flight()
            .min((case.load().unanswered as u64 + 1) * case.batch);
        let bytes = records * case.value_bytes() as u64;
        (format!("disk --write {bytes}"), [None, None])
    } else {
        let warmup = warmup(seconds);
        let workers = args.workers;
        let broker = args.broker.as_ref().map(|path| ("--broker", path));
        let nats = args.nats_server.as_ref().map(|path| ("--nats-server", path));
        (
            format!("case {flags} --warmup {warmup} --workers {workers}"),
            [broker, nats],
        )
    };
    let mut arguments: Vec<OsString> = command.split(' ').map(Into::into).collect();
    arguments.extend(["--seconds".into(), seconds.to_string().into()]);
    for (flag, path) in programs
        .into_iter()
        .flatten()
        .chain([("--data-dir", &args.data_dir)])
    {
        arguments.extend([flag.into(), path.into()]);
    }
    Ok(arguments)
}

/// The result line of a run, from the object that `case` or `disk` has printed.
pub(crate) fn line(run: &Run, header: Header, seconds: f64, object: &Value) -> SweepLine {
    let workload = &run.workload;
    let mut invalid = object["invalid"].as_str().map(String::from);
    let mut warnings = Vec::from_iter(printed::warnings(object));
    // A preset keeps the brokers busy on purpose, so publishers on the same cores are often late. Its rates hold all the same.
    if workload.sweep.is_preset() && invalid.take().is_some() {
        warnings.push(
            "the benchmark itself sent late, which the latencies include: give it cores of its own".into(),
        );
    }
    SweepLine {
        header,
        sweep: workload.sweep,
        series: workload.series.clone(),
        x: workload.x,
        x_label: workload.sweep.x_label().into(),
        shape: workload.shape.clone(),
        system: run.system,
        promises: run.system.promises(),
        class: workload.class,
        brokers: match run.system {
            System::Felix if workload.class == Class::Quorum => 3,
            System::Felix | System::Nats | System::JetStream => 1,
            System::ZmqIpc | System::ZmqTcp | System::Channels | System::Disk => 0,
        },
        trial: run.trial,
        seconds,
        figures: figures(run, object),
        backlog: object["backlog"] == true,
        invalid,
        failure: (object["verified"] == false).then(|| format!("faulty deliveries: {}", object["faults"])),
        warnings,
    }
}

fn figures(run: &Run, object: &Value) -> Figures {
    let number = |name: &str| object[name].as_f64();
    let x = run.workload.x as f64;
    if run.system == System::Disk {
        return Figures {
            bytes_per_second: number("syncedBytesPerSecond"),
            records_per_second: number("syncedBytesPerSecond").map(|bytes| bytes / x),
            ..Figures::default()
        };
    }
    let acks = number("acksPerSecond").filter(|acks| run.workload.sweep == Sweep::Outstanding && *acks > 0.0);
    let cpu = number("cpuSecondsPerGigabyte").zip(number("payloadBytes"));
    Figures {
        records_per_second: acks
            .or_else(|| number("repliesPerSecond"))
            .or_else(|| number("deliveriesPerSecond")),
        bytes_per_second: number("deliveredBytesPerSecond"),
        p50_nanoseconds: number("p50Nanoseconds"),
        p99_nanoseconds: number("p99Nanoseconds"),
        p999_nanoseconds: number("p999Nanoseconds"),
        ack_p50_nanoseconds: number("ackP50Nanoseconds"),
        ack_p99_nanoseconds: number("ackP99Nanoseconds"),
        little_nanoseconds: acks.map(|acks| 1e9 * x / acks),
        worker_deviation_over_mean: number("shareDeviationOverMean"),
        // Seconds for a gigabyte are nanoseconds for a byte.
        cpu_nanoseconds_per_record: cpu.map(|(per_byte, bytes)| per_byte * bytes),
        catch_up_per_second: object["catchUp"]["recordsPerSecond"].as_f64(),
        catch_up_ack_p99_nanoseconds: object["catchUp"]["ackP99Nanoseconds"].as_f64(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::plan::Workload;
    use super::*;

    fn line_of(sweep: Sweep, x: u64, object: &Value) -> SweepLine {
        let run = Run {
            workload: Workload::at(sweep, x),
            system: System::Felix,
            trial: 1,
        };
        line(&run, Header::new("sweep"), 1.0, object)
    }

    #[test]
    fn littles_law_divides_the_publishes_in_flight_by_the_rate_of_acks() {
        let object = json!({"acksPerSecond": 8000.0, "deliveriesPerSecond": 7000.0});
        let figures = line_of(Sweep::Outstanding, 16, &object).figures;
        assert_eq!(
            (figures.little_nanoseconds, figures.records_per_second),
            (Some(2e6), Some(8000.0))
        );
        let figures = line_of(Sweep::Shapes, 256, &object).figures;
        assert_eq!(
            (figures.little_nanoseconds, figures.records_per_second),
            (None, Some(7000.0))
        );
    }

    #[test]
    fn a_late_generator_only_causes_a_warning_in_a_preset() {
        let [preset, other] =
            [Sweep::Backlog, Sweep::Rate].map(|sweep| line_of(sweep, 50, &json!({"invalid": "late"})));
        assert!(preset.is_usable() && preset.warnings[0].contains("sent late"));
        assert!(!other.is_usable());
    }

    #[test]
    fn a_run_with_a_loss_has_failed_whatever_its_rate() {
        let object = json!({"deliveriesPerSecond": 1e9, "verified": false, "faults": {"lost": 3}});
        let line = line_of(Sweep::Payload, 64, &object);
        assert!(!line.is_usable() && line.failure.unwrap().contains(r#""lost":3"#));
    }
}

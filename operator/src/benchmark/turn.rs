//! Decides whether a benchmark may load its cluster now, or waits for another. Pure.
//!
//! Two runs on one cluster would spoil each other's figures. The streams and the Jobs of the runs say whose turn it is, so a
//! restart of the operator loses nothing.

use felix_crds::{BenchmarkPhase, FelixBenchmark, FelixStream, Reason};
use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt;

use super::{status::is_over, validate::run_name, verdict::Progress};
use crate::k8s::jobs::{has_ended, is_suspended};

/// Why `benchmark` must wait, given all benchmarks, and the Jobs and streams of those of its cluster. The oldest of those that wait goes first.
pub(crate) fn wait(
    benchmark: &FelixBenchmark,
    all: &[&FelixBenchmark],
    jobs: &[Job],
    streams: &[FelixStream],
) -> Option<Progress> {
    let mut rivals = all.to_vec();
    rivals.retain(|other| is_rival(other, benchmark));
    rivals.sort_by_key(|other| (other.creation_timestamp(), other.name_any()));
    let is_ahead = |other: &FelixBenchmark| {
        is_waiting(other)
            && (other.creation_timestamp(), other.name_any())
                < (benchmark.creation_timestamp(), benchmark.name_any())
    };
    let running = rivals.iter().find(|other| has_turn(other, jobs));
    // A stream counts until the brokers have freed its space, which may be after its benchmark has gone.
    let mut owners = streams.iter().flat_map(ResourceExt::owner_references);
    let with_stream = owners.next().map(|owner| owner.name.clone());
    let next = running.or_else(|| rivals.iter().find(|other| is_ahead(other)));
    let awaited = with_stream.or_else(|| next.map(|other| other.name_any()))?;
    let message = format!(
        "it waits for FelixBenchmark {awaited}, because only one benchmark at a time measures FelixCluster {}",
        benchmark.spec.cluster_ref.name
    );
    Some(Progress::new(
        BenchmarkPhase::Pending,
        Reason::WaitingForTurn,
        message,
    ))
}

/// Whether a benchmark waits for its turn. One that waits for something else, such as its stream, holds up no other.
pub(crate) fn is_waiting(benchmark: &FelixBenchmark) -> bool {
    let status = benchmark.status.as_ref();
    !benchmark.spec.suspend
        && status.and_then(|status| Reason::parse(status.reason.as_ref()?)) == Some(Reason::WaitingForTurn)
}

/// Whether `other` is an unfinished benchmark of the same cluster.
fn is_rival(other: &FelixBenchmark, benchmark: &FelixBenchmark) -> bool {
    other.name_any() != benchmark.name_any()
        && other.namespace() == benchmark.namespace()
        && other.spec.cluster_ref == benchmark.spec.cluster_ref
        && other.metadata.deletion_timestamp.is_none()
        && !is_over(other)
}

fn has_turn(benchmark: &FelixBenchmark, jobs: &[Job]) -> bool {
    let name = run_name(benchmark);
    jobs.iter()
        .any(|job| job.name_any() == name && !is_suspended(job) && !has_ended(job))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A benchmark that was created in this second and waits for its turn, but for the `change`.
    fn benchmark(name: &str, second: u32, change: Option<(&str, Value)>) -> FelixBenchmark {
        let mut object = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixBenchmark",
            "metadata": {
                "name": name, "namespace": "ns", "uid": "1", "deletionTimestamp": null,
                "creationTimestamp": format!("2026-01-01T00:00:{second:02}Z"),
            },
            "spec": { "clusterRef": { "name": "c" }, "streamRef": { "name": name }, "latency": { "preset": "quick" }, "suspend": false },
            "status": { "phase": "Pending", "reason": "WaitingForTurn" },
        });
        if let Some((pointer, value)) = change {
            *object.pointer_mut(pointer).unwrap() = value;
        }
        serde_json::from_value(object).unwrap()
    }

    fn job(name: &str, suspend: bool, condition: &str) -> Job {
        let status = json!({ "conditions": [{ "type": condition, "status": "True" }] });
        let spec = json!({ "suspend": suspend, "template": {} });
        serde_json::from_value(json!({ "metadata": { "name": name }, "spec": spec, "status": status }))
            .unwrap()
    }

    fn awaited(benchmark: &FelixBenchmark, all: &[&FelixBenchmark], jobs: &[Job]) -> Option<String> {
        let message = wait(benchmark, all, jobs, &[])?.message;
        Some(message.split([' ', ',']).nth(4).unwrap().to_owned())
    }

    #[test]
    fn the_oldest_goes_first_but_interrupts_no_run() {
        let z = benchmark("z", 1, None);
        let a = benchmark("a", 2, None);
        let b = benchmark("b", 2, None);
        let all = [&b, &a, &z];
        assert_eq!(awaited(&z, &all, &[]), None);
        assert_eq!(awaited(&b, &all, &[]).unwrap(), "z");
        assert_eq!(awaited(&b, &[&b, &a], &[]).unwrap(), "a");
        assert_eq!(awaited(&a, &[&b, &a], &[]), None);
        // The pods of a Job with this condition may still run.
        let jobs = [job("b-1", false, "FailureTarget")];
        for waiting in [&z, &a] {
            assert_eq!(awaited(waiting, &all, &jobs).unwrap(), "b");
        }
    }

    #[test]
    fn a_benchmark_that_is_over_or_elsewhere_holds_up_none() {
        let late = benchmark("late", 2, None);
        for change in [
            ("/status/phase", json!("Failed")),
            ("/status/phase", json!("Succeeded")),
            ("/metadata/deletionTimestamp", json!("2026-01-01T00:00:09Z")),
            ("/metadata/namespace", json!("other")),
            ("/spec/clusterRef/name", json!("other")),
        ] {
            let early = benchmark("early", 1, Some(change.clone()));
            let jobs = [job("early-1", false, "FailureTarget")];
            assert_eq!(awaited(&late, &[&early], &jobs), None, "{change:?}");
        }
    }

    #[test]
    fn a_benchmark_that_neither_runs_nor_could_holds_up_none() {
        let late = benchmark("late", 2, None);
        for change in [
            ("/status/reason", json!("StreamMissing")),
            ("/status", Value::Null),
            ("/spec/suspend", json!(true)),
        ] {
            let early = benchmark("early", 1, Some(change.clone()));
            for job in [
                job("early-1", true, "Suspended"),
                job("early-1", false, "Complete"),
                job("early-1", false, "Failed"),
                job("early-0", false, "FailureTarget"),
            ] {
                assert_eq!(awaited(&late, &[&early], &[job]), None, "{change:?}");
            }
        }
    }
}

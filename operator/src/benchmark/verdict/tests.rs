//! The phase and reason of each state of a Job, its pods and the brokers.

use serde_json::{Value, json};

use super::{super::summary::tests::document, *};

fn job(value: Value) -> Job {
    serde_json::from_value(value).unwrap()
}

fn pod(status: Value) -> Pod {
    serde_json::from_value(json!({
        "metadata": { "name": "p", "creationTimestamp": "2026-01-01T00:00:00Z" },
        "status": status,
    }))
    .unwrap()
}

fn failed_job(reason: &str) -> Job {
    job(json!({ "status": { "conditions": [
        { "type": "Failed", "status": "True", "reason": reason, "message": "Job has reached the limit" },
    ] } }))
}

fn terminated_pod(terminated: Value) -> Pod {
    pod(json!({ "phase": "Failed", "containerStatuses": [
        { "name": "bench", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": { "terminated": terminated } },
    ] }))
}

/// A pod that was created at 00:00 and scheduled at 00:05.
fn waiting_pod(reason: &str) -> Pod {
    let scheduled =
        json!({ "type": "PodScheduled", "status": "True", "lastTransitionTime": "2026-01-01T00:05:00Z" });
    let container = json!({
        "name": "bench", "image": "", "imageID": "", "ready": false, "restartCount": 0,
        "state": { "waiting": { "reason": reason, "message": "no such image" } },
    });
    pod(json!({ "phase": "Pending", "conditions": [scheduled], "containerStatuses": [container] }))
}

/// The phase and reason, 10 seconds after the pods were made.
fn check(job: Option<&Job>, pods: &[Pod], summary: Option<&str>) -> (BenchmarkPhase, &'static str) {
    check_at("2026-01-01T00:00:10Z", job, pods, summary)
}

fn check_at(
    now: &str,
    job: Option<&Job>,
    pods: &[Pod],
    summary: Option<&str>,
) -> (BenchmarkPhase, &'static str) {
    let summary = summary.map(Summary::parse);
    let progress = progress(&Evidence {
        job,
        pods,
        brokers: &[],
        summary: summary.as_ref(),
        now: now.parse().unwrap(),
    });
    assert!(!progress.message.is_empty());
    (progress.phase, progress.reason.as_str())
}

#[test]
fn a_job_that_ended_well_is_judged_by_its_summary() {
    let done = job(json!({ "status": { "conditions": [{ "type": "Complete", "status": "True" }] } }));
    assert_eq!(
        check(Some(&done), &[], Some(&document(true))),
        (BenchmarkPhase::Succeeded, "ChecksPassed")
    );
    assert_eq!(
        check(Some(&done), &[], Some(&document(false))),
        (BenchmarkPhase::Failed, "ChecksFailed")
    );
    assert_eq!(
        check(Some(&done), &[], Some("{")),
        (BenchmarkPhase::Failed, "ResultsUnreadable")
    );
    assert_eq!(
        check(Some(&done), &[], None),
        (BenchmarkPhase::Failed, "ResultsMissing")
    );
}

#[test]
fn a_row_that_dropped_is_named_with_the_remedy() {
    let row = |batch: i32, dropped: i64| {
        json!({
            "payloadBytes": 1024, "fanout": 10, "batch": batch, "records": 1, "p50Nanoseconds": 1,
            "p99Nanoseconds": 1, "p999Nanoseconds": 1, "deliveredPerSecond": 1, "deliveredBytesPerSecond": 1,
            "publishedPerSecond": 1, "dropped": dropped, "lost": 0, "duplicates": 0, "reordered": 0,
            "passed": dropped == 0,
        })
    };
    let text = json!({
        "schema": 1, "tool": { "version": "1", "commit": "c" }, "environment": {},
        "rows": [row(1, 0), row(64, 7)], "passed": false,
    });
    let message = checks_failed(&Summary::parse(&text.to_string()).unwrap()).message;
    for part in ["1 of 2 rows", "batch 64: 7 dropped", "spec.resources"] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn a_run_that_never_connected_names_the_cause_and_no_lost_records() {
    let mut summary: Value = serde_json::from_str(&document(false)).unwrap();
    summary["failure"] = json!("connecting the publisher: certificate expired");
    summary["rows"][0]["deliveredPerSecond"] = json!(0);
    let verdict = |summary: &Value| checks_failed(&Summary::parse(&summary.to_string()).unwrap());
    assert_eq!(
        verdict(&summary).reason,
        Reason::ChecksFailed,
        "3 records are lost"
    );
    summary["rows"][0]["lost"] = json!(0);
    let message = "1 of 1 rows could not be measured: connecting the publisher: certificate expired";
    assert_eq!(verdict(&summary), Progress::failed(Reason::NotMeasured, message));
}

#[test]
fn each_way_to_fail_has_its_reason() {
    let limit = failed_job("BackoffLimitExceeded");
    let of = |pods: &[Pod], summary: Option<&str>| check(Some(&limit), pods, summary);
    let killed = terminated_pod(json!({ "exitCode": 137, "reason": "OOMKilled" }));
    let ended = terminated_pod(json!({ "exitCode": 1, "reason": "Error", "message": "3 records lost" }));
    let evicted = pod(json!({ "phase": "Failed", "reason": "Evicted", "message": "disk pressure" }));
    let drained = pod(json!({ "phase": "Failed", "conditions": [
        { "type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI", "message": "drained" },
    ] }));
    assert_eq!(of(&[killed], None), (BenchmarkPhase::Failed, "OutOfMemory"));
    assert_eq!(of(&[evicted], None), (BenchmarkPhase::Failed, "Evicted"));
    assert_eq!(of(&[drained], None), (BenchmarkPhase::Failed, "Evicted"));
    assert_eq!(
        of(std::slice::from_ref(&ended), Some(&document(false))),
        (BenchmarkPhase::Failed, "ChecksFailed")
    );
    assert_eq!(of(&[ended], None), (BenchmarkPhase::Failed, "ProcessFailed"));
    assert_eq!(of(&[], None), (BenchmarkPhase::Failed, "PodLost"));
    let taken = failed_job("PodFailurePolicy");
    assert_eq!(
        check(Some(&taken), &[], Some(&document(false))),
        (BenchmarkPhase::Failed, "Evicted"),
        "the pod is gone, and what it could still write is no result"
    );
    assert_eq!(
        check(Some(&failed_job("DeadlineExceeded")), &[], None),
        (BenchmarkPhase::Failed, "DeadlineExceeded")
    );
    assert_eq!(check(None, &[], None), (BenchmarkPhase::Failed, "JobDeleted"));
}

#[test]
fn a_pod_on_a_dead_node_fails_the_run_before_its_deadline() {
    let mut stuck = pod(json!({ "phase": "Running" }));
    stuck.metadata.deletion_timestamp = serde_json::from_value(json!("2026-01-01T00:05:00Z")).unwrap();
    let (running, pods) = (job(json!({})), [stuck]);
    let at = |now| check_at(now, Some(&running), &pods, None);
    assert_eq!(at("2026-01-01T00:05:59Z").0, BenchmarkPhase::Pending);
    assert_eq!(at("2026-01-01T00:06:00Z"), (BenchmarkPhase::Failed, "PodLost"));
}

#[test]
fn the_last_words_of_the_program_are_kept() {
    let pods = [terminated_pod(
        json!({ "exitCode": 1, "message": format!("{}the end", "x".repeat(5000)) }),
    )];
    let job = failed_job("BackoffLimitExceeded");
    let now = "2026-01-01T00:00:10Z".parse().unwrap();
    let progress = progress(&Evidence {
        job: Some(&job),
        pods: &pods,
        brokers: &[],
        summary: None,
        now,
    });
    assert!(
        progress.message.ends_with("the end") && progress.message.len() < 1000,
        "{}",
        progress.message
    );
}

#[test]
fn a_missing_image_ends_the_run_a_while_after_the_pod_got_its_node() {
    let active =
        job(json!({ "spec": { "template": { "spec": { "containers": [] } } }, "status": { "active": 1 } }));
    let pods = [waiting_pod("ErrImagePull")];
    assert_eq!(
        check_at("2026-01-01T00:05:02Z", Some(&active), &pods, None),
        (BenchmarkPhase::Pending, "Starting")
    );
    let later = "2026-01-01T00:05:30Z";
    assert_eq!(
        check_at(later, Some(&active), &pods, None),
        (BenchmarkPhase::Failed, "ImageMissing")
    );
    let never = [waiting_pod("ErrImageNeverPull")];
    assert_eq!(
        check(Some(&active), &never, None),
        (BenchmarkPhase::Failed, "ImageMissing")
    );
    let creating = [waiting_pod("ContainerCreating")];
    assert_eq!(
        check_at(later, Some(&active), &creating, None),
        (BenchmarkPhase::Pending, "Starting")
    );
}

#[test]
fn a_run_under_way_says_where_it_is() {
    let active =
        job(json!({ "spec": { "template": { "spec": { "containers": [] } } }, "status": { "active": 1 } }));
    let running = pod(json!({ "phase": "Running" }));
    let full = pod(json!({ "phase": "Pending", "conditions": [
        { "type": "PodScheduled", "status": "False", "message": "0/3 nodes are available" },
    ] }));
    assert_eq!(
        check(Some(&active), &[running], None),
        (BenchmarkPhase::Running, "Measuring")
    );
    assert_eq!(
        check(Some(&active), &[full], None),
        (BenchmarkPhase::Pending, "Unschedulable")
    );
    assert_eq!(
        check(Some(&active), &[], None),
        (BenchmarkPhase::Pending, "WaitingForPod")
    );
}

#[test]
fn the_pod_that_caused_the_failure_is_named_and_not_those_that_followed() {
    let ended = |name: &str, code: i32, reason: &str| {
        let mut pod = terminated_pod(json!({ "exitCode": code, "reason": reason }));
        pod.metadata.name = Some(name.to_owned());
        let index = name.trim_start_matches("run-").to_owned();
        pod.annotations_mut()
            .insert("batch.kubernetes.io/job-completion-index".to_owned(), index);
        pod
    };
    let mut deleted = ended("run-1", 137, "Error");
    deleted.metadata.deletion_timestamp = deleted.metadata.creation_timestamp.clone();
    let first = || ended("run-0", 1, "Error");
    for (pods, reason, words) in [
        (
            vec![first(), ended("run-1", 137, "Error")],
            "ProcessFailed",
            "run-1 ended with exit code 137",
        ),
        (
            vec![first(), ended("run-1", 137, "OOMKilled")],
            "OutOfMemory",
            "run-1 used more",
        ),
        (vec![first(), deleted.clone()], "ChecksFailed", "3 lost"),
        (
            vec![ended("run-1", 1, "Error")],
            "ProcessFailed",
            "run-1 ended with exit code 1",
        ),
        (vec![deleted], "PodLost", "deleted"),
    ] {
        let progress = progress(&Evidence {
            job: Some(&failed_job("BackoffLimitExceeded")),
            pods: &pods,
            brokers: &[],
            summary: Some(&Summary::parse(&document(false))),
            now: Timestamp::UNIX_EPOCH,
        });
        assert_eq!(progress.reason.as_str(), reason);
        assert!(progress.message.contains(words), "{progress:?}");
    }
}

#[test]
fn a_pod_that_ends_because_another_was_deleted_is_not_the_cause() {
    let ended = |index: u32, output: &str| {
        let mut pod = terminated_pod(json!({ "exitCode": 1, "message": output }));
        let key = "batch.kubernetes.io/job-completion-index".to_owned();
        pod.annotations_mut().insert(key, index.to_string());
        pod
    };
    let mut deleted = ended(1, "");
    deleted.metadata.deletion_timestamp = deleted.metadata.creation_timestamp.clone();
    let stopped = |index: u32| format!("pod {index} on node-2 was stopped by a signal or by its deadline");
    let silent = "pod 1 has been silent for 10 s: it was killed".to_owned();
    for (pods, failure, reason) in [
        (vec![ended(0, ""), deleted.clone()], stopped(1), "PodLost"),
        (vec![ended(0, "")], stopped(1), "PodLost"),
        (vec![ended(0, "")], silent, "PodLost"),
        (
            vec![ended(1, &format!("joined\nerror: {}\n", stopped(0)))],
            stopped(0),
            "PodLost",
        ),
        // In these cases the Job has deleted a pod only after another had failed.
        (
            vec![ended(0, ""), deleted.clone()],
            "3 records were lost".to_owned(),
            "ChecksFailed",
        ),
        (vec![ended(0, ""), deleted], stopped(0), "ChecksFailed"),
        (vec![ended(1, "panicked")], stopped(0), "ProcessFailed"),
    ] {
        let mut summary: Value = serde_json::from_str(&document(false)).unwrap();
        summary["failure"] = json!(failure);
        let job = failed_job("BackoffLimitExceeded");
        let found = check(Some(&job), &pods, Some(&summary.to_string()));
        assert_eq!(found.1, reason, "{failure}");
    }
}

#[test]
fn a_run_is_as_far_as_its_slowest_pod() {
    let two = job(json!({ "spec": { "parallelism": 2, "template": {} } }));
    let running = || pod(json!({ "phase": "Running" }));
    for (pods, reason) in [
        (vec![running()], "WaitingForPod"),
        (vec![running(), waiting_pod("ContainerCreating")], "Starting"),
        (
            vec![waiting_pod("ContainerCreating"), waiting_pod("ErrImageNeverPull")],
            "ImageMissing",
        ),
        (vec![running(), running()], "Measuring"),
        (vec![pod(json!({ "phase": "Succeeded" }))], "Ending"),
    ] {
        assert_eq!(check(Some(&two), &pods, None).1, reason);
    }
}

#[test]
fn a_failed_run_does_not_wait_for_a_pod_on_a_dead_node() {
    let stopping = job(json!({ "status": { "conditions": [{
        "type": "FailureTarget", "status": "True", "reason": "DeadlineExceeded", "lastTransitionTime": "2026-01-01T00:00:00Z",
    }] } }));
    let pods = [pod(json!({ "phase": "Running" }))];
    let at = |now| check_at(now, Some(&stopping), &pods, None);
    assert_eq!(at("2026-01-01T00:00:59Z"), (BenchmarkPhase::Running, "Ending"));
    assert_eq!(
        at("2026-01-01T00:01:00Z"),
        (BenchmarkPhase::Failed, "DeadlineExceeded")
    );
}

#[test]
fn a_broker_that_stops_during_the_run_fails_it_and_at_other_times_does_not() {
    let time = |minute: u32| format!("2026-01-01T00:{minute:02}:00Z");
    let crashed = |minute| {
        let end = json!({ "terminated": { "exitCode": 137, "finishedAt": time(minute) } });
        json!({ "status": { "containerStatuses": [{ "name": "broker", "lastState": end }] } })
    };
    let replaced = |minute| json!({ "metadata": { "creationTimestamp": time(minute) } });
    let deleted = |minute| json!({ "metadata": { "deletionTimestamp": time(minute + 10), "deletionGracePeriodSeconds": 600 } });
    let active = job(json!({}));
    let done = job(json!({ "status": { "conditions": [
        { "type": "Complete", "status": "True", "lastTransitionTime": time(10) },
    ] } }));
    let reason = |job: &Job, broker: Value| {
        let evidence = Evidence {
            job: Some(job),
            // It was scheduled in minute 5.
            pods: &[waiting_pod("ContainerCreating")],
            brokers: &[serde_json::from_value(broker).unwrap()],
            summary: Some(&Summary::parse(&document(true))),
            now: time(20).parse().unwrap(),
        };
        progress(&evidence).reason
    };
    for broker in [&crashed as &dyn Fn(u32) -> Value, &replaced, &deleted] {
        assert_eq!(reason(&active, broker(4)), Reason::Starting);
        assert_eq!(reason(&active, broker(6)), Reason::BrokerRestarted);
        assert_eq!(reason(&done, broker(6)), Reason::BrokerRestarted);
        assert_eq!(reason(&done, broker(11)), Reason::ChecksPassed);
    }
}

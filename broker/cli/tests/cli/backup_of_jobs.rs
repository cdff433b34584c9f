//! A backup has the unfinished jobs of each group, so a restore repeats no finished one.

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use felix_admin::MAX_RUNS_PER_PAGE;
use felix_client::{GroupEvent, Start};
use serde_json::json;

use crate::{
    backup::Backups,
    support::{Broker, Ended, in_time},
};

/// The stream `mails`, whose job 0 is scheduled. Job 2 has failed, 4 is postponed, and 1, 3 and 5 are finished.
async fn restore_sample(broker: &Broker) -> Ended {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-jobs");
    let sample = sample.canonicalize().unwrap();
    broker
        .felix(&format!("restore file://{}", sample.display()))
        .ends(0)
        .await
}

#[tokio::test]
async fn the_stored_sample_keeps_its_jobs_through_two_restores() {
    let broker = Broker::start().await;
    restore_sample(&broker).await.without("repeat");
    let backups = Backups::new();
    backups.run(&broker, "backup URL", 0).await.without("warning");
    backups.run(&broker, "restore URL mails --as copy", 0).await;
    for stream in ["mails", "copy"] {
        let jobs = broker
            .admin_api()
            .unfinished_jobs(stream, "senders", 0, 0)
            .await
            .unwrap();
        let runs = jobs
            .runs
            .iter()
            .map(|run| (run.from..run.to, run.failures, run.is_postponed));
        assert_eq!(Vec::from_iter(runs), [(2..3, 1, false), (4..5, 0, true)]);
        let scheduled = jobs
            .scheduled
            .iter()
            .map(|range| (range.from..range.to, range.first_due_ms));
        assert_eq!(Vec::from_iter(scheduled), [(0..1, 4_909_189_922_163)]);
        assert!(jobs.end > 5);
    }
}

#[tokio::test]
async fn more_postponed_jobs_than_a_page_has_stay_postponed() {
    let postponed = MAX_RUNS_PER_PAGE + 1;
    let broker = Broker::start().await;
    broker.stream("mails", json!({ "class": "durable" })).await;
    broker
        .felix("publish mails")
        .fed("later\nnow\n".repeat(postponed))
        .await
        .ends(0)
        .await;
    let client = broker.client().connect().await.unwrap();
    let member = client
        .subscribe("mails")
        .start(Start::Earliest)
        .group("senders")
        .open()
        .await
        .unwrap();
    let tomorrow = SystemTime::now() + Duration::from_hours(24);
    for _ in 0..2 * postponed {
        match in_time(member.next()).await.unwrap() {
            Some(GroupEvent::Job(job)) if job.record().value == "now" => job.ack(),
            Some(GroupEvent::Job(job)) => job.postpone(tomorrow).unwrap(),
            other => panic!("{other:?} is no job"),
        }
    }
    member.close().await.unwrap();
    let backups = Backups::new();
    backups.run(&broker, "backup URL", 0).await;
    backups.run(&broker, "restore URL mails --as copy", 0).await;
    broker.felix("publish copy new").ends(0).await;
    let first = broker.felix("tail copy --group senders --count 1").ends(0).await;
    assert_eq!(first.text, "new\n");
    let groups = broker.admin_api().groups("copy").await.unwrap().groups;
    assert_eq!(groups[0].postponed, postponed as u64);
}

/// Adds a job to `mails`, and postpones or finishes it.
async fn add_job(broker: &Broker, value: &str) {
    broker.felix(&format!("publish mails {value}")).ends(0).await;
    let client = broker.client().connect().await.unwrap();
    let subscription = client.subscribe("mails").start(Start::Earliest);
    let member = subscription.group("senders").open().await.unwrap();
    match in_time(member.next()).await.unwrap() {
        Some(GroupEvent::Job(job)) if value == "now" => job.ack(),
        Some(GroupEvent::Job(job)) => job
            .postpone(SystemTime::now() + Duration::from_hours(24))
            .unwrap(),
        other => unreachable!("{other:?} is no job"),
    }
    member.close().await.unwrap();
}

/// A backup of a postponed job and a finished one.
async fn first_backup() -> (Broker, Backups) {
    let broker = Broker::start().await;
    broker.stream("mails", json!({ "class": "durable" })).await;
    add_job(&broker, "later").await;
    add_job(&broker, "now").await;
    let backups = Backups::new();
    backups.run(&broker, "backup URL", 0).await;
    (broker, backups)
}

#[tokio::test]
async fn a_job_list_is_stored_once_and_goes_with_its_last_manifest() {
    let (broker, backups) = first_backup().await;
    let first = backups.files("/jobs/");
    assert_eq!(first.len(), 1);
    add_job(&broker, "now").await;
    backups.run(&broker, "backup URL --keep 1ms", 0).await;
    assert_eq!(backups.files("/jobs/"), first);
    add_job(&broker, "later").await;
    backups.run(&broker, "backup URL", 0).await;
    let both = backups.files("/jobs/");
    assert_eq!(both.len(), 2);
    backups.run(&broker, "backup URL --keep 1ms", 0).await;
    assert_eq!(backups.files("/jobs/"), both[1..]);
    let verified = backups.run(&broker, "backup verify URL --json", 0).await.json();
    let incarnation = verified[0]["incarnation"].as_str().unwrap();
    backups
        .run(&broker, &format!("backup forget URL mails {incarnation}"), 0)
        .await;
    assert_eq!(backups.files("/streams/").len(), 0);
}

#[tokio::test]
async fn a_damaged_or_missing_job_list_is_reported_and_loses_no_job() {
    let (broker, backups) = first_backup().await;
    let list = backups.files("/jobs/").remove(0);
    for fault in ["damaged", "missing"] {
        if fault == "damaged" {
            fs::write(&list, "{}").unwrap();
        } else {
            fs::remove_file(&list).unwrap();
        }
        let what = format!(".json is {fault}");
        let restore = format!("restore URL mails --as {fault}");
        backups.run(&broker, "backup verify URL", 1).await.noted(&what);
        backups.run(&broker, &restore, 1).await.noted(&what);
        let skipped = backups
            .run(&broker, &format!("{restore} --skip-damaged"), 0)
            .await;
        skipped.noted("its groups repeat all jobs");
        let again = broker
            .felix(&format!("tail {fault} --group senders --count 2"))
            .ends(0)
            .await;
        assert_eq!(again.text, "later\nnow\n");
        backups.run(&broker, "backup URL", 0).await.noted(&what);
        backups.run(&broker, "backup verify URL", 0).await;
    }
}

#[tokio::test]
async fn a_restore_needs_no_job_list_of_an_earlier_backup_or_of_its_origin() {
    let (broker, backups) = first_backup().await;
    add_job(&broker, "later").await;
    backups.run(&broker, "backup URL", 0).await;
    let lists = backups.files("/jobs/");
    fs::remove_file(&lists[0]).unwrap();
    backups.run(&broker, "backup verify URL", 1).await;
    let new = Broker::start().await;
    backups.run(&new, "restore URL mails", 0).await;
    backups.run(&new, "backup URL", 0).await;
    fs::remove_file(&lists[1]).unwrap();
    backups.run(&new, "restore URL mails --as copy", 0).await;
    let groups = new.admin_api().groups("copy").await.unwrap().groups;
    assert_eq!(groups[0].postponed, 2);
}

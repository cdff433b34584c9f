//! The frames about the settings of groups and about failed jobs, whose bytes and values are stored under `tests/golden`.

use felix_wire::{
    Backoff, ConfigureGroup, Failure, Frame, GroupSettings, JobChanged, Offset, Reject, StreamName,
    SubscriptionName,
};

use super::made::stream;

pub(crate) fn frames() -> Vec<(&'static str, Frame)> {
    let plain = ConfigureGroup {
        stream: stream(),
        group: SubscriptionName::new("payers").unwrap(),
        resumes: false,
        is_ordered: true,
        dead_letters: None,
    };
    let with_dead_letters = ConfigureGroup {
        dead_letters: Some((StreamName::new("payments-dead").unwrap(), 5)),
        ..plain.clone()
    };
    let settings = GroupSettings {
        version: 70_000,
        is_ordered: false,
        has_dead_letters: true,
        max_attempts: Some(5),
        backoff: Backoff::DEFAULT,
    };
    let offset = Offset(1000);
    let reason = "no such account".to_owned();
    let reject = Reject {
        offset,
        attempts: 5,
        reason: reason.clone(),
    };
    let changed = |retries_in_ms| {
        Frame::JobChanged(JobChanged {
            offset,
            retries_in_ms,
        })
    };
    vec![
        ("configure-group", Frame::ConfigureGroup(plain)),
        (
            "configure-group-dead-letters",
            Frame::ConfigureGroup(with_dead_letters),
        ),
        ("group-settings", Frame::GroupSettings(settings)),
        ("failure", Frame::Failure(Failure { offset, reason })),
        ("reject", Frame::Reject(reject)),
        ("job-changed-finished", changed(None)),
        ("job-changed-delay", changed(Some(4000))),
    ]
}

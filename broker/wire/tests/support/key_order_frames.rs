//! The frames of key order, whose bytes and values are stored under `tests/golden`.

use bytes::Bytes;
use felix_wire::{BeginJob, Frame, Isolation, JobTerms, MemberOptions, Offset, StuckKey};

pub(crate) fn frames() -> Vec<(&'static str, Frame)> {
    let options = MemberOptions {
        key_order: true,
        new_holder: false,
    };
    let terms = JobTerms {
        offsets: Offset(1000)..Offset(1003),
        delay_ms: 4000,
        isolation: Isolation::Alone,
        is_claimed: false,
    };
    let stuck = StuckKey {
        offset: Offset(1000),
        records: 310,
        is_idle: true,
        is_full: false,
        key: Bytes::from_static(b"customer-7"),
    };
    vec![
        ("member-options", Frame::MemberOptions(options)),
        ("key-order", Frame::KeyOrder),
        ("job-terms", Frame::JobTerms(terms)),
        ("begin-job", Frame::BeginJob(BeginJob { offset: Offset(1000) })),
        ("stuck-key", Frame::StuckKey(stuck)),
        ("new-holder", Frame::NewHolder),
    ]
}

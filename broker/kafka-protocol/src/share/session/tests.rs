//! Single rules of a session. `tests/share_groups.rs` plays whole sessions against the core.

use bytes::Bytes;

use super::*;
use crate::TopicId;

const JOBS: Partition = (TopicId(1), 0);
const BASE: i64 = 1000;
const ACCEPT: u8 = 1;
const RELEASE: u8 = 2;
const REJECT: u8 = 3;
const RENEW: u8 = 4;
const RULES: Rules = Rules {
    lock: Duration::from_secs(30),
    attempts: Some(2),
};

fn offsets(from: u64, to: u64) -> Range<Offset> {
    Offset(from)..Offset(to)
}

fn holding(from: u64, to: u64, attempt: u32) -> Session {
    let mut session = Session::default();
    let delivery = Delivery {
        offsets: offsets(from, to),
        attempt,
        was_lost: false,
        is_isolated: false,
    };
    session.deliver(JOBS, &delivery, RULES, Duration::ZERO);
    session
}

fn batch(first: i64, last: i64, types: &[u8]) -> [AcknowledgementBatch; 1] {
    [AcknowledgementBatch {
        first: BASE + first,
        last: BASE + last,
        types: Bytes::copy_from_slice(types),
    }]
}

fn acknowledge(session: &mut Session, first: i64, last: i64, types: &[u8], seconds: u64) -> Settlements {
    let now = Duration::from_secs(seconds);
    session.acknowledge(JOBS, &batch(first, last, types), BASE, false, RULES, now)
}

fn code(settlements: &Settlements) -> Option<ErrorCode> {
    settlements.refusal.as_ref().map(|refusal| refusal.code)
}

#[test]
fn each_type_has_its_verdict() {
    let mut session = holding(0, 5, 1);
    let settlements = acknowledge(&mut session, 0, 4, &[ACCEPT, ACCEPT, RELEASE, REJECT, RENEW], 20);
    let rejected = Discarded {
        offsets: offsets(3, 4),
        attempts: 1,
        reason: Reason::Rejected,
    };
    let expected = Settlements {
        accepted: vec![offsets(0, 2)],
        failed: vec![offsets(2, 3)],
        discarded: vec![rejected],
        ..Settlements::default()
    };
    assert_eq!(settlements, expected);
    assert_eq!(session.expire(Duration::from_secs(49)), []);
    assert_eq!(session.expire(Duration::from_secs(50)), [(JOBS, offsets(4, 5))]);
    assert!(!session.holds(JOBS));
}

#[test]
fn the_last_attempt_is_discarded_unless_there_is_no_limit_or_the_session_closes() {
    let settlements = |kind, is_closing, attempts| {
        let rules = Rules { attempts, ..RULES };
        holding(0, 1, 2).acknowledge(
            JOBS,
            &batch(0, 0, &[kind]),
            BASE,
            is_closing,
            rules,
            Duration::ZERO,
        )
    };
    assert_eq!(
        settlements(RELEASE, false, Some(2)).discarded[0].reason,
        Reason::Released
    );
    assert_eq!(settlements(RELEASE, true, Some(2)).lost, [offsets(0, 1)]);
    assert_eq!(settlements(RELEASE, false, None).failed, [offsets(0, 1)]);
    assert_eq!(
        settlements(REJECT, false, None).discarded[0].reason,
        Reason::Rejected
    );
}

#[test]
fn a_late_acceptance_counts_but_is_not_confirmed() {
    let mut session = holding(2, 6, 1);
    session.expire(RULES.lock);
    let rejected = acknowledge(&mut session, 2, 2, &[REJECT], 31);
    assert_eq!(
        (code(&rejected), rejected.discarded),
        (Some(ErrorCode::InvalidRecordState), vec![])
    );
    let accepted = acknowledge(&mut session, 0, 9, &[ACCEPT], 31);
    assert_eq!(code(&accepted), Some(ErrorCode::InvalidRecordState));
    assert_eq!(accepted.accepted, [offsets(2, 6)]);
}

#[test]
fn malformed_acknowledgements_change_nothing() {
    let mut session = holding(0, 3, 1);
    for (first, last, types) in [
        (2, 0, &[ACCEPT][..]),
        (0, 2, &[ACCEPT, ACCEPT]),
        (0, 2, &[]),
        (0, 2, &[9]),
    ] {
        let settlements = acknowledge(&mut session, first, last, types, 0);
        assert_eq!(code(&settlements), Some(ErrorCode::InvalidRequest));
    }
    let all = acknowledge(&mut session, 0, i64::MAX - BASE, &[ACCEPT], 0);
    assert_eq!(code(&all), Some(ErrorCode::InvalidRecordState));
    assert_eq!(all.accepted, [offsets(0, 3)]);
}

#[test]
fn isolated_records_wait_until_nothing_else_is_held() {
    let mut session = holding(0, 1, 1);
    assert_eq!(
        session.next_acquisition(u64::MAX),
        NextAcquisition::Ordinary(MAX_ACQUIRED)
    );
    session.see_isolated(true);
    assert_eq!(session.next_acquisition(7), NextAcquisition::Wait);
    acknowledge(&mut session, 0, 0, &[ACCEPT], 0);
    assert_eq!(session.next_acquisition(7), NextAcquisition::Isolated(7));
    assert_eq!(holding(0, MAX_HELD, 1).next_acquisition(7), NextAcquisition::Wait);
}

#[test]
fn epochs_follow_each_other() {
    let mut session = Session::default();
    let admitted = [1, 1, 3, 2, CLOSING].map(|epoch| session.advance(epoch).is_ok());
    assert_eq!(admitted, [true, false, false, true, true]);
    session.next_epoch = i32::MAX;
    assert_eq!(
        [i32::MAX, 1].map(|epoch| session.advance(epoch)),
        [Ok(()), Ok(())]
    );
}

//! The values of the frames of groups and requests as JSON, in the manner of `values.rs`.

use felix_wire::{Batch, Frame, GroupKind, JobBatch, JoinGroup, Outcome, Settlement, ShardSet};
use serde_json::{Value, json};

use super::values::{self, batch, hex, id, subscribe, with_owner};

pub(crate) fn of(frame: &Frame) -> Value {
    match frame {
        Frame::JoinGroup(join) => self::join(join),
        Frame::GroupJoined(joined) => {
            let values = json!({
                "frame": "group joined",
                "generation": joined.generation.0,
                "incarnation": id(joined.incarnation.0),
                "largest reply in bytes": joined.max_reply_bytes,
            });
            with_owner(values, joined.owner.as_ref())
        }
        Frame::Jobs(jobs) => json!({
            "frame": "jobs",
            "isolated": u8::from(jobs.isolated),
            "backlog": jobs.backlog,
            "entries": Vec::from_iter(jobs.batches.iter().map(job_batch)),
        }),
        Frame::Settle(settle) => json!({
            "frame": "settle",
            "entries": Vec::from_iter(settle.settlements.iter().map(settlement)),
        }),
        Frame::MemberCredit(credit) => {
            json!({ "frame": "member credit", "records": credit.records, "bytes": credit.bytes })
        }
        Frame::FetchIsolated(fetch) if fetch.more == 0 => json!({ "frame": "fetch isolated" }),
        Frame::FetchIsolated(fetch) => json!({ "frame": "fetch isolated", "more": fetch.more }),
        Frame::GroupStatus(status) => json!({
            "frame": "group status",
            "stored": status.stored,
            "backlog": status.backlog,
            "isolated": status.isolated,
        }),
        Frame::Assignment(assignment) => json!({
            "frame": "assignment",
            "generation": assignment.generation.0,
            "shards": shards(&assignment.shards),
        }),
        Frame::LeaveGroup => json!({ "frame": "leave group" }),
        Frame::MayPostpone => json!({ "frame": "may postpone" }),
        Frame::PostponedLimit => json!({ "frame": "postponed limit" }),
        Frame::OpenRequest(open) => json!({
            "frame": "open request",
            "timeout": open.timeout_ms,
            "rest": values::of(&Frame::OpenPublish(open.publish.clone())),
        }),
        Frame::Reply(reply) => {
            json!({ "frame": "reply", "offset": reply.offset.0, "value": hex(&reply.value) })
        }
        Frame::Shed(shed) => json!({ "frame": "shed", "from": shed.from.0, "to": shed.to.0 }),
        Frame::Snapshot(snapshot) => json!({
            "frame": "snapshot",
            "horizon": snapshot.horizon.0,
            "first horizon": snapshot.first_horizon.0,
        }),
        _ => key_order(frame),
    }
}

fn key_order(frame: &Frame) -> Value {
    match frame {
        Frame::MemberOptions(options) => json!({
            "frame": "member options",
            "key order": u8::from(options.key_order),
            "new holder": u8::from(options.new_holder),
        }),
        Frame::KeyOrder => json!({ "frame": "key order" }),
        Frame::JobTerms(terms) => json!({
            "frame": "job terms",
            "from": terms.offsets.start.0,
            "to": terms.offsets.end.0,
            "delay": terms.delay_ms,
            "isolation": terms.isolation as u8,
            "claimed": u8::from(terms.is_claimed),
        }),
        Frame::BeginJob(job) => json!({ "frame": "begin job", "offset": job.offset.0 }),
        Frame::StuckKey(stuck) => json!({
            "frame": "stuck key",
            "offset": stuck.offset.0,
            "records": stuck.records,
            "idle": u8::from(stuck.is_idle),
            "full": u8::from(stuck.is_full),
            "key": hex(&stuck.key),
        }),
        Frame::NewHolder => json!({ "frame": "new holder" }),
        _ => panic!("{:?} is not about groups or requests", frame.kind()),
    }
}

fn join(join: &JoinGroup) -> Value {
    json!({
        "frame": "join group",
        "group name": join.group.as_str(),
        "group kind": match join.kind {
            GroupKind::Shared => 0,
            GroupKind::Ordered => 1,
            GroupKind::Responders => 2,
        },
        "generation": join.generation.0,
        "member id": id(join.member.0),
        "session timeout": join.session_timeout_ms,
        "resumes": u8::from(join.resumes),
        "assigned": shards(&join.assigned),
        "rest": subscribe(&join.subscribe),
    })
}

fn job_batch(entry: &JobBatch) -> Value {
    json!({
        "attempt": entry.attempt,
        "expires in": entry.expires_in_ms,
        "batch": batch(&Batch::check(entry.batch.clone()).unwrap()),
    })
}

fn settlement(settlement: &Settlement) -> Value {
    json!({
        "outcome": match settlement.outcome {
            Outcome::Ack => 0,
            Outcome::Nack => 1,
            Outcome::Release => 2,
            Outcome::Claim => 3,
            Outcome::ConfirmGaps => 4,
            Outcome::Postpone => 5,
        },
        "from": settlement.from.0,
        "count": settlement.count,
        "delay": settlement.delay_ms,
    })
}

fn shards(set: &ShardSet) -> Vec<u32> {
    set.iter().map(|shard| shard.0).collect()
}

//! A member of a group that sends and reads raw frames, and does only what its test says.

#![allow(clippy::wildcard_enum_match_arm, reason = "any other frame fails the test")]

use std::ops::Range;

use felix_wire::{
    Batch, ErrorFrame, Frame, Generation, GroupJoined, GroupKind, JoinGroup, MemberCredit, MemberId, Offset,
    Outcome, Settle, Settlement, ShardSet, SubscriptionName,
};
use quinn::{Connection, RecvStream, SendStream};

use super::{
    TIMEOUT,
    wire::{encoded, plain_request, read_frame},
    within,
};

/// The first join of a member to shard 0 of [`STREAM`](super::STREAM). Its session outlasts the test, so it needs no heartbeats.
pub(crate) fn join_request(group: &str, member: u128) -> JoinGroup {
    JoinGroup {
        group: SubscriptionName::new(group).unwrap(),
        kind: GroupKind::Shared,
        generation: Generation::NEW,
        member: MemberId(member),
        session_timeout_ms: 10 * TIMEOUT.as_millis() as u32,
        resumes: false,
        assigned: ShardSet::default(),
        subscribe: plain_request(),
    }
}

pub(crate) struct RawMember {
    request: JoinGroup,
    pub(crate) joined: GroupJoined,
    send: SendStream,
    recv: RecvStream,
    credit: u64,
    settles: u64,
}

impl RawMember {
    pub(crate) async fn join(connection: &Connection, request: JoinGroup) -> Result<Self, ErrorFrame> {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&Frame::JoinGroup(request.clone()))))
            .await
            .unwrap();
        match read_frame(&mut recv).await {
            Frame::GroupJoined(joined) => Ok(Self {
                request,
                joined,
                send,
                recv,
                credit: 0,
                settles: 0,
            }),
            Frame::Error(error) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    /// The request with which this member resumes.
    pub(crate) fn resumption(&self) -> JoinGroup {
        let mut request = self.request.clone();
        request.generation = self.joined.generation;
        request.resumes = true;
        request.subscribe.incarnation = self.joined.incarnation;
        request
    }

    /// A failed write is ignored, because the broker may have refused the frame from its first bytes.
    pub(crate) async fn send(&mut self, frame: &Frame) {
        self.send_bytes(&encoded(frame)).await;
    }

    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) {
        within(self.send.write_all(bytes)).await.ok();
    }

    /// Gives credit for this many more records.
    pub(crate) async fn credit(&mut self, records: u64) {
        self.credit += records;
        let credit = MemberCredit {
            records: self.credit,
            bytes: u64::MAX,
        };
        self.send(&Frame::MemberCredit(credit)).await;
    }

    /// Sends one settlement. A nack has no delay.
    pub(crate) async fn settle(&mut self, outcome: Outcome, offsets: Range<u64>) {
        let settlements = vec![Settlement {
            outcome,
            from: Offset(offsets.start),
            count: (offsets.end - offsets.start) as u32,
            delay_ms: Some(0),
        }];
        self.settles += 1;
        self.send(&Frame::Settle(Settle { settlements })).await;
    }

    /// Sends a `settle` frame without settlements, which the shard confirms like any other.
    pub(crate) async fn settle_nothing(&mut self) {
        let settlements = Vec::new();
        self.settles += 1;
        self.send(&Frame::Settle(Settle { settlements })).await;
    }

    /// Waits until all its settlements are stored. Nothing but statuses may come meanwhile.
    pub(crate) async fn until_stored(&mut self) {
        within(async {
            loop {
                match read_frame(&mut self.recv).await {
                    Frame::GroupStatus(status) if status.stored == self.settles => return,
                    Frame::GroupStatus(_)
                    | Frame::GroupSettings(_)
                    | Frame::MayPostpone
                    | Frame::PostponedLimit
                    | Frame::AwaitedParent(_)
                    | Frame::Retention(_) => {}
                    other => panic!("{other:?}"),
                }
            }
        })
        .await;
    }

    /// The next frame that is no status.
    pub(crate) async fn next(&mut self) -> Frame {
        within(async {
            loop {
                let frame = read_frame(&mut self.recv).await;
                if !matches!(
                    frame,
                    Frame::GroupStatus(_)
                        | Frame::GroupSettings(_)
                        | Frame::MayPostpone
                        | Frame::PostponedLimit
                        | Frame::Retention(_)
                        | Frame::AwaitedParent(_)
                ) {
                    return frame;
                }
            }
        })
        .await
    }

    /// Reads at least `count` jobs, and returns the offset and the attempt of each.
    pub(crate) async fn jobs(&mut self, count: usize) -> Vec<(u64, u32)> {
        let mut read = Vec::new();
        while read.len() < count {
            let frame = self.next().await;
            let Frame::Jobs(jobs) = frame else {
                panic!("{frame:?}")
            };
            for entry in jobs.batches {
                let batch = Batch::check(entry.batch).unwrap();
                let offsets = batch
                    .try_records()
                    .unwrap()
                    .map(|record| record.unwrap().offset(batch.base_offset()));
                read.extend(offsets.map(|offset| (offset.0, entry.attempt)));
            }
        }
        read
    }

    /// The error with which the broker ends the QUIC stream.
    pub(crate) async fn error(&mut self) -> ErrorFrame {
        let frame = self.next().await;
        let Frame::Error(error) = frame else {
            panic!("{frame:?}")
        };
        error
    }
}

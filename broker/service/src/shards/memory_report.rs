//! Tells the operator of a broker that memory is short, and which streams hold it: in the log, and for the metrics.

use std::{cmp::Reverse, time::Duration};

use tokio::time::{self, Instant};

use crate::{
    base::metrics::{MemoryKind, Metrics},
    shards::{memory_account::MemoryAccount, streams::LiveStreams},
};

/// Each check adds 1 to a metric that counts seconds, so the interval has to be one second.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time between two log lines about the same kind.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Number of streams that are reported for each kind.
const LARGEST: usize = 10;

/// The bytes of one kind that a stream holds on this broker.
#[derive(Debug)]
pub(crate) struct StreamMemory {
    pub(crate) stream: String,
    pub(crate) kind: MemoryKind,
    pub(crate) bytes: u64,
}

/// For each kind, the streams that hold the most of it, largest first.
pub(crate) fn largest(streams: &LiveStreams) -> Vec<StreamMemory> {
    let written = streams.memory().written_by_shards();
    let mut all = Vec::new();
    for stream in streams.all() {
        let mut sums = [0; MemoryKind::ALL.len()];
        stream.for_each_holder(|holder| {
            for (sum, bytes) in sums.iter_mut().zip(holder.bytes_by_kind()) {
                *sum += bytes;
            }
            sums[MemoryKind::Records as usize] += written.of(holder);
        });
        all.push((stream, sums));
    }
    let mut largest = Vec::new();
    for kind in MemoryKind::ALL {
        all.sort_unstable_by_key(|(_, sums)| Reverse(sums[kind as usize]));
        for (stream, sums) in all.iter().take(LARGEST) {
            let bytes = sums[kind as usize];
            if bytes > 0 {
                let stream = stream.name().to_string();
                largest.push(StreamMemory { stream, kind, bytes });
            }
        }
    }
    largest
}

/// Counts and logs the seconds in which work is refused or delayed for want of memory. Never completes.
pub(crate) async fn watch(streams: &LiveStreams, metrics: &Metrics) {
    let mut silent_until = [Instant::now(); MemoryKind::ALL.len()];
    loop {
        time::sleep(CHECK_INTERVAL).await;
        for kind in short_kinds(streams.memory()) {
            metrics.memory_short[kind as usize].inc();
            if Instant::now() >= silent_until[kind as usize] {
                silent_until[kind as usize] = Instant::now() + LOG_INTERVAL;
                let holder = largest(streams).into_iter().find(|holder| holder.kind == kind);
                tracing::warn!(
                    kind = kind.name(),
                    stream = holder.as_ref().map(|holder| holder.stream.as_str()),
                    bytes = holder.as_ref().map(|holder| holder.bytes),
                    "memory is short: {}, or raise memory_budget",
                    advice(kind)
                );
            }
        }
    }
}

/// The kinds that are short now. Records also count if they were at any time since the last call.
fn short_kinds(memory: &MemoryAccount) -> Vec<MemoryKind> {
    let limits = memory.state_limits();
    let mut kinds = Vec::new();
    if memory.take_has_kept_out() || memory.keeps_publishers_out() {
        kinds.push(MemoryKind::Records);
    }
    if limits.is_short_for_groups() {
        kinds.push(MemoryKind::Groups);
    }
    if limits.is_short_for_postponing() {
        kinds.push(MemoryKind::Postponed);
    }
    if !limits.has_room_for_ids() {
        kinds.push(MemoryKind::Ids);
    }
    kinds
}

/// What is refused or delayed, and what can be done about the stream that holds the most.
const fn advice(kind: MemoryKind) -> &'static str {
    match kind {
        MemoryKind::Records => "publishers wait or are refused; look for slow subscribers of this stream",
        MemoryKind::Groups => {
            "groups get few records at a time, and new groups, members and names may be refused; delete groups and names of this stream"
        }
        MemoryKind::Postponed => {
            "groups can postpone no further jobs; let those of this stream finish theirs"
        }
        MemoryKind::Ids => "records with new ids are refused; lower the deduplicationWindow of this stream",
    }
}

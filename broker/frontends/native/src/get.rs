//! Serves one get: checks the right, has the shard searched, and writes the response.
//!
//! A get usually ends within microseconds. So its session does not list it, and it changes no window unless its response has to wait.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::BytesMut;
use felix_broker_service::{
    BrokerContext, LocalShard, Phase, RequestError,
    access::{Action, find_stream},
    close_code,
    read::KeyLookup,
    sockets::{BATCH_CHECK, BATCH_GRACE, BATCH_TIMEOUT, MIN_BATCH_THROUGHPUT, StallTimeout},
};
use felix_quic::{FrameClass, SendStream};
use felix_wire::{Deliver, ErrorCode, Frame, Get, Selection};
use tokio::time::{self, Instant};

use crate::{
    connections::Role, frames::ClientStream, open::Caller, refusal::refuse, subscribe::COPIED_BELOW,
};

/// Serves the QUIC stream of a get until it ends.
pub(crate) async fn serve(
    context: &BrokerContext,
    caller: &Caller,
    request: &Get,
    stream: &mut ClientStream,
) {
    let ClientStream { send, reader } = stream;
    let lookup = tokio::select! {
        biased;
        lookup = look_up(context, caller, request) => lookup,
        () = send.stopped() => return,
        () = context.stopping().reached(Phase::Draining) => Err(RequestError::stopping()),
    };
    match lookup {
        Ok(lookup) => respond(caller, &lookup, send).await,
        Err(refused) => refuse(context, send, reader.stream(), refused).await,
    }
}

async fn look_up<'a>(
    context: &'a BrokerContext,
    caller: &Caller,
    request: &Get,
) -> Result<KeyLookup<'a>, RequestError> {
    if context.stopping().has_reached(Phase::Draining) {
        return Err(RequestError::stopping());
    }
    let name = &request.stream;
    let stream = find_stream(context, &caller.session, name, Action::Read)?;
    let shard = LocalShard::find(&stream, request.shard)?;
    shard.recovered().await.map_err(|reason| {
        let message = format!("the broker cannot open a log of stream {name}: {reason}");
        RequestError::new(ErrorCode::LogFailed, message)
    })?;
    KeyLookup::run(context, &stream, &shard, request).await
}

async fn respond(caller: &Caller, lookup: &KeyLookup<'_>, send: &mut SendStream) {
    let mut head = BytesMut::with_capacity(512);
    Frame::GetResponse(lookup.response.clone()).encode(&mut head);
    let mut large = None;
    if let Some(record) = &lookup.record {
        let batch = record.batch.bytes();
        Deliver::encode_head(
            record.offset,
            record.offset.plus(1),
            &Selection::All,
            batch.len(),
            &mut head,
        );
        if batch.len() < COPIED_BELOW {
            head.extend_from_slice(batch);
        } else {
            large = Some(batch.clone());
        }
    }
    let class = if large.is_some() {
        FrameClass::Interleaved
    } else {
        FrameClass::Urgent
    };
    let mut chunks = Vec::from_iter([head.freeze()].into_iter().chain(large));
    let taken = AtomicU64::new(0);
    let count = |bytes| {
        taken.fetch_add(bytes as u64, Relaxed);
    };
    tokio::select! {
        biased;
        // A write fails only if the client has left.
        _ = caller.connection.write(send, &mut chunks, class, count) => send.finish(),
        () = until_stalled(caller, lookup, &taken) => send.reset(close_code(ErrorCode::Overloaded)),
    }
}

/// Gives the connection the send window of a subscriber. Completes when the client takes nothing, or too little while others need the
/// memory.
async fn until_stalled(caller: &Caller, lookup: &KeyLookup<'_>, taken: &AtomicU64) {
    let _role_guard = caller.connection.begin(Role::Subscribe);
    let mut stopped = StallTimeout::new(BATCH_TIMEOUT, 1);
    let mut blocking = StallTimeout::new(BATCH_GRACE, MIN_BATCH_THROUGHPUT);
    loop {
        time::sleep(BATCH_CHECK).await;
        let now = Instant::now();
        let taken = taken.load(Relaxed);
        if stopped.record(now, true, taken) || blocking.record(now, lookup.is_needed(), taken) {
            return;
        }
    }
}

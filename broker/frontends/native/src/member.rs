//! Serves one member of a consumer group on one shard. Its task has two halves that do not wait for each other: one reads the
//! member's frames, so that heartbeats count while a write is blocked, and one writes what the group has for it.

mod poll_frames;
mod reading;
mod writing;

use std::{sync::Arc, time::Duration};

use felix_broker_service::{
    BrokerContext, RequestError,
    access::{Action, Consumer, Detail, authorize_consumer},
    groups::GroupMember,
};
use felix_wire::{ErrorCode, FEATURE_GROUP_SETTINGS, Frame, GroupJoined, GroupKind, JoinGroup, Reply};
use futures::future::OptionFuture;

use crate::{
    connections::Role,
    frames::ClientStream,
    open::{Caller, Opened, open_shard},
    subscribe::{Ending, end, no_permit},
};
use reading::Reading;
use writing::MemberWriter;

/// While the broker stops, members and requesters check at this interval whether their jobs and requests are done.
pub(crate) const DRAIN_INTERVAL: Duration = Duration::from_millis(20);

/// Serves a member until its QUIC stream ends.
pub(crate) async fn serve(
    context: Arc<BrokerContext>,
    caller: Caller,
    request: JoinGroup,
    mut quic_stream: ClientStream,
) {
    let Some(_permit) = context.try_admit_subscription() else {
        return end(&context, &mut quic_stream, Err(no_permit())).await;
    };
    let ending = join_and_serve(&context, caller, &request, &mut quic_stream).await;
    end(&context, &mut quic_stream, ending).await;
}

/// Refuses a client that would ignore the attempts which its group declares, and so retry jobs for ever or write other dead letters.
fn check_client(context: &BrokerContext, caller: &Caller, request: &JoinGroup) -> Result<(), RequestError> {
    let catalogue = context.catalogue().current();
    let settings = catalogue.group_settings(request.subscribe.stream.as_str(), request.group.as_str());
    if caller.features & FEATURE_GROUP_SETTINGS != 0
        || !settings.is_declared
        || settings.max_attempts.is_none()
    {
        return Ok(());
    }
    let message = format!(
        "the group {} declares maxAttempts, which this client does not obey; upgrade the client to 0.8.0 or later",
        request.group
    );
    Err(RequestError::new(ErrorCode::UnsupportedVersion, message))
}

/// Joins the group and serves the member until it ends. Fails if it cannot join.
async fn join_and_serve(
    context: &BrokerContext,
    caller: Caller,
    request: &JoinGroup,
    ClientStream { send, reader }: &mut ClientStream,
) -> Result<Ending, RequestError> {
    let Opened {
        stream,
        shard,
        role_guard,
        mut grant,
    } = open_shard(
        context,
        &caller,
        &request.subscribe.stream,
        request.subscribe.shard,
        request.subscribe.shards,
        Action::Subscribe,
    )
    .await?;
    let consumer = Consumer {
        name: &request.group,
        resumes: request.resumes,
    };
    Box::pin(authorize_consumer(context, &grant, &stream, &shard, consumer)).await?;
    check_client(context, &caller, request)?;
    grant.show(Detail::Member(request.group.clone(), request.member));
    let lane = caller.connection.lane.index;
    let member = tokio::select! {
        biased;
        refused = grant.revoked() => return Err(refused),
        // An abandoned join must not take the member's place away from its newer QUIC stream.
        () = send.stopped() => return Err(RequestError::stopping()),
        // Boxed, so that its state is freed once the member has joined.
        joined = Box::pin(GroupMember::join(context, &caller.session, &stream, &shard, request, lane)) => joined?,
    };
    let ancestor_wait = member.wait_for_ancestors(&stream)?;
    // A member keeps only its own shard in memory, not all shards of a deleted stream.
    drop(stream);
    // Replies need a receive window, as batches do.
    let _publishes = (request.kind == GroupKind::Responders).then(|| caller.connection.begin(Role::Publish));
    let in_budget = usize::try_from(context.budget().max_batch_bytes()).unwrap_or(usize::MAX);
    let max_reply_bytes = context
        .max_record_bytes()
        .min(in_budget.saturating_sub(Reply::FIXED_LEN));
    let response = Frame::GroupJoined(GroupJoined {
        generation: member.generation(),
        incarnation: shard.incarnation(),
        max_reply_bytes: u32::try_from(max_reply_bytes).unwrap_or(u32::MAX),
        owner: context.as_owner(),
    });
    let reading = Reading {
        connection: &caller.connection,
        member: &member,
        max_reply_bytes,
    };
    let mut writing = MemberWriter::new(context, &caller.connection, &member);
    let served = tokio::select! {
        refused = grant.revoked() => Err(refused),
        Some(Err(refused)) = OptionFuture::from(ancestor_wait) => Err(refused),
        served = reading.run(reader) => served,
        served = writing.run(&response, request.kind, send) => served,
    };
    let is_mid_frame = writing.is_mid_frame;
    drop(member);
    Ok(Ending {
        served: shard.confirm(served).await,
        is_mid_frame,
        _role_guard: role_guard,
    })
}

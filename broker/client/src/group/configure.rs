//! Tells the brokers what a program expects of its group, and gets the group's settings.

use std::sync::Arc;

use felix_wire::{
    ConfigureGroup, ErrorCode, FEATURE_GROUP_SETTINGS, Frame, GroupSettings, MAX_ANSWER_BYTES, ShardId,
};
use tokio::time::timeout;

use super::session::failure_of;
use crate::{
    backoff::Backoff,
    client::Client,
    error::{GroupError, PublishError, SubscribeError, is_missing},
    frames::FrameReader,
    link::Link,
    reopen::OpenFailure,
    route::Route,
};

/// Asks until shard 0 has answered, for the delivery timeout at most. `route` leads to that shard.
pub(super) async fn configure(
    client: &Client,
    route: &Route,
    request: &ConfigureGroup,
) -> Result<GroupSettings, SubscribeError> {
    let mut refused = None;
    let attempts = async {
        let mut failures = Backoff::default();
        loop {
            match configure_once(route, request).await {
                Ok(settings) => return Ok(settings),
                Err(OpenFailure::Transient) => {}
                Err(OpenFailure::Final(error)) => return Err(error),
                Err(OpenFailure::Broker { code, message }) => {
                    let error = SubscribeError::Refused { code, message };
                    if !is_about_leader(code) {
                        return Err(error);
                    }
                    refused = Some(error);
                }
            }
            route.pause(failures.next_pause()).await;
        }
    };
    let waited = client.delivery_timeout();
    let answered = timeout(waited, attempts).await;
    answered.unwrap_or_else(|_| Err(refused.unwrap_or_else(|| client.links().not_opened(waited).into())))
}

/// Whether the shard will soon have a leader that takes the request.
pub(super) fn is_about_leader(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeader | ErrorCode::ShuttingDown | ErrorCode::StreamEnded
    )
}

pub(super) async fn configure_once(
    route: &Route,
    request: &ConfigureGroup,
) -> Result<GroupSettings, OpenFailure> {
    let attempt = |link| async move { Ok((ask(link, request).await?, route.leader())) };
    let (settings, _) = route.open::<_, OpenFailure, _>(attempt).await?;
    Ok(settings)
}

async fn ask(link: Arc<Link>, request: &ConfigureGroup) -> Result<GroupSettings, OpenFailure> {
    if link.welcome.features & FEATURE_GROUP_SETTINGS == 0 {
        // Such a broker has no settings for groups.
        return match request.dead_letters {
            None => Ok(GroupSettings::DEFAULT),
            Some(_) => Err(OpenFailure::Final(GroupError::Unsupported.into())),
        };
    }
    let (_send, recv) = link.open(&Frame::ConfigureGroup(request.clone())).await?;
    let mut reader = FrameReader::new(recv, MAX_ANSWER_BYTES);
    let unanswered = |end| OpenFailure::unanswered(end, &request.stream, ShardId(0));
    let frame = reader.next().await.map_err(unanswered)?;
    if let (Frame::Error(error), Some((stream, _))) = (&frame, &request.dead_letters)
        && error.detail == ConfigureGroup::ABOUT_DEAD_LETTERS
        && is_missing(error.code)
    {
        let refused = PublishError::Refused {
            code: error.code,
            detail: 0,
        };
        let error = GroupError::DeadLetterStream {
            stream: stream.to_string(),
            error: Box::new(refused),
        };
        return Err(OpenFailure::Final(error.into()));
    }
    let Frame::GroupSettings(settings) = frame else {
        return Err(failure_of(frame));
    };
    Ok(settings)
}

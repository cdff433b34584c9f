//! Serves one `configure group`: checks the program's rights, has its settings admitted, and responds with those of the group.

use felix_broker_service::{
    BrokerContext, RequestError,
    access::{Action, Consumer, authorize_consumer, find_stream},
    groups::{MemberSettings, admit_member_settings, settings_for_members},
};
use felix_wire::{ConfigureGroup, ErrorCode, Frame, GroupSettings, ShardId};

use crate::{
    frames::ClientStream,
    open::{Caller, open_shard},
    refusal::{encode, refuse},
};

/// Serves the QUIC stream until it ends.
pub(crate) async fn serve(
    context: &BrokerContext,
    caller: &Caller,
    request: &ConfigureGroup,
    ClientStream { send, reader }: &mut ClientStream,
) {
    let configured = tokio::select! {
        biased;
        () = send.stopped() => return,
        configured = configure(context, caller, request) => configured,
    };
    match configured {
        Ok(settings) => {
            // A write fails only if the client has left.
            send.write_chunk(encode(&Frame::GroupSettings(settings)))
                .await
                .ok();
            send.finish();
        }
        Err(refused) => refuse(context, send, reader.stream(), refused).await,
    }
}

async fn configure(
    context: &BrokerContext,
    caller: &Caller,
    request: &ConfigureGroup,
) -> Result<GroupSettings, RequestError> {
    if !context.catalogue().current().is_finalized() {
        // The request was not forwarded, because shard 0 may have a leader that does not know it. No group is declared yet.
        let message = "the brokers store dead_letters only once their upgrade is finalized; finish it, and remove hold_formats_at (spec.holdFormatsAt in Kubernetes)";
        return match request.dead_letters {
            None => Ok(GroupSettings::DEFAULT),
            Some(_) => Err(RequestError::new(ErrorCode::UpgradeInProgress, message)),
        };
    }
    let opened = open_shard(context, caller, &request.stream, ShardId(0), 0, Action::Subscribe).await?;
    let consumer = Consumer {
        name: &request.group,
        resumes: request.resumes,
    };
    authorize_consumer(context, &opened.grant, &opened.stream, &opened.shard, consumer).await?;
    if let Some((letters, _)) = &request.dead_letters {
        // Another broker may just have created it. If the catalogue cannot be reached, this broker's copy decides.
        if context.catalogue().streams().get(letters.as_str()).is_none() {
            context.catalogue().catch_up().await.ok();
        }
        find_stream(context, &caller.session, letters, Action::Publish).map_err(|mut refused| {
            refused.refusal.detail = ConfigureGroup::ABOUT_DEAD_LETTERS;
            refused
        })?;
    }
    let given = MemberSettings {
        is_ordered: request.is_ordered,
        dead_letters: request.dead_letters.clone(),
    };
    admit_member_settings(context, &opened.stream, &request.group, &given).await?;
    Ok(settings_for_members(
        context,
        &caller.session,
        &request.stream,
        &request.group,
    ))
}

//! The requests of a group's members: FindCoordinator, JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

pub(super) mod admin;
pub(super) mod consumer;
pub(super) mod former_member;
pub(super) mod offsets;
pub(super) mod rights;
pub(super) mod teams;

use std::sync::Arc;

use felix_broker_service::RequestError;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal, groups,
    groups::Answer,
    messages::{
        find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse},
        heartbeat::{HeartbeatRequest, HeartbeatResponse},
        join_group::{JoinGroupRequest, JoinGroupResponse},
        leave_group::{LeaveGroupRequest, LeaveGroupResponse},
        metadata::Broker,
        sync_group::{SyncGroupRequest, SyncGroupResponse},
    },
};

use super::{brokers, client::Client, external::wrong_broker, transactions};
use crate::coordinator::{CoordinatorState, home};
use teams::Use;

/// The groups, if this broker coordinates them and the id is valid.
pub(super) fn loaded_for(client: &Client, group_id: &str) -> Result<Arc<CoordinatorState>, ErrorCode> {
    loaded_for_member(client, group_id, "")
}

/// The same for a client that may be a member already. A member stays when its namespace becomes a team.
fn loaded_for_member(
    client: &Client,
    group_id: &str,
    member_id: &str,
) -> Result<Arc<CoordinatorState>, ErrorCode> {
    groups::check_group_id(group_id)?;
    teams::check_name(client, group_id)?;
    let loaded = client.context.coordinator.loaded().inspect_err(|error| {
        if *error == ErrorCode::NotCoordinator {
            wrong_broker::note(client);
        }
    })?;
    teams::check_namespace(client, &loaded, group_id, member_id)?;
    Ok(loaded)
}

/// Counts the error of an outcome.
pub(super) fn counted<T>(
    client: &Client,
    api: ApiKey,
    outcome: Result<T, ErrorCode>,
) -> Result<T, ErrorCode> {
    outcome.inspect_err(|error| client.context.count_error(api, *error))
}

fn sender(client: &Client) -> groups::Client {
    groups::Client {
        id: client.id.clone(),
        host: format!("/{}", client.peer.socket.address.ip().to_canonical()),
        random: rand::random(),
    }
}

/// Takes the error with which a loaded group has refused a member. Clients retry this one in silence.
fn warn_of_other_protocol(client: &Client, group_id: &str, error: ErrorCode) {
    if error == ErrorCode::CoordinatorLoadInProgress {
        let message = format!(
            "the client {} waits to join the group {group_id} until all members with the other group.protocol have left",
            client.id
        );
        client.context.warn("group protocol", message);
    }
}

pub(super) async fn find_coordinator(
    client: &Client,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let coordinator = coordinator(client, &request).await;
    if let Err(refusal) = &coordinator {
        client.context.count_error(ApiKey::FindCoordinator, refusal.code);
    }
    FindCoordinatorResponse {
        keys: request.keys,
        coordinator,
    }
}

async fn coordinator(client: &Client, request: &FindCoordinatorRequest) -> Result<Broker, Refusal> {
    if !request.is_group {
        transactions::check_any_right(client)?;
    }
    let context = &client.broker;
    let unavailable = |error: RequestError| Refusal::new(ErrorCode::CoordinatorNotAvailable, error.message);
    if !home::exists(context) {
        if request.is_group {
            let message = "a group needs the right to subscribe to a stream; add a rule to its spec.access";
            rights::check_any_read(client).map_err(|error| Refusal::new(error, message))?;
        }
        let created = home::create(context).await.map_err(unavailable);
        created.inspect_err(|refusal| client.context.warn("groups", &refusal.message))?;
    }
    let leader = home::leader(context).await.map_err(unavailable)?;
    brokers::find(client, leader).ok_or_else(|| {
        let message = "the coordinator is down, or lacks the setting kafka_bind";
        Refusal::new(ErrorCode::CoordinatorNotAvailable, message)
    })
}

pub(super) async fn join_group(client: &Client, request: JoinGroupRequest) -> JoinGroupResponse {
    let member_id = request.member.member_id.clone();
    let joined = async {
        let loaded = loaded_for_member(client, &request.group_id, &member_id)?;
        rights::check_join(client, &loaded, &request)?;
        let group_id = request.group_id.clone();
        let team = client.session.team();
        let join = loaded.wait(&group_id, team.as_deref(), |groups, waiter, now, room| {
            groups.join(request, sender(client), waiter, now, room);
        });
        match join.await? {
            Answer::Joined(response) => {
                teams::report_sharing(client, &loaded, &group_id, Use::Membership).await;
                rights::note_user(client, &loaded, &group_id, true);
                Ok(response)
            }
            Answer::Refused(error) => {
                warn_of_other_protocol(client, &group_id, error);
                Err(error)
            }
            Answer::Assigned(_) => Err(ErrorCode::UnknownServerError),
        }
    };
    counted(client, ApiKey::JoinGroup, joined.await)
        .unwrap_or_else(|error| JoinGroupResponse::refused(error, member_id))
}

pub(super) async fn sync_group(client: &Client, request: SyncGroupRequest) -> SyncGroupResponse {
    let assigned = async {
        let membership = &request.membership;
        let loaded = loaded_for_member(client, &membership.group_id, &membership.member.member_id)?;
        rights::check_member(client, &loaded, membership)?;
        let protocol = request.protocol.clone();
        let group_id = request.membership.group_id.clone();
        let sync = loaded.wait(&group_id, None, |groups, waiter, now, room| {
            groups.sync(request, waiter, now, room);
        });
        match sync.await? {
            Answer::Assigned(assignment) => Ok((protocol, assignment)),
            Answer::Refused(error) => Err(error),
            Answer::Joined(_) => Err(ErrorCode::UnknownServerError),
        }
    };
    let assigned = match assigned.await {
        // Clients do not expect this error here.
        Err(ErrorCode::CoordinatorLoadInProgress) => Err(ErrorCode::RebalanceInProgress),
        other => other,
    };
    SyncGroupResponse(counted(client, ApiKey::SyncGroup, assigned))
}

pub(super) async fn heartbeat(
    client: &Client,
    HeartbeatRequest(membership): HeartbeatRequest,
) -> HeartbeatResponse {
    let taken = async {
        let loaded = loaded_for_member(client, &membership.group_id, &membership.member.member_id)?;
        // A member that has lost its right cannot fetch, so it must not keep its partitions.
        rights::check_member(client, &loaded, &membership)?;
        loaded.with_groups(|groups, now| groups.heartbeat(&membership, now))??;
        teams::report_sharing(client, &loaded, &membership.group_id, Use::Membership).await;
        Ok(())
    };
    let outcome = match taken.await {
        // aiokafka's consumer ends at this error. The member's session begins again once its group is loaded.
        Err(ErrorCode::CoordinatorLoadInProgress) => Ok(()),
        other => other,
    };
    client.former_member.note(&membership, outcome);
    HeartbeatResponse(counted(client, ApiKey::Heartbeat, outcome))
}

pub(super) async fn leave_group(client: &Client, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let LeaveGroupRequest { group_id, members } = request;
    let left = async {
        let loaded = loaded_for(client, &group_id)?;
        rights::check_leave(client, &loaded, &group_id)?;
        let mut left = Vec::new();
        for member in members {
            let outcome = loaded.with_groups(|groups, now| groups.leave(&group_id, &member, now))?;
            left.push((member, outcome));
            tokio::task::consume_budget().await;
        }
        // The change is synced, or the next coordinator might wait for the last member's session to end.
        loaded.sync().await.map(|()| left)
    };
    LeaveGroupResponse(counted(client, ApiKey::LeaveGroup, left.await))
}

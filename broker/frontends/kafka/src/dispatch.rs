//! Gives each request to the handler of its API.

use felix_kafka_protocol::{ApiKey, ErrorCode, messages::api_versions::ApiVersionsResponse};

use super::{
    closed::Closed, delete_records, describe, fetch, groups, list_offsets, metadata, other_machine,
    output::Response, produce, request::Request, sasl::Login, share, topics, transactions,
};

/// Handles a request. The future is dropped if the connection ends meanwhile.
pub(super) async fn dispatch(
    login: &mut Login,
    api: ApiKey,
    mut request: Request,
) -> Result<Response, Closed> {
    // The body is decoded only for a client that is let in.
    macro_rules! handle {
        ($handler:expr) => {{
            let client = login.client(&request.header)?;
            let response = $handler(client, request.decode().await?).await;
            Ok(request.respond(&response))
        }};
    }
    // The same for a large handler that few connections need, so that the tasks of the others stay small.
    macro_rules! handle_boxed {
        ($handler:expr) => {{
            let client = login.client(&request.header)?;
            let response = Box::pin($handler(client, request.decode().await?)).await;
            Ok(request.respond(&response))
        }};
    }
    // The same for a handler that may close the connection instead of responding.
    macro_rules! try_handle {
        ($handler:expr) => {{
            let client = login.client(&request.header)?;
            let response = $handler(client, request.decode().await?).await?;
            Ok(request.respond(&response))
        }};
    }
    if matches!(api, ApiKey::Metadata | ApiKey::FindCoordinator) {
        match login.client(&request.header) {
            Ok(_) => {}
            Err(Closed::OtherMachine(reason)) => {
                return Box::pin(other_machine::refuse(login, api, request, reason)).await;
            }
            Err(closed) => return Err(closed),
        }
    }
    match api {
        ApiKey::ApiVersions => {
            login.note_software(&request.decode().await?);
            Ok(request.respond(&ApiVersionsResponse {
                error: ErrorCode::None,
            }))
        }
        ApiKey::SaslHandshake => login.handshake(request).await,
        ApiKey::SaslAuthenticate => login.authenticate(request).await,
        ApiKey::Produce => produce::produce(login.client(&request.header)?, request).await,
        ApiKey::Fetch => handle!(fetch::fetch),
        ApiKey::ListOffsets => handle!(list_offsets::list_offsets),
        ApiKey::Metadata => handle!(metadata::metadata),
        ApiKey::InitProducerId => try_handle!(transactions::init_producer_id),
        ApiKey::AddPartitionsToTxn => try_handle!(transactions::add_partitions),
        ApiKey::AddOffsetsToTxn => try_handle!(transactions::add_offsets),
        ApiKey::TxnOffsetCommit => try_handle!(transactions::commit_offsets),
        ApiKey::EndTxn => try_handle!(transactions::end_transaction),
        ApiKey::ListTransactions => handle!(transactions::admin::list_transactions),
        ApiKey::DescribeTransactions => handle!(transactions::admin::describe_transactions),
        ApiKey::DescribeProducers => handle!(transactions::admin::describe_producers),
        ApiKey::FindCoordinator => handle!(groups::find_coordinator),
        ApiKey::JoinGroup => handle!(groups::join_group),
        ApiKey::SyncGroup => handle!(groups::sync_group),
        ApiKey::Heartbeat => handle!(groups::heartbeat),
        ApiKey::LeaveGroup => handle!(groups::leave_group),
        ApiKey::ConsumerGroupHeartbeat => handle!(groups::consumer::heartbeat),
        ApiKey::ConsumerGroupDescribe => handle!(groups::consumer::describe_groups),
        ApiKey::ShareGroupHeartbeat => handle_boxed!(share::heartbeat),
        ApiKey::ShareFetch => handle_boxed!(share::fetch),
        ApiKey::ShareAcknowledge => handle_boxed!(share::acknowledge),
        ApiKey::ShareGroupDescribe => handle_boxed!(share::describe_groups),
        ApiKey::DescribeShareGroupOffsets => handle_boxed!(share::describe_offsets),
        ApiKey::AlterShareGroupOffsets => handle_boxed!(share::alter_offsets),
        ApiKey::OffsetCommit => handle!(groups::offsets::offset_commit),
        ApiKey::OffsetFetch => handle!(groups::offsets::offset_fetch),
        ApiKey::OffsetDelete => handle!(groups::offsets::offset_delete),
        ApiKey::ListGroups => handle!(groups::admin::list_groups),
        ApiKey::DescribeGroups => handle!(groups::admin::describe_groups),
        ApiKey::DeleteGroups => handle!(groups::admin::delete_groups),
        ApiKey::CreateTopics => handle!(topics::create::create_topics),
        ApiKey::DeleteTopics => handle!(topics::delete::delete_topics),
        ApiKey::DeleteRecords => handle!(delete_records::delete_records),
        ApiKey::CreatePartitions => handle!(topics::partitions::create_partitions),
        ApiKey::AlterConfigs => handle!(topics::alter::alter_configs),
        ApiKey::IncrementalAlterConfigs => handle!(topics::alter::incremental_alter_configs),
        ApiKey::AlterPartitionReassignments => handle!(topics::reassignments::alter_reassignments),
        ApiKey::ListPartitionReassignments => handle!(topics::reassignments::list_reassignments),
        ApiKey::DescribeConfigs => handle!(topics::describe::describe_configs),
        ApiKey::DescribeLogDirs => handle!(describe::describe_log_dirs),
        ApiKey::DescribeAcls => handle!(describe::describe_acls),
        ApiKey::CreateAcls => handle!(describe::create_acls),
        ApiKey::DeleteAcls => handle!(describe::delete_acls),
    }
}

//! The requests of admin consoles: DescribeLogDirs, and the refusal of ACLs.

use felix_broker_service::access::Action;
use felix_kafka_protocol::messages::{
    acls::{AclsResponse, ChangeAclsRequest, DescribeAclsRequest},
    by_topic,
    describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse},
};

use super::client::Client;

/// The shards that this broker stores, of the streams that the client may use. A memory shard has the size of its ring.
pub(super) async fn describe_log_dirs(
    client: &Client,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let broker = &client.broker;
    broker.disk_reads().wait_for_capacity().await;
    let asked = request.0.as_ref().map(|topics| {
        let partitions = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|(index, ())| (&*topic.name, *index)));
        std::collections::BTreeSet::from_iter(partitions)
    });
    let mut streams = broker.catalogue().streams().all();
    streams
        .retain(|stream| !stream.name().is_internal() && client.session.may(stream.name(), Action::Metadata));
    streams.sort_by(|one, other| one.name().cmp(other.name()));
    let sizes = streams.iter().flat_map(|stream| {
        let shards = stream.stored().into_iter();
        shards.map(|(shard, status)| {
            (
                stream.name().to_string(),
                shard as i32,
                status.bytes.cast_signed(),
            )
        })
    });
    let is_asked = |(topic, index, _): &(String, i32, i64)| {
        asked
            .as_ref()
            .is_none_or(|asked| asked.contains(&(&**topic, *index)))
    };
    DescribeLogDirsResponse {
        directory: "/logs",
        topics: by_topic::collect(sizes.filter(is_asked)),
    }
}

pub(super) async fn describe_acls(_: &Client, _: DescribeAclsRequest) -> AclsResponse {
    AclsResponse::Describe
}

pub(super) async fn create_acls(_: &Client, request: ChangeAclsRequest) -> AclsResponse {
    AclsResponse::Create(request)
}

pub(super) async fn delete_acls(_: &Client, request: ChangeAclsRequest) -> AclsResponse {
    AclsResponse::Delete(request)
}

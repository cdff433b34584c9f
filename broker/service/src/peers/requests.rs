//! The requests that brokers send each other on a link. Each is a type that names its response, so sender and receiver cannot disagree.
//!
//! The names of variants and fields are part of the format: released brokers read them. The names of the types are not.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::{
    ClientList, FirstOffset, Group, GroupUsers, JobList, JobQuery, RedriveGroup, Redriven, RepairJob, Room,
    ShardList, Storage, Subscription, UnfinishedJobs,
};
use felix_catalogue::{BrokerStatus, PlannedGrowth, ReaderLoad};
use felix_wire::{Nanos, Start};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{group_response::GroupResponse, replication::Kind};

/// A request that one broker sends to another.
pub trait PeerRequest {
    /// What the receiver sends back.
    type Response: Serialize + DeserializeOwned;

    /// The request as it is sent.
    fn message(&self) -> Message;

    /// The response as it is sent.
    fn encode(&self, response: Self::Response) -> Value {
        json!(response)
    }
}

/// Any request, as it is sent.
#[derive(Serialize)]
#[serde(transparent)]
pub struct Message(pub(crate) Request);

impl Message {
    /// A request that the receiver passes on to Kafka's front end.
    pub fn for_kafka(request: &impl Serialize) -> Self {
        Self(Request::Kafka(json!(request)))
    }
}

/// Declares the type of a request, with its response and the variant that carries it.
macro_rules! request {
    ($vis:vis $name:ident { $($field:ident: $type:ty),* } -> $response:ty, $variant:path) => {
        #[derive(Clone, Serialize, Deserialize)]
        #[doc = concat!("The content of `", stringify!($variant), "`.")]
        #[allow(missing_docs, reason = "the variant describes the fields")]
        $vis struct $name { $($vis $field: $type),* }
        request!(impl $name, $response, |request: &Self| $variant(request.clone()));
    };
    ($vis:vis $name:ident($type:ty) -> $response:ty, $variant:path) => {
        #[derive(Clone, Serialize, Deserialize)]
        #[doc = concat!("The content of `", stringify!($variant), "`.")]
        $vis struct $name($vis $type);
        request!(impl $name, $response, |request: &Self| $variant(request.clone()));
    };
    ($vis:vis $name:ident -> $response:ty, $variant:path) => {
        #[doc = concat!("The content of `", stringify!($variant), "`.")]
        $vis struct $name;
        request!(impl $name, $response, |_| $variant);
    };
    (impl $name:ident, $response:ty, $message:expr) => {
        impl PeerRequest for $name {
            type Response = $response;

            fn message(&self) -> Message {
                Message($message(self).into())
            }
        }
    };
}

/// A request is sent as a pair: the sender's sync counter, and this.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Ping,
    /// The response is `null`, once the receiver serves. The QUIC stream then carries the frames of [`super::replication`].
    Replicate(Kind),
    /// The sender wants to be a member.
    Join,
    /// The response comes when the receiver has applied this version of the catalogue.
    Follow(Follow),
    /// Asks the leader of shard 0 which generation has created the named subscription that `generation` holds.
    Claim(ConfirmClaim),
    /// Asks what a broker's shards know of a named subscription that shard 0 may have lost.
    Traces(ListTraces),
    /// Asks the leader of a shard what it knows of a consumer group.
    Group(GroupQuery),
    /// Has the leader of shard 0 create a group for share consumers, unless it exists. The response is its generation, once that is
    /// stored.
    CreateShareGroup(CreateShareGroup),
    /// Asks the leader of a shard whether a consumer group has acknowledged all records below a cut.
    Cut(CutQuery),
    /// Asks the leader of an added shard's parent for a page of its ids, in Base64. The response is `null` until it has all of them.
    IdPage(IdPageQuery),
    Admin(AdminRequest),
    /// The same, but the receiver refuses it unless it leads these shards.
    AdminForShards(ExpectedShards, AdminRequest),
    /// What only Kafka's front end understands.
    Kafka(Value),
    /// Asks for the status of a broker's replicas. The response comes when it has applied this version of the catalogue.
    #[serde(rename = "Statement")]
    BrokerStatus(StatusQuery),
    /// Asks how many of the quorum shards that a broker leads have all their replicas.
    #[serde(rename = "WholeShards")]
    FullyReplicatedShards,
    /// Asks what a broker has free. One of 0.7.0 does not respond.
    Room,
}

request!(pub(crate) Ping -> (), Request::Ping);
request!(pub(crate) Join -> (), Request::Join);
request!(pub(crate) Follow { version: u64 } -> (), Request::Follow);
request!(pub(crate) ConfirmClaim { stream: String, incarnation: String, name: String, generation: u64 } -> u64, Request::Claim);
request!(pub(crate) ListTraces { stream: String, incarnation: String, name: String } -> BTreeMap<usize, Trace>, Request::Traces);
request!(pub(crate) GroupQuery { stream: String, incarnation: String, shard: u32, name: String } -> GroupResponse, Request::Group);
request!(pub(crate) CreateShareGroup { stream: String, incarnation: String, name: String, start: ResetTo } -> u64, Request::CreateShareGroup);
request!(pub(crate) CutQuery { stream: String, incarnation: String, shard: u32, name: String, generation: u64, cut: u64 } -> bool, Request::Cut);
request!(pub(crate) IdPageQuery { stream: String, incarnation: String, child: u32, from: (u32, u64) } -> Option<String>, Request::IdPage);
request!(pub(crate) StatusQuery { version: u64 } -> BrokerStatus, Request::BrokerStatus);
request!(pub(crate) CountFullyReplicated -> usize, Request::FullyReplicatedShards);
request!(pub(crate) RoomQuery -> Room, Request::Room);

/// Publishes a batch of dead letters, in Base64, in a shard that the receiver leads. The response comes with the ack.
///
/// It travels in [`Request::Kafka`], where a broker of 0.7.0 sends and expects it for its share groups.
#[derive(Serialize, Deserialize)]
pub(crate) struct PublishDeadLetters {
    pub(crate) stream: String,
    pub(crate) incarnation: String,
    pub(crate) shard: u32,
    pub(crate) producer: String,
    pub(crate) batch: String,
    /// Without it, the batch gets the producer's next sequence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sequence: Option<u64>,
}

impl PublishDeadLetters {
    const VARIANT: &str = "DeadLetters";

    /// `None` if the request is really one for Kafka's front end.
    pub(crate) fn within(request: &Value) -> Option<Self> {
        Self::deserialize(request.get(Self::VARIANT)?).ok()
    }
}

impl PeerRequest for PublishDeadLetters {
    type Response = ();

    fn message(&self) -> Message {
        Message(Request::Kafka(json!({ Self::VARIANT: self })))
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ExpectedShards {
    pub(crate) stream: String,
    pub(crate) shards: Vec<u32>,
}

/// What the admin API asks of another broker. A request with one value has the name of a stream.
#[derive(Serialize, Deserialize)]
pub(crate) enum AdminRequest {
    Clients,
    /// What is wrong with the logs of one stream, or of all.
    Troubles(CheckLogs),
    Shards(ListShards),
    Names(ListNames),
    /// Deletes a named subscription whose generation is at most `up_to`. The response says whether a shard had it, and has the bound
    /// for the other brokers.
    DeleteName(DeleteName),
    Groups(ListGroups),
    /// The response is the number of shards that the receiver leads.
    ResetGroup(ResetGroup),
    RedriveGroup(Redrive),
    /// Changes one job. The response may say why it has not.
    RepairJob(RepairInShard),
    /// Like `DeleteName`, for a group. The response ends with the number of shards that the receiver leads.
    DeleteGroup(DeleteGroup),
    /// Deletes the first records of one shard.
    DeleteRecords(DeleteRecords),
    /// One page of the unfinished jobs of a group in one shard.
    UnfinishedJobs(ListJobs),
    /// The unfinished jobs of a group in these shards, as people search them. The response is `null` if none has the group.
    SearchJobs(SearchJobs),
    /// Names some clients that use a stream, and could not follow its growth.
    OlderClients(ListOlderClients),
    /// Counts the readers of a stream that is to grow, at this version of the catalogue or later.
    Readers(CountReaders),
    /// The offset after the last batch of each shard. This and the next two are sent only once the upgrade is finalized.
    Tails(ListTails),
    /// Creates a group in the shards that lack it: at their `offsets`, or else at `start`.
    CreateGroupAt(CreateGroupAt),
    /// Moves a group without members in the shards that have `offsets`.
    ResetGroupAt(ResetGroupAt),
}

request!(pub(crate) ListClients -> ClientList, AdminRequest::Clients);
request!(pub(crate) ListOlderClients(String) -> BTreeSet<String>, AdminRequest::OlderClients);
request!(pub(crate) CountReaders { stream: String, growth: PlannedGrowth, version: u64 } -> ReaderLoad, AdminRequest::Readers);
request!(pub(crate) CheckLogs(Option<String>) -> UnhealthyLogs, AdminRequest::Troubles);
request!(pub(crate) ListShards(String) -> ShardList, AdminRequest::Shards);
request!(pub(crate) ListNames(String) -> Vec<Subscription>, AdminRequest::Names);
request!(pub(crate) DeleteName { stream: String, name: String, up_to: u64 } -> (bool, u64), AdminRequest::DeleteName);
request!(pub(crate) ListGroups(String) -> Vec<Group>, AdminRequest::Groups);
request!(pub(crate) ResetGroup { stream: String, name: String, to: ResetTo } -> usize, AdminRequest::ResetGroup);
request!(pub(crate) ListTails(String) -> Vec<(u32, u64)>, AdminRequest::Tails);
request!(
    pub(crate) CreateGroupAt { stream: String, incarnation: String, name: String, is_ordered: bool, users: GroupUsers, start: ResetTo, offsets: BTreeMap<u32, u64> }
    -> (), AdminRequest::CreateGroupAt
);
request!(pub(crate) ResetGroupAt { stream: String, incarnation: String, name: String, offsets: BTreeMap<u32, u64> } -> (), AdminRequest::ResetGroupAt);
request!(pub(crate) Redrive { stream: String, name: String, request: RedriveGroup } -> Redriven, AdminRequest::RedriveGroup);
request!(pub(crate) RepairInShard { stream: String, name: String, shard: u32, request: RepairJob } -> Result<(), String>, AdminRequest::RepairJob);
request!(pub(crate) DeleteGroup { stream: String, name: String, up_to: u64 } -> (bool, u64, usize), AdminRequest::DeleteGroup);
request!(pub(crate) DeleteRecords { stream: String, shard: u32, before: DeleteBefore } -> FirstOffset, AdminRequest::DeleteRecords);
request!(pub(crate) ListJobs { stream: String, name: String, shard: u32, from: u64 } -> UnfinishedJobs, AdminRequest::UnfinishedJobs);
request!(pub(crate) SearchJobs { stream: String, name: String, shards: Vec<u32>, query: JobQuery } -> Option<JobList>, AdminRequest::SearchJobs);

impl From<AdminRequest> for Request {
    fn from(request: AdminRequest) -> Self {
        Self::Admin(request)
    }
}

/// The streams that have an unhealthy log, by name.
pub type UnhealthyLogs = BTreeMap<String, Storage<Vec<usize>>>;

/// Where a group resumes after a reset.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum ResetTo {
    /// At the first record that the shard keeps.
    Earliest,
    /// At the next record.
    Latest,
    /// In nanoseconds since 1970.
    Time(u64),
}

impl From<ResetTo> for Start {
    fn from(to: ResetTo) -> Self {
        match to {
            ResetTo::Earliest => Self::Earliest,
            ResetTo::Latest => Self::Latest,
            ResetTo::Time(time) => Self::Time(Nanos(time)),
        }
    }
}

/// Which records of a shard are deleted.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum DeleteBefore {
    /// Those below this offset.
    Offset(u64),
    /// Those that were appended before this time, in nanoseconds since 1970.
    Time(u64),
    /// All.
    End,
}

/// What one shard knows about a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Trace {
    Held {
        created: u64,
        generation: u64,
    },
    Absent,
    /// The shard does not have the name, but has lost data too.
    Unknown,
}

#[cfg(test)]
mod tests;

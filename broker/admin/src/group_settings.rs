//! The settings of consumer groups: the requests that declare and change them, and the responses that show them.

use std::collections::BTreeMap;

use hyper::Method;
use serde::{Deserialize, Serialize, de::IgnoredAny};

use crate::{Client, Error, PutStream, Restore, StreamResponse, paths, routes::restore_path};

/// What holds for a group, with the defaults filled in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupSettings {
    /// Whether a FelixStream or a command has declared the group.
    pub declared: bool,
    /// The FelixStream that declares it, if one does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// `earliest`, `latest`, or a time in RFC 3339. `None` unless the group is declared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// Whether each shard is assigned to one member at a time.
    pub ordered: bool,
    /// `None` stands for attempts without an end.
    pub max_attempts: Option<u32>,
    /// The delay after a job's first failure.
    pub backoff_first_ms: u32,
    /// The delay doubles up to this one.
    pub backoff_max_ms: u32,
    /// The stream for dead letters.
    pub dead_letters: Option<String>,
}

/// The settings of a group as they were given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupSpec {
    /// `latest`, or a time in RFC 3339. `None` stands for `earliest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// Whether each shard is assigned to one member at a time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ordered: bool,
    /// After this many attempts, a job becomes a dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u32>,
    /// The delay after a job's first failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff_first_ms: Option<u32>,
    /// The delay doubles up to this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff_max_ms: Option<u32>,
    /// The stream for dead letters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<String>,
}

/// The settings that a stream stores for one of its groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StoredGroup {
    /// Who has given them.
    pub source: GroupSource,
    /// When the group was declared, or a member first gave it settings: RFC 3339, UTC.
    pub since: String,
    /// The settings.
    pub spec: GroupSpec,
    /// Why its dead-letter stream cannot take letters. Its failed jobs then stay in the group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Who has given a group its settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum GroupSource {
    /// The latest member that gave any.
    Member,
    /// A command has declared the group.
    Command,
    /// The stream's owner has declared the group.
    Owner,
    /// A source of a newer broker.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The body of `PUT` and `PATCH /api/v1/streams/{name}/groups/{group}`. `None` leaves a setting as it is, and `Some(None)` restores its
/// default. See [`GroupSpec`] for the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupChanges {
    /// `earliest`, `latest`, or a time in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// Where a new group begins, by the number of the shard. It begins at `start` in the others. Only for `PUT`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub offsets: BTreeMap<u32, u64>,
    /// It has to match a group that exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordered: Option<bool>,
    /// It needs a dead-letter stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<Option<u32>>,
    /// The delay after a job's first failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff_first_ms: Option<Option<u32>>,
    /// The longest delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff_max_ms: Option<Option<u32>>,
    /// Removing it removes `max_attempts` too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<Option<String>>,
}

/// The response to a [`GroupChanges`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DeclaredGroup {
    /// Whether the request has created the group. One that existed has kept its position.
    pub created: bool,
    /// What holds now.
    pub settings: GroupSettings,
}

impl Client {
    /// Declares a group, and creates it in all shards. It may be repeated, but refuses a group that is declared with other values.
    pub async fn create_group(
        &self,
        stream: &str,
        name: &str,
        changes: &(impl Serialize + Sync),
    ) -> Result<DeclaredGroup, Error> {
        self.call_with(Method::PUT, &paths::group(stream, name), changes)
            .await
    }

    /// Changes settings of a group, which is declared from then on. The broker responds with 404 if there is no such group.
    pub async fn update_group(
        &self,
        stream: &str,
        name: &str,
        changes: &(impl Serialize + Sync),
    ) -> Result<DeclaredGroup, Error> {
        self.call_with(Method::PATCH, &paths::group(stream, name), changes)
            .await
    }

    /// Removes a group's declaration, or what its members have given it. The group and its jobs stay.
    pub async fn remove_group_settings(&self, stream: &str, name: &str) -> Result<(), Error> {
        let path = paths::group(stream, name) + "/settings";
        self.call(Method::DELETE, &path).await.map(|IgnoredAny| ())
    }

    /// Replaces the groups that the stream's owner declares.
    pub async fn put_groups_of_owner(
        &self,
        stream: &str,
        owner: &str,
        groups: &BTreeMap<String, GroupSpec>,
    ) -> Result<StreamResponse, Error> {
        let body = serde_json::json!({ "owner": owner, "groups": groups });
        self.call_with(Method::PUT, &paths::groups(stream), &body).await
    }

    /// Like [`Self::put_stream`]. If the stream is new, its owner declares these groups in the same change, before any member can join.
    pub async fn put_stream_with_groups(
        &self,
        name: &str,
        request: &PutStream<impl Serialize>,
        groups: &BTreeMap<String, GroupSpec>,
    ) -> Result<StreamResponse, Error> {
        let mut body = serde_json::json!(request);
        if !groups.is_empty() {
            body["groups"] = serde_json::json!(groups);
        }
        self.call_with(Method::PUT, &paths::stream(name), &body).await
    }

    /// Gives a stream that is being restored the settings of its groups.
    pub async fn restore_group_settings(
        &self,
        restore: &Restore,
        groups: &BTreeMap<String, StoredGroup>,
    ) -> Result<(), Error> {
        let path = restore_path(restore, "/group-settings");
        self.call_with(Method::PUT, &path, groups).await
    }
}

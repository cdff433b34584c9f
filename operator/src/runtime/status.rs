//! Writes the status of a resource by server-side apply, only if it has changed.

use std::fmt::Debug;

use felix_crds::{Condition, Finding, Reason};
use kube::{
    Api, Resource, ResourceExt,
    api::{ApiResource, DynamicObject, Patch, PatchParams},
    core::{DeserializeGuard, NamespaceResourceScope},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::runtime::{clock, context::Context, stalled::STALLED};

/// The field manager of the status. It is separate, so that applying the status does not touch the operator's other fields.
const STATUS_MANAGER: &str = "felix-operator-status";

/// The current time, for a condition.
pub(crate) fn now() -> String {
    time_stamp(clock::now())
}

/// Formats a time as conditions need it: RFC 3339 in whole seconds.
pub(crate) fn time_stamp(time: jiff::Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Parses what [`time_stamp`] returns.
pub(crate) fn parse_time(rfc_3339: &str) -> Option<time::OffsetDateTime> {
    time::OffsetDateTime::from_unix_timestamp(rfc_3339.parse::<jiff::Timestamp>().ok()?.as_second()).ok()
}

/// A time as messages show it, in whole seconds.
pub(crate) fn timestamp(time: time::OffsetDateTime) -> jiff::Timestamp {
    jiff::Timestamp::from_second(time.unix_timestamp()).unwrap_or(jiff::Timestamp::MAX)
}

/// Writes `status` to the object unless it equals `before`, the status that was read. Returns whether it wrote.
///
/// The request names the resource version that was read. A uid would not do: the API server ignores it when it writes the
/// status of a custom resource, so the status of a deleted object would end up on its successor of the same name.
///
/// # Errors
/// If the API server refuses, for example because the object has changed or was replaced since it was read.
pub(crate) async fn write<K, S>(
    api: &Api<K>,
    object: &K,
    before: Option<&S>,
    status: &S,
) -> Result<bool, kube::Error>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
    S: Serialize + PartialEq,
{
    if before == Some(status) {
        return Ok(false);
    }
    let body = json!({
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        "metadata": { "name": object.name_any(), "resourceVersion": object.resource_version() },
        "status": status,
    });
    api.patch_status(
        &object.name_any(),
        &PatchParams::apply(STATUS_MANAGER).force(),
        &Patch::Apply(&body),
    )
    .await?;
    Ok(true)
}

/// Reports in its status that an object cannot be deserialized. It skips an object that has changed or was replaced, because that
/// is reconciled again anyway.
///
/// # Errors
/// If the API server refuses.
pub(crate) async fn write_unreadable<K>(
    context: &Context,
    object: &DeserializeGuard<K>,
    error: &str,
) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let namespace = object.namespace().unwrap_or_default();
    let resource = ApiResource::erase::<K>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), &namespace, &resource);
    let live = api.get_opt(&object.name_any()).await?;
    let is_it = |live: &DynamicObject| {
        live.uid() == object.uid() && live.metadata.generation == object.meta().generation
    };
    let Some(live) = live.filter(is_it) else {
        return Ok(());
    };
    let before = live.data.get("status").cloned().unwrap_or_else(|| json!({}));
    let after = unreadable(&before, error, object.meta().generation.unwrap_or_default());
    if before == after {
        return Ok(());
    }
    let body = json!({
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        "metadata": { "name": object.name_any(), "resourceVersion": live.resource_version() },
        "status": after,
    });
    let params = PatchParams::apply(STATUS_MANAGER).force();
    api.patch_status(&object.name_any(), &params, &Patch::Apply(&body))
        .await
        .map(drop)
}

/// Keeps all other fields, because an apply without them would delete them: a cluster's image and ID, or a benchmark's Job.
fn unreadable(before: &Value, error: &str, generation: i64) -> Value {
    let message = format!("this operator cannot read the object: {error}");
    let mut conditions = before["conditions"].as_array().cloned().unwrap_or_default();
    for finding in [
        Finding::no("Ready", Reason::Unreadable, &message),
        Finding::yes(STALLED, Reason::Unreadable, &message),
    ] {
        let index = conditions.iter().position(|c| c["type"] == finding.kind);
        let old = index.and_then(|index| serde_json::from_value::<Condition>(conditions[index].clone()).ok());
        let new = felix_crds::merge(old.as_slice(), &[finding], generation, &now());
        let index = index.map_or(conditions.len()..conditions.len(), |index| index..index + 1);
        conditions.splice(index, new.into_iter().map(|condition| json!(condition)));
    }
    let mut status = before.clone();
    status["observedGeneration"] = json!(generation);
    status["conditions"] = json!(conditions);
    status
}

//! Writes Kubernetes events about Felix's resources, which `kubectl describe` shows.

mod transitions;

use std::{collections::HashMap, sync::Arc, time::Duration};

use felix_crds::Condition;
use jiff::Timestamp;
use k8s_openapi::{
    api::{
        core::v1::ObjectReference,
        events::v1::{Event, EventSeries},
    },
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
};
use kube::{
    Api, Client, Resource,
    api::{Patch, PatchParams, PostParams},
    runtime::events::EventType,
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;

pub(crate) use self::transitions::EventContext;
use crate::k8s::{api_error::is_not_found, names::FIELD_MANAGER};

/// Maximum length of an event's note in bytes. The API server refuses more than 1 kB.
const MAX_NOTE_BYTES: usize = 1000;
/// Maximum length of an object's name in bytes.
const MAX_NAME_BYTES: usize = 253;
/// A repeated event within this time raises the count of the first one.
const SAME_EVENT: Duration = Duration::from_secs(360);
/// Maximum number of remembered events, about 1 MB of notes. Repetitions of further events are written as new events.
const MAX_RECENT: usize = 1024;

/// Writes events. A failure to write one is logged and changes nothing else.
///
/// kube's own recorder appends a number to the object's whole name, which the API server refuses if that name is long.
#[derive(Clone)]
pub(crate) struct Events {
    client: Client,
    /// The host name, which is the pod's name.
    instance: String,
    recent: Arc<Mutex<HashMap<Key, RecentEvent>>>,
}

/// What makes two events the same.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    uid: Option<String>,
    name: Option<String>,
    reason: String,
    warning: bool,
    note: String,
}

/// An event that was written a short while ago.
struct RecentEvent {
    name: String,
    count: i32,
    last: Instant,
}

impl Events {
    /// Writes with this client.
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            instance: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            recent: Arc::default(),
        }
    }

    /// Writes an event of type Normal.
    pub(crate) async fn normal<K: Resource<DynamicType = ()>>(
        &self,
        object: &K,
        reason: &str,
        note: impl Into<String>,
    ) {
        self.publish(object, EventType::Normal, reason, note.into()).await;
    }

    /// Writes an event of type Warning.
    pub(crate) async fn warning<K: Resource<DynamicType = ()>>(
        &self,
        object: &K,
        reason: &str,
        note: impl Into<String>,
    ) {
        self.publish(object, EventType::Warning, reason, note.into())
            .await;
    }

    /// Writes an event for each condition that has changed.
    pub(crate) async fn transitions<K>(
        &self,
        object: &K,
        before: &[Condition],
        after: &[Condition],
        situation: EventContext,
    ) where
        K: Resource<DynamicType = ()>,
    {
        for (type_, reason, note) in transitions::events(before, after, situation) {
            self.publish(object, type_, &reason, note.to_owned()).await;
        }
    }

    async fn publish<K>(&self, object: &K, type_: EventType, reason: &str, mut note: String)
    where
        K: Resource<DynamicType = ()>,
    {
        while note.len() > MAX_NOTE_BYTES {
            note.pop();
        }
        if let Err(error) = self.write(object.object_ref(&()), type_, reason, note).await {
            tracing::warn!(%error, reason, "event was not written");
        }
    }

    async fn write(
        &self,
        regarding: ObjectReference,
        type_: EventType,
        reason: &str,
        note: String,
    ) -> Result<(), kube::Error> {
        let now = Timestamp::now();
        let namespace = regarding.namespace.clone().unwrap_or_default();
        let api: Api<Event> = Api::namespaced(self.client.clone(), &namespace);
        let key = Key {
            uid: regarding.uid.clone(),
            name: regarding.name.clone(),
            reason: reason.to_owned(),
            warning: type_ == EventType::Warning,
            note,
        };
        if let Some((name, count)) = self.count(&key) {
            let series = EventSeries {
                count,
                last_observed_time: MicroTime(now),
            };
            let body = json!({ "series": series });
            match api
                .patch(&name, &PatchParams::default(), &Patch::Merge(&body))
                .await
            {
                // The event was deleted, so a new one is written.
                Err(error) if is_not_found(&error) => {}
                result => return result.map(drop),
            }
        }
        let name = event_name(regarding.name.as_deref().unwrap_or_default(), now);
        let event = Event {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                namespace: Some(namespace),
                ..ObjectMeta::default()
            },
            type_: Some(if key.warning { "Warning" } else { "Normal" }.to_owned()),
            reason: Some(key.reason.clone()),
            note: Some(key.note.clone()),
            action: Some("Reconcile".to_owned()),
            regarding: Some(regarding),
            event_time: Some(MicroTime(now)),
            reporting_controller: Some(FIELD_MANAGER.to_owned()),
            reporting_instance: Some(self.instance.clone()),
            ..Event::default()
        };
        api.create(&PostParams::default(), &event).await?;
        let recent = RecentEvent {
            name,
            count: 1,
            last: Instant::now(),
        };
        let mut all = self.recent.lock();
        if all.len() < MAX_RECENT {
            all.insert(key, recent);
        }
        Ok(())
    }

    /// If the same event was written recently, raises its count, and returns its name and the new count.
    fn count(&self, key: &Key) -> Option<(String, i32)> {
        let mut all = self.recent.lock();
        all.retain(|_, recent| recent.last.elapsed() < SAME_EVENT);
        let recent = all.get_mut(key)?;
        recent.count = recent.count.saturating_add(1);
        recent.last = Instant::now();
        Some((recent.name.clone(), recent.count))
    }
}

/// The name of an event: as much of the object's name as fits, and the time, which makes it unique.
fn event_name(object: &str, time: Timestamp) -> String {
    let time = format!("{:x}", time.as_nanosecond());
    let available = MAX_NAME_BYTES - 1 - time.len();
    // Names are ASCII, and each of their parts ends with a letter or a digit.
    let shortened = object.get(..available).unwrap_or(object);
    format!("{}.{time}", shortened.trim_end_matches(['.', '-']))
}

#[cfg(test)]
mod tests {
    use felix_crds::FelixStream;
    use serde_json::Value;

    use super::*;
    use crate::testing::fake_api::FakeApi;

    /// 253 bytes: the longest name that an object may have.
    fn long_name() -> String {
        let part = "x".repeat(62);
        [part.as_str(); 4].join(".") + "yy"
    }

    fn is_name(name: &str) -> bool {
        let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        let part = |part: &str| {
            part.starts_with(plain) && part.ends_with(plain) && part.chars().all(|c| plain(c) || c == '-')
        };
        name.len() <= 253 && name.split('.').all(part)
    }

    fn events(api: &FakeApi) -> Vec<Value> {
        api.all()
            .into_iter()
            .filter_map(|(path, event)| path.contains("/events/").then_some(event))
            .collect()
    }

    #[test]
    fn an_events_name_is_a_valid_one_however_long_its_objects_is() {
        let now = Timestamp::now();
        assert_eq!(
            event_name("orders", "1970-01-01T00:00:00.000000255Z".parse().unwrap()),
            "orders.ff"
        );
        assert_eq!(long_name().len(), 253);
        assert_eq!(event_name(&long_name(), now).len(), 253);
        for length in 1..=253 {
            for cut in ["a.b", "a-b", "a--b"] {
                let name: String = cut.chars().cycle().take(length).collect();
                let name = event_name(&name, now);
                assert!(is_name(&name), "{name}");
            }
        }
    }

    fn stream(name: &str) -> FelixStream {
        serde_json::from_value(json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream",
            "metadata": { "name": name, "namespace": "ns", "uid": "u" },
            "spec": { "clusterRef": { "name": "demo" } },
        }))
        .unwrap()
    }

    #[tokio::test]
    async fn other_words_are_another_event() {
        let api = FakeApi::default();
        let events_of = Events::new(api.client());
        for note in ["one", "two", "two"] {
            events_of.warning(&stream("orders"), "ReadyRefused", note).await;
        }
        let recent = events(&api);
        let recent: Vec<_> = recent
            .iter()
            .map(|e| (&e["note"], &e["series"]["count"]))
            .collect();
        assert_eq!(
            recent,
            [(&json!("one"), &Value::Null), (&json!("two"), &json!(2))]
        );
    }

    #[tokio::test]
    async fn the_number_of_remembered_events_is_bounded() {
        let api = FakeApi::default();
        let events_of = Events::new(api.client());
        for number in 0..1030 {
            events_of
                .warning(&stream("orders"), "ReadyRefused", number.to_string())
                .await;
        }
        assert_eq!(events(&api).len(), 1030);
        assert_eq!(events_of.recent.lock().len(), 1024);
    }

    #[tokio::test]
    async fn an_object_with_the_longest_name_has_its_events_and_the_same_again_is_counted() {
        let api = FakeApi::default();
        let events_of = Events::new(api.client());
        let stream = stream(&long_name());
        for _ in 0..3 {
            events_of.warning(&stream, "ReadyRefused", "no").await;
        }
        let recent = events(&api);
        let [event] = recent.as_slice() else {
            panic!("{recent:#?}")
        };
        assert!(is_name(event["metadata"]["name"].as_str().unwrap()));
        assert_eq!(event["regarding"]["name"], long_name());
        assert_eq!(
            (&event["type"], &event["note"]),
            (&json!("Warning"), &json!("no"))
        );
        assert_eq!(event["series"]["count"], 3);
        // A deleted event is written again, and another reason is another event.
        let name = event["metadata"]["name"].as_str().unwrap();
        api.remove(&format!("/apis/events.k8s.io/v1/namespaces/ns/events/{name}"));
        events_of.warning(&stream, "ReadyRefused", "no").await;
        events_of.normal(&stream, "ReadyServing", "yes").await;
        assert_eq!(events(&api).len(), 2);
    }
}

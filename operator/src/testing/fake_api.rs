//! A fake Kubernetes API server for tests. It has objects by path, resource versions, preconditions, server-side apply and
//! watches. A test can crash the operator at any write, or change objects before any request. It has neither defaults nor
//! controllers; the end-to-end tests cover those.

mod watch;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, combinators::UnsyncBoxBody};
use hyper::{Method, Request, Response, Uri};
use kube::{Client, client::Body};
use serde_json::{Value, json};
use tokio::sync::watch as latest;
use tower::service_fn;

use self::watch::{Event, Watchers};

/// The FelixStreams of all namespaces.
const ALL_STREAMS: &str = "/apis/felix.dev/v1alpha1/felixstreams";
/// The FelixClusters of all namespaces.
const ALL_CLUSTERS: &str = "/apis/felix.dev/v1alpha1/felixclusters";
/// The collections that belong to no namespace.
const CLUSTER_WIDE: [&str; 5] = [
    "/api/v1/namespaces",
    "/api/v1/nodes",
    "/api/v1/persistentvolumes",
    ALL_STREAMS,
    ALL_CLUSTERS,
];

/// When the operator crashes, relative to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    /// Before the server has seen it.
    Before,
    /// After the server has applied it, but before the response.
    After,
}

/// The server.
#[derive(Clone, Default)]
pub(crate) struct FakeApi {
    state: Arc<Mutex<State>>,
    changed: latest::Sender<()>,
}

/// A change by another client.
type Interference = Box<dyn FnOnce(&mut State) + Send>;

/// An admission policy. It may change the body of a write like `PATCH /path`, or return the message with which it denies it.
type Policy = Box<dyn Fn(&str, &mut Value) -> Option<String> + Send>;

#[derive(Default)]
pub(crate) struct State {
    objects: BTreeMap<String, Value>,
    /// What each manager has applied last, by path.
    applied: BTreeMap<(String, String), Value>,
    version: u64,
    requests: Vec<String>,
    writes: Vec<String>,
    crash: Option<(usize, Moment)>,
    interference: Option<(usize, Interference)>,
    refusals: Vec<(String, u16, String)>,
    policy: Option<Policy>,
    unanswered: Option<String>,
    watchers: Watchers,
}

impl FakeApi {
    /// A client of it.
    pub(crate) fn client(&self) -> Client {
        let server = self.clone();
        let service = service_fn(move |request: Request<Body>| {
            let server = server.clone();
            async move {
                let (parts, body) = request.into_parts();
                let body = body.collect_bytes().await.unwrap();
                if server.lock().leaves_unanswered(&parts.method, &parts.uri) {
                    server.changed.send_replace(());
                    std::future::pending::<()>().await;
                }
                let query = parts.uri.query().unwrap_or_default();
                let (status, answer) = if query.split('&').any(|part| part == "watch=true") {
                    (200, server.lock().watch(&parts.uri))
                } else {
                    let (status, answer) = server.lock().answer(&parts.method, &parts.uri, &body);
                    (status, Full::from(answer.to_string()).boxed_unsync())
                };
                server.changed.send_replace(());
                Ok::<_, Infallible>(Response::builder().status(status).body(answer).unwrap())
            }
        });
        Client::new(service, "ns")
    }

    /// Stores an object.
    pub(crate) fn put(&self, path: &str, object: Value) {
        self.lock().store(path, object);
        self.changed.send_replace(());
    }

    /// Deletes an object, as another client would.
    pub(crate) fn remove(&self, path: &str) -> Option<Value> {
        let gone = self.lock().remove(path);
        self.changed.send_replace(());
        gone
    }

    /// Waits for a request like `GET /path`.
    pub(crate) async fn until_asked(&self, request: &str) {
        let mut changed = self.changed.subscribe();
        let asked = async {
            while !self.lock().requests.iter().any(|asked| asked == request) {
                changed.changed().await.unwrap();
            }
        };
        let asked = tokio::time::timeout(std::time::Duration::from_secs(60), asked).await;
        assert!(asked.is_ok(), "{request} is not asked");
    }

    /// Waits until the object satisfies the predicate.
    pub(crate) async fn until(&self, path: &str, hoped: impl Fn(Option<&Value>) -> bool) {
        let mut changed = self.changed.subscribe();
        let seen = async {
            while !hoped(self.get(path).as_ref()) {
                changed.changed().await.unwrap();
            }
        };
        let seen = tokio::time::timeout(std::time::Duration::from_secs(60), seen).await;
        assert!(seen.is_ok(), "{path} is still {:#?}", self.get(path));
    }

    /// Deletes the objects whose owner is gone, as Kubernetes' garbage collector does.
    pub(crate) fn collect_garbage(&self) {
        loop {
            let mut state = self.lock();
            let uids: Vec<Value> = state
                .objects
                .values()
                .map(|o| o["metadata"]["uid"].clone())
                .collect();
            let orphaned = |object: &Value| {
                let owners = object["metadata"]["ownerReferences"].as_array();
                owners.is_some_and(|owners| {
                    !owners.is_empty() && owners.iter().all(|o| !uids.contains(&o["uid"]))
                })
            };
            let Some(path) = state
                .objects
                .iter()
                .find_map(|(path, o)| orphaned(o).then(|| path.clone()))
            else {
                return;
            };
            state.remove(&path);
        }
    }

    /// One object.
    pub(crate) fn get(&self, path: &str) -> Option<Value> {
        self.lock().objects.get(path).cloned()
    }

    /// Every object with its path.
    pub(crate) fn all(&self) -> BTreeMap<String, Value> {
        self.lock().objects.clone()
    }

    /// A function that resets all objects and their field managers to what they are now, and forgets the requests so far.
    pub(crate) fn snapshot(&self) -> impl Fn() {
        let state = self.lock();
        let objects = state.objects.clone();
        let applied = state.applied.clone();
        move || {
            let mut state = self.lock();
            state.objects = objects.clone();
            state.applied = applied.clone();
            state.requests.clear();
            state.writes.clear();
        }
    }

    /// Another server with the same objects and field managers.
    pub(crate) fn fork(&self) -> Self {
        let state = self.lock();
        assert!(
            state.refusals.is_empty() && state.policy.is_none(),
            "a fork would lose them"
        );
        let fork = Self::default();
        *fork.lock() = State {
            objects: state.objects.clone(),
            applied: state.applied.clone(),
            version: state.version,
            ..State::default()
        };
        fork
    }

    /// The paths of all objects except events.
    pub(crate) fn paths(&self) -> Vec<String> {
        self.lock()
            .objects
            .keys()
            .filter(|path| !path.contains("/events/"))
            .cloned()
            .collect()
    }

    /// The writes since the last call.
    pub(crate) fn take_writes(&self) -> Vec<String> {
        std::mem::take(&mut self.lock().writes)
    }

    /// Simulates a crash: no request succeeds from this write on.
    pub(crate) fn crash_at(&self, write: usize, moment: Moment) {
        let mut state = self.lock();
        state.writes.clear();
        state.crash = Some((write, moment));
    }

    /// Simulates the restart of the operator.
    pub(crate) fn recover(&self) {
        self.lock().crash = None;
    }

    /// Runs a change just before the request with this number is served. 1 is the next request.
    pub(crate) fn before_request(
        &self,
        number: usize,
        interference: impl FnOnce(&mut State) + Send + 'static,
    ) {
        let mut state = self.lock();
        let number = state.requests.len() + number;
        state.interference = Some((number, Box::new(interference)));
    }

    /// The requests since the last call, except watches.
    pub(crate) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.lock().requests)
    }

    /// Refuses all later requests like `PATCH /path` with this code and message.
    pub(crate) fn refuse(&self, request: &str, code: u16, message: &str) {
        self.lock()
            .refusals
            .push((request.to_owned(), code, message.to_owned()));
    }

    /// Passes all later writes through this admission policy.
    pub(crate) fn admit(&self, policy: impl Fn(&str, &mut Value) -> Option<String> + Send + 'static) {
        self.lock().policy = Some(Box::new(policy));
    }

    /// Stops refusing requests.
    pub(crate) fn refuse_no_more(&self) {
        self.lock().refusals.clear();
    }

    /// Never responds to later requests like `GET /path`. It replaces the request of an earlier call.
    pub(crate) fn leave_unanswered(&self, request: Option<&str>) {
        self.lock().unanswered = request.map(str::to_owned);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

impl State {
    fn leaves_unanswered(&mut self, method: &Method, uri: &Uri) -> bool {
        let request = format!("{method} {}", uri.path());
        let unanswered = self.unanswered.as_ref() == Some(&request);
        if unanswered {
            self.requests.push(request);
        }
        unanswered
    }

    fn answer(&mut self, method: &Method, uri: &Uri, body: &[u8]) -> (u16, Value) {
        let request = format!("{method} {}", uri.path());
        self.requests.push(request.clone());
        if let Some((_, interference)) = self
            .interference
            .take_if(|(number, _)| *number == self.requests.len())
        {
            interference(self);
        }
        let dead = |state: &Self| {
            state
                .crash
                .filter(|(write, _)| state.writes.len() >= *write)
                .map(|(_, moment)| moment)
        };
        if dead(self).is_some() {
            return refusal(500, "dead");
        }
        let refused = self.refusals.iter().find(|(of, ..)| *of == request);
        let refused = refused.map(|(_, code, message)| refusal(*code, message));
        if *method == Method::GET {
            return refused.unwrap_or_else(|| self.read(uri));
        }
        // Unlike `from_slice`, this is compiled as a part of serde_json, which is optimised.
        let mut body: Value = str::from_utf8(body).unwrap().parse().unwrap_or_default();
        let denied = self
            .policy
            .as_ref()
            .and_then(|policy| policy(&request, &mut body));
        let refused = refused.or_else(|| denied.map(|message| refusal(422, &message)));
        if parameter(uri.query().unwrap_or_default(), "dryRun") == "All" {
            return refused.unwrap_or((201, body));
        }
        self.writes.push(request);
        match (dead(self), refused) {
            (Some(Moment::Before), _) => refusal(500, "dead"),
            (Some(Moment::After), _) => {
                self.write(method, uri, body);
                refusal(500, "dead")
            }
            (None, Some(refused)) => refused,
            (None, None) => self.write(method, uri, body),
        }
    }

    fn read(&self, uri: &Uri) -> (u16, Value) {
        let path = uri.path();
        if let Some(object) = self.objects.get(path) {
            return (200, object.clone());
        }
        // Collections are /api/v1/namespaces/NS/PLURAL, /apis/GROUP/VERSION/namespaces/NS/PLURAL, and a few others.
        let after_namespace = path
            .split("/namespaces/")
            .nth(1)
            .map_or(0, |rest| rest.split('/').count());
        if after_namespace != 2 && !CLUSTER_WIDE.contains(&path) {
            return refusal(404, "NotFound");
        }
        let wanted = Selection::new(uri);
        let metadata = json!({ "resourceVersion": self.version.to_string() });
        let mut list = json!({ "kind": "List", "apiVersion": "v1", "metadata": metadata });
        list["items"] = self
            .objects
            .iter()
            .filter(|(path, object)| wanted.covers(path, object))
            .map(|(_, object)| object.clone())
            .collect();
        (200, list)
    }

    fn watch(&mut self, uri: &Uri) -> UnsyncBoxBody<Bytes, Infallible> {
        self.watchers
            .open(Selection::new(uri), uri.query().unwrap_or_default())
    }

    fn write(&mut self, method: &Method, uri: &Uri, body: Value) -> (u16, Value) {
        let path = uri.path();
        if *method == Method::POST {
            let name = body["metadata"]["name"].as_str().unwrap_or_default().to_owned();
            return (201, self.store(&format!("{path}/{name}"), body));
        }
        if *method == Method::DELETE {
            return self.delete(path, &body);
        }
        if let Some(path) = path.strip_suffix("/status") {
            return self.patch_status(path, &body, applying_manager(uri.query().unwrap_or_default()));
        }
        self.patch(path, &body, applying_manager(uri.query().unwrap_or_default()))
    }

    /// A merge patch, or with `manager` a server-side apply. An apply creates a missing object whatever resource version it
    /// names, unless it names a uid. An existing object must have the named version.
    fn patch(&mut self, path: &str, body: &Value, manager: Option<String>) -> (u16, Value) {
        let live = self.objects.get(path).cloned();
        if live.is_none() && manager.is_none() {
            return refusal(404, "NotFound");
        }
        for (key, always) in [("uid", true), ("resourceVersion", false)] {
            let expected = &body["metadata"][key];
            let is = live.as_ref().map(|l| &l["metadata"][key]);
            if !expected.is_null() && is.map_or(always, |is| is != expected) {
                return refusal(409, "Conflict");
            }
        }
        let mut object = live.unwrap_or_default();
        if let Some(manager) = manager {
            let key = (path.to_owned(), manager);
            if let Some(before) = self.applied.get(&key) {
                take_away(&mut object, before, body);
            }
            let mut applied = body.clone();
            for precondition in ["uid", "resourceVersion"] {
                applied["metadata"]
                    .as_object_mut()
                    .map(|m| m.remove(precondition));
            }
            self.applied.insert(key, applied);
        }
        let version = object["metadata"]["resourceVersion"].clone();
        merge(&mut object, body);
        object["metadata"]["resourceVersion"] = version;
        (200, self.store(path, object))
    }

    /// The same for the status of an existing object. As for all custom resources, the uid in the request is ignored.
    fn patch_status(&mut self, path: &str, body: &Value, manager: Option<String>) -> (u16, Value) {
        let Some(mut object) = self.objects.get(path).cloned() else {
            return refusal(404, "NotFound");
        };
        let expected = &body["metadata"]["resourceVersion"];
        if !expected.is_null() && object["metadata"]["resourceVersion"] != *expected {
            return refusal(409, "Conflict");
        }
        let body = json!({ "status": body["status"] });
        let key = manager.map(|manager| (format!("{path}/status"), manager));
        if let Some(before) = key.and_then(|key| self.applied.insert(key, body.clone())) {
            take_away(&mut object, &before, &body);
        }
        merge(&mut object, &body);
        (200, self.store(path, object))
    }

    fn delete(&mut self, path: &str, options: &Value) -> (u16, Value) {
        let Some(live) = self.objects.get(path) else {
            return refusal(404, "NotFound");
        };
        for key in ["uid", "resourceVersion"] {
            let expected = &options["preconditions"][key];
            if !expected.is_null() && live["metadata"][key] != *expected {
                return refusal(409, "Conflict");
            }
        }
        (200, self.remove(path).unwrap_or_default())
    }

    /// Deletes an object.
    pub(crate) fn remove(&mut self, path: &str) -> Option<Value> {
        let mut gone = self.objects.remove(path)?;
        self.applied
            .retain(|(of, _), _| of.strip_suffix("/status").unwrap_or(of) != path);
        self.version += 1;
        gone["metadata"]["resourceVersion"] = json!(self.version.to_string());
        self.watchers
            .send(Event::new(self.version, path, "DELETED", &gone));
        Some(gone)
    }

    /// Stores an object.
    pub(crate) fn store(&mut self, path: &str, mut object: Value) -> Value {
        self.version += 1;
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        if object["metadata"]["uid"].is_null() {
            object["metadata"]["uid"] = json!(format!("uid-{}", self.version));
        }
        let before = self.objects.insert(path.to_owned(), object.clone());
        let kind = if before.is_some() { "MODIFIED" } else { "ADDED" };
        self.watchers.send(Event::new(self.version, path, kind, &object));
        object
    }
}

/// The objects of one collection that a list or a watch asks for.
pub(crate) struct Selection {
    collection: String,
    labels: Vec<(String, String)>,
    name: Option<String>,
}

impl Selection {
    fn new(uri: &Uri) -> Self {
        let query = uri.query().unwrap_or_default();
        let fields = pairs(&parameter(query, "fieldSelector"));
        Self {
            collection: format!("{}/", uri.path()),
            labels: pairs(&parameter(query, "labelSelector")),
            name: fields
                .into_iter()
                .find_map(|(key, value)| (key == "metadata.name").then_some(value)),
        }
    }

    fn covers(&self, path: &str, object: &Value) -> bool {
        if self.collection.starts_with(ALL_STREAMS) {
            return path.contains("/felixstreams/");
        }
        if self.collection.starts_with(ALL_CLUSTERS) {
            return path.contains("/felixclusters/");
        }
        path.strip_prefix(&self.collection)
            .is_some_and(|name| !name.contains('/') && self.name.as_ref().is_none_or(|wanted| wanted == name))
            && self
                .labels
                .iter()
                .all(|(key, value)| object["metadata"]["labels"][key] == value.as_str())
    }
}

fn refusal(code: u16, message: &str) -> (u16, Value) {
    let reason = match code {
        403 => "Forbidden",
        404 => "NotFound",
        409 => "Conflict",
        422 => "Invalid",
        _ => "InternalError",
    };
    (
        code,
        json!({ "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message }),
    )
}

/// JSON merge patch: objects are merged, null removes a field, and other values replace it.
fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                if value.is_null() {
                    into.remove(key);
                } else {
                    merge(into.entry(key.clone()).or_insert(Value::Null), value);
                }
            }
        }
        (into, from) => *into = from.clone(),
    }
}

/// Removes the fields that the previous apply had and this one lacks.
fn take_away(live: &mut Value, before: &Value, now: &Value) {
    let (Some(live), Some(before), Some(now)) = (live.as_object_mut(), before.as_object(), now.as_object())
    else {
        return;
    };
    for (key, old) in before {
        match (now.get(key), live.get_mut(key)) {
            (Some(new), Some(live)) => take_away(live, old, new),
            (None, Some(_)) => drop(live.remove(key)),
            (_, None) => {}
        }
    }
}

fn applying_manager(query: &str) -> Option<String> {
    let manager = parameter(query, "fieldManager");
    query.contains("force=true").then_some(manager)
}

fn parameter(query: &str, name: &str) -> String {
    let mut values = query.split('&').filter_map(|part| part.split_once('='));
    let value = values.find_map(|(key, value)| (key == name).then_some(value));
    value
        .unwrap_or_default()
        .replace("%2F", "/")
        .replace("%2C", ",")
        .replace("%3D", "=")
}

fn pairs(selector: &str) -> Vec<(String, String)> {
    let pairs = selector.split(',').filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

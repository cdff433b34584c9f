//! Reaching the brokers of a cluster: their addresses, the CA bundle and the token of their admin API.

use std::net::{IpAddr, SocketAddr};

use felix_crds::{BrokerStatus, FelixCluster};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::{ResourceExt, api::ListParams};

use super::{dereference::secret_text, kept_streams::Held, restart::is_ready};
use crate::{
    broker_api::{BrokerApi, BrokerStorage, Endpoint, Mode},
    context::Context,
    names::{ClusterNames, selector_text},
    retry::ReconcileError,
};

/// What proves both ends to each other.
pub(crate) struct Credentials {
    bundle: String,
    token: String,
}

/// Reads the credentials. `None`: the cluster has none yet.
pub(crate) async fn credentials(
    context: &Context,
    names: &ClusterNames,
) -> Result<Option<Credentials>, kube::Error> {
    let namespace = names.namespace();
    let bundle = context.api::<ConfigMap>(namespace).get_opt(&names.ca()).await?;
    let bundle = bundle.and_then(|map| map.data?.remove("ca.crt"));
    let token = context
        .api::<Secret>(namespace)
        .get_opt(&names.admin_token())
        .await?;
    let token = secret_text(token.as_ref(), "token");
    Ok(bundle
        .zip(token)
        .map(|(bundle, token)| Credentials { bundle, token }))
}

/// The admin API of a broker that serves: `before`, with its connections, where that is still the same. `None`: no broker
/// of the cluster serves at present.
pub(crate) async fn any_broker(
    context: &Context,
    names: &ClusterNames,
    before: Option<&BrokerApi>,
) -> Result<Option<BrokerApi>, ReconcileError> {
    let Some(credentials) = credentials(context, names).await? else {
        return Ok(None);
    };
    let brokers = ListParams::default().labels(&selector_text(&names.selector()));
    let mut pods = context.api::<Pod>(names.namespace()).list(&brokers).await?.items;
    pods.sort_by_key(ResourceExt::name_any);
    let mut serving = pods.iter().filter(|pod| is_ready(pod));
    let endpoint = serving.find_map(|pod| endpoint(pod, context.admin_port, names, &credentials));
    let Some(endpoint) = endpoint else {
        return Ok(None);
    };
    if let Some(before) = before.filter(|before| *before.endpoint() == endpoint) {
        return Ok(Some(before.clone()));
    }
    Ok(Some(BrokerApi::new(endpoint)?))
}

/// What the ready brokers say of themselves.
#[derive(Clone, Debug, Default)]
pub(crate) struct Answers {
    /// Of one that is ready and does not answer, what it said before stays.
    pub(crate) brokers: Vec<BrokerStatus>,
    /// The state of the logs, from each broker that has answered and has any.
    pub(crate) storage: Vec<BrokerStorage>,
    /// Why one does not answer.
    pub(crate) failure: Option<String>,
    /// All streams, where they could be listed.
    pub(crate) streams: Option<Held>,
    /// The first broker that has answered.
    pub(crate) reached: Option<Reached>,
}

/// A broker that has just answered.
#[derive(Clone, Debug)]
pub(crate) struct Reached {
    /// Its admin API.
    pub(crate) api: BrokerApi,
    /// What it asks of clients, unless it is too old to know tokens.
    pub(crate) mode: Option<Mode>,
}

/// Asks the ready brokers about themselves.
pub(crate) async fn ask_brokers(
    context: &Context,
    names: &ClusterNames,
    pods: &[Pod],
    cluster: &FelixCluster,
) -> Result<Answers, kube::Error> {
    let Some(credentials) = credentials(context, names).await? else {
        return Ok(Answers::default());
    };
    let said_before = |pod: &str| {
        cluster
            .status
            .as_ref()
            .and_then(|status| status.brokers.iter().find(|broker| broker.pod == pod))
            .cloned()
    };
    let told = cluster
        .status
        .as_ref()
        .and_then(|status| status.observed_generation);
    let mut answers = Answers::default();
    for pod in pods.iter().filter(|pod| is_ready(pod)) {
        let name = pod.name_any();
        // A new spec may take a right away, which must not wait because of an earlier silence.
        if told != cluster.metadata.generation {
            context.silences.heed(&pod.uid().unwrap_or_default(), None);
        }
        match ask(context, pod, names, &credentials).await {
            Some(Ok((broker, storage, reached))) => {
                answers.storage.extend(storage);
                answers.brokers.push(broker);
                if answers.streams.is_none() {
                    answers.streams = reached.api.streams().await.ok();
                }
                answers.reached.get_or_insert(reached);
            }
            Some(Err(error)) => {
                answers.failure = Some(error);
                answers.brokers.extend(said_before(&name));
            }
            None => answers.brokers.extend(said_before(&name)),
        }
    }
    Ok(answers)
}

/// `None`: the pod has no address yet.
async fn ask(
    context: &Context,
    pod: &Pod,
    names: &ClusterNames,
    credentials: &Credentials,
) -> Option<Result<(BrokerStatus, Option<BrokerStorage>, Reached), String>> {
    let endpoint = endpoint(pod, context.admin_port, names, credentials)?;
    let (name, uid) = (pod.name_any(), pod.uid().unwrap_or_default());
    if let Some(error) = context.silences.of(&uid) {
        return Some(Err(error));
    }
    let answer = match BrokerApi::new(endpoint) {
        Ok(api) => api.broker().await.map(|info| (info, api)),
        Err(error) => Err(error),
    };
    context.silences.heed(&uid, answer.as_ref().err());
    let status = answer.map(|(info, api)| {
        let status = BrokerStatus {
            id: info.broker_id,
            pod: name.clone(),
            version: info.version,
            udp_buffers: info.udp_buffers,
        };
        let mode = info.authentication;
        (status, info.storage, Reached { api, mode })
    });
    Some(status.map_err(|error| {
        tracing::warn!(pod = name, %error, "a broker does not answer");
        error.to_string()
    }))
}

/// By the pod's address: it needs no DNS and no proxy, and the certificate is checked against the pod's name.
fn endpoint(pod: &Pod, port: u16, names: &ClusterNames, credentials: &Credentials) -> Option<Endpoint> {
    let address: IpAddr = pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?;
    Some(Endpoint {
        address: SocketAddr::new(address, port),
        pod: pod.uid().unwrap_or_default(),
        host: names.pod_host(&pod.name_any()),
        ca_bundle: credentials.bundle.clone(),
        token: credentials.token.clone(),
    })
}

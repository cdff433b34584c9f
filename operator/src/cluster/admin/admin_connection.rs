//! Connects to the admin API of a cluster's brokers: finds their addresses, the CA bundle and the admin token.

use std::{
    fmt::Display,
    net::{IpAddr, SocketAddr},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::{ResourceExt, api::ListParams};

use crate::{
    brokers::api::{BrokerApi, BrokerApiError, Endpoint},
    cluster::{observed::secret_text, restarts::restart::is_ready},
    k8s::names::{ADMIN_PORT, ClusterNames, selector_text},
    runtime::{context::Context, retry::ReconcileError},
};

/// The CA bundle that authenticates a broker, and the token that authenticates the operator.
pub(crate) struct Credentials {
    bundle: String,
    token: String,
}

/// Reads the credentials. `None`: the cluster has none yet.
pub(crate) async fn credentials(
    context: &Context,
    names: &ClusterNames,
) -> Result<Option<Credentials>, kube::Error> {
    let secrets = context.api::<Secret>(names.namespace());
    // The bundle is not read from the ConfigMap: whoever may write that could have the token sent to their own server.
    let server = secrets.get_opt(&names.server_certificate()).await?;
    let bundle = secret_text(server.as_ref(), "ca.crt");
    let token = secrets.get_opt(&names.admin_token()).await?;
    let token = secret_text(token.as_ref(), "token").map(|token| token.trim().to_owned());
    Ok(bundle
        .zip(token)
        .map(|(bundle, token)| Credentials { bundle, token }))
}

/// The admin API of a ready broker. It reuses `before` and its connections if the endpoint is unchanged. `None`: no broker is
/// ready.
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
    let serving = pods.iter().filter(|pod| is_ready(pod));
    let endpoints = serving.filter_map(|pod| endpoint(pod, context.admin_port, names, &credentials));
    let brokers = endpoints.map(
        |endpoint| match before.filter(|before| *before.endpoint() == endpoint) {
            Some(before) => Ok(before.clone()),
            None => BrokerApi::new(endpoint),
        },
    );
    let brokers = brokers.collect::<Result<Vec<_>, _>>()?;
    Ok(best_of(&brokers).await.cloned())
}

/// The first broker that reports a majority, else any that responds. A pod stays ready while it is cut off from its peers, and
/// for a while after its node has died.
async fn best_of(brokers: &[BrokerApi]) -> Option<&BrokerApi> {
    if let [only] = brokers {
        return Some(only);
    }
    let mut responses = FuturesUnordered::new();
    for (index, broker) in brokers.iter().enumerate() {
        responses.push(async move { (index, broker.view().await) });
    }
    let mut answering = Vec::new();
    while let Some((index, view)) = responses.next().await {
        match view {
            Ok(view) if view.has_majority() => return brokers.get(index),
            Ok(_) => answering.push(index),
            Err(_) => {}
        }
    }
    // The choice is deterministic, because the status of each stream may quote this broker.
    brokers.get(answering.into_iter().min().unwrap_or_default())
}

/// The message of a failed request, with the remedy that fits its cause.
pub(crate) fn explain(error: &BrokerApiError, names: &ClusterNames) -> String {
    match error {
        BrokerApiError::Unreachable { .. } | BrokerApiError::Timeout { .. } => unreachable(error),
        BrokerApiError::Rejected {
            status: 401, host, ..
        } => format!(
            "admin API of {host}: the broker does not have the token in Secret {} yet. Kubernetes takes a minute or two to give a \
             running pod a new one; if this lasts, delete the pod",
            names.admin_token()
        ),
        BrokerApiError::Config { .. }
        | BrokerApiError::BadRequest { .. }
        | BrokerApiError::Tls { .. }
        | BrokerApiError::BadResponse { .. }
        | BrokerApiError::Rejected { .. } => error.to_string(),
    }
}

/// The message about a broker to which the operator gets no connection.
pub(crate) fn unreachable(error: impl Display) -> String {
    format!(
        "{error}. Let the operator connect to TCP port {ADMIN_PORT} of the brokers; a NetworkPolicy may keep it out"
    )
}

/// Uses the pod's IP address, which needs no DNS and no proxy. The certificate is checked against the pod's host name.
pub(crate) fn endpoint(
    pod: &Pod,
    port: u16,
    names: &ClusterNames,
    credentials: &Credentials,
) -> Option<Endpoint> {
    let address: IpAddr = pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?;
    Some(Endpoint {
        address: SocketAddr::new(address, port),
        pod: pod.uid().unwrap_or_default(),
        host: names.pod_host(&pod.name_any()),
        ca_bundle: credentials.bundle.clone(),
        token: credentials.token.clone(),
    })
}

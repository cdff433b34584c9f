//! Manages the external Service, for clients outside of Kubernetes. It is created only after a broker has confirmed that it
//! requires tokens, and is gone before that broker stops requiring them.

use felix_admin::Mode;
use felix_crds::{ExternalKind, ExternalSpec, Finding, Reason};
use k8s_openapi::api::core::v1::Service;
use kube::{Api, ResourceExt, api::PropagationPolicy};

use crate::{
    brokers::api::{BrokerApi, Endpoint},
    cluster::{admin::authentication::Applied, build, observed::Observed, validated::ValidatedCluster},
    k8s::{
        apply::{Desired, apply, delete_if_same_uid},
        names::{QUIC_PORT, REQUESTED_CLASS},
    },
    runtime::{context::Context, retry::ReconcileError},
};

/// Whether clients can connect to `status.externalAddress`. Only clusters with `spec.external` have it.
const EXTERNAL_READY: &str = "ExternalReady";

/// Maximum number of a load balancer's names in the certificate. Each handshake carries them.
const MAX_REPORTED_NAMES: usize = 16;

/// The status of access from outside Kubernetes.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExternalStatus {
    /// Host and port, once they are known.
    pub(crate) address: Option<String>,
    /// The condition ExternalReady.
    pub(crate) finding: Option<Finding>,
    /// Whether the Service could not be written as the spec asks. The finding says why.
    pub(crate) is_refused: bool,
}

/// Deletes the Service, and returns whether it still exists. A cloud holds it with a finalizer until its load balancer is gone.
pub(crate) async fn delete(context: &Context, observed: &Observed) -> Result<bool, kube::Error> {
    let Some(service) = &observed.external_service else {
        return Ok(false);
    };
    remove(context, service).await?;
    let api: Api<Service> = context.api(observed.names.namespace());
    Ok(api.get_opt(&service.name_any()).await?.is_some())
}

async fn remove(context: &Context, service: &Service) -> Result<(), kube::Error> {
    if service.metadata.deletion_timestamp.is_some() {
        return Ok(());
    }
    let api = context.api(&service.namespace().unwrap_or_default());
    delete_if_same_uid(&api, service, PropagationPolicy::Background).await
}

/// Applies the Service and checks its address. `broker` is one that has responded, with its authentication mode.
pub(crate) async fn sync(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    broker: Option<(&BrokerApi, &Applied)>,
    dry_run: bool,
) -> Result<ExternalStatus, ReconcileError> {
    let Some(spec) = &cluster.external else {
        return Ok(ExternalStatus::default());
    };
    let service = observed.external_service.as_ref();
    let target = service.and_then(|service| target(spec, service));
    let with_finding = |finding| ExternalStatus {
        address: target.as_ref().map(|(host, port)| address(host, *port)),
        finding: Some(finding),
        is_refused: false,
    };
    let pending = |message: &str| {
        Ok(with_finding(Finding::no(
            EXTERNAL_READY,
            Reason::Pending,
            message,
        )))
    };
    let may_write = !dry_run;
    // The Service stays while a broker restarts: a new load balancer would have another address.
    let Some((broker, applied)) = broker else {
        return pending("no broker can be configured at present; condition Ready says why");
    };
    let refused = |error: ReconcileError| {
        if error.is_race() {
            return Err(error);
        }
        let message = format!("spec.external: {error}");
        Ok(ExternalStatus {
            is_refused: true,
            ..with_finding(Finding::no(EXTERNAL_READY, error.reason(), message))
        })
    };
    if let Some(why) = why_none(spec, service, applied) {
        if may_write
            && let Some(service) = service
            && let Err(error) = remove(context, service).await
        {
            return refused(error.into());
        }
        return pending(why);
    }
    let desired = Desired::new(&build::external_service(
        cluster,
        spec,
        service.and_then(node_port),
    ))?;
    if may_write && let Err(error) = apply(&context.client, &desired).await {
        return refused(error.into());
    }
    let Some((host, port)) = &target else {
        let advice = match spec.kind {
            ExternalKind::LoadBalancer => {
                "; its events say why. Without a load balancer for UDP, set external.transport to tcp, or use the type NodePort"
            }
            ExternalKind::NodePort => "",
        };
        return pending(&format!("{} has no address yet{advice}", desired.label()));
    };
    if !has_certificate_for(broker, host).await {
        return pending(&format!(
            "the broker has no certificate for {host} yet; Kubernetes brings it to the pod within two minutes"
        ));
    }
    let message = format!("clients outside connect to {}", address(host, *port));
    Ok(with_finding(Finding::yes(
        EXTERNAL_READY,
        Reason::Serving,
        message,
    )))
}

/// Why there must be no Service at present. The class of a load balancer is immutable, so a new class needs a new Service.
fn why_none(spec: &ExternalSpec, service: Option<&Service>, applied: &Applied) -> Option<&'static str> {
    if applied.mode != Mode::Token {
        return Some("the broker does not ask for tokens yet; condition AuthenticationApplied says why");
    }
    let service = service?;
    let wanted = spec.class_name.as_ref();
    let live = service.spec.as_ref()?;
    // A webhook may have set a class that nobody asked for.
    let has_other_class =
        service.annotations().get(REQUESTED_CLASS) != wanted && live.load_balancer_class.as_ref() != wanted;
    let stays_load_balancer =
        spec.kind == ExternalKind::LoadBalancer && live.type_.as_deref() == Some("LoadBalancer");
    (stays_load_balancer && has_other_class)
        .then_some("the Service is recreated, because spec.external.className has changed")
}

/// The admin API presents the managed certificate, as the port for clients does. The request goes to the pod, not to `host`.
async fn has_certificate_for(broker: &BrokerApi, host: &str) -> bool {
    let endpoint = Endpoint {
        host: host.to_owned(),
        ..broker.endpoint().clone()
    };
    match BrokerApi::new(endpoint) {
        Ok(api) => api.broker().await.is_ok(),
        Err(_) => false,
    }
}

/// The host names and addresses that the load balancer of a Service reports.
pub(crate) fn reported_names(service: &Service) -> impl Iterator<Item = &String> {
    let status = service.status.as_ref();
    let entries = status.and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    let names = entries
        .into_iter()
        .flatten()
        .flat_map(|entry| entry.hostname.iter().chain(&entry.ip));
    names.filter(|name| !name.is_empty()).take(MAX_REPORTED_NAMES)
}

/// Host and port for clients. A name from the spec comes first, because it outlasts a load balancer.
fn target(spec: &ExternalSpec, service: &Service) -> Option<(String, i32)> {
    match spec.kind {
        ExternalKind::LoadBalancer => {
            let reported = reported_names(service).next()?;
            Some((spec.names.first().unwrap_or(reported).clone(), QUIC_PORT.into()))
        }
        ExternalKind::NodePort => Some((spec.names.first()?.clone(), node_port(service)?)),
    }
}

fn node_port(service: &Service) -> Option<i32> {
    service.spec.as_ref()?.ports.as_ref()?.first()?.node_port
}

fn address(host: &str, port: i32) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

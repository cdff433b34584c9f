//! CA rotation: asks the brokers which CAs they use, and computes the condition CaReplaced. The steps are in
//! `material/authority.rs`.

use std::collections::BTreeMap;

use felix_admin::BrokerInfo;
use felix_crds::{Finding, Reason};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use time::OffsetDateTime;

use super::material::{Authority, Step, requested};
use crate::{
    brokers::api::{BrokerApi, BrokerApiError, Endpoint},
    cluster::{
        admin::admin_connection::{credentials, endpoint},
        build::has_peers,
        observed::{BrokerTrust, Observed},
        restarts::restart,
    },
    k8s::names::{REPLACE_CA, REPLACE_CA_DELAY},
    runtime::{
        clock,
        context::Context,
        status::{parse_time, timestamp},
    },
};

/// Whether only the newest CA is trusted. A cluster has it while its CA is replaced, and while it has the annotation.
pub(crate) const CA_REPLACED: &str = "CaReplaced";

/// The certificate and the trusted CAs of each running broker, by pod. `None`: the current step does not depend on them.
pub(crate) async fn ask_brokers(
    context: &Context,
    observed: &Observed,
) -> Result<Option<BTreeMap<String, BrokerTrust>>, kube::Error> {
    let now = clock::now_utc();
    let authority = Authority::read(observed, now);
    let step = authority.step(observed, now);
    if !matches!(step, Step::Trusting | Step::Switching | Step::Withdrawing) {
        return Ok(None);
    }
    let Some(newest) = authority.newest() else {
        return Ok(None);
    };
    let Some(credentials) = credentials(context, &observed.names).await? else {
        return Ok(None);
    };
    // A broker that starts later reads the current files anyway.
    let running = observed.workload.pods.iter().filter(|pod| is_running(pod));
    let responses = running.filter_map(|pod| {
        let endpoint = endpoint(pod, context.admin_port, &observed.names, &credentials)?;
        Some(async move { (pod.name_any(), ask(context, pod, endpoint, newest).await) })
    });
    Ok(Some(join_all(responses).await.into_iter().collect()))
}

fn is_running(pod: &Pod) -> bool {
    let statuses = pod.status.iter();
    let mut containers = statuses.flat_map(|status| status.container_statuses.iter().flatten());
    let has_started = containers.any(|container| container.started == Some(true));
    (has_started || restart::is_ready(pod)) && !restart::is_terminating(pod)
}

async fn ask(context: &Context, pod: &Pod, endpoint: Endpoint, newest: &str) -> BrokerTrust {
    if let Some(error) = context.backoff.last_error(&endpoint.pod) {
        return BrokerTrust::NoAnswer(error);
    }
    let response = broker_info(endpoint.clone()).await;
    context.backoff.record(&endpoint.pod, response.as_ref().err());
    let only_newest = Endpoint {
        ca_bundle: newest.to_owned(),
        ..endpoint
    };
    match response {
        Ok(info) => BrokerTrust::Answered {
            // The admin API presents the managed certificate, as the ports for clients and peers do.
            shows_newest: broker_info(only_newest).await.is_ok(),
            has_peers: has_peers(pod.spec.as_ref()),
            peer_cas: info.peer_cas,
        },
        Err(error) => BrokerTrust::NoAnswer(error.to_string()),
    }
}

async fn broker_info(endpoint: Endpoint) -> Result<BrokerInfo, BrokerApiError> {
    BrokerApi::new(endpoint)?.broker().await
}

/// The condition CaReplaced. `now` is an RFC 3339 time stamp.
pub(crate) fn finding(observed: &Observed, now: &str) -> Option<Finding> {
    let now = parse_time(now)?;
    let authority = Authority::read(observed, now);
    let step = authority.step(observed, now);
    let ca = observed.names.ca();
    let no = |reason, message: String| Some(Finding::no(CA_REPLACED, reason, message));
    let awaited = match &step {
        Step::Settled => {
            let value = requested(observed)?;
            let message = format!("only the new CA is trusted, as {REPLACE_CA}={value} asks");
            return Some(Finding::yes(CA_REPLACED, Reason::Replaced, message));
        }
        Step::Making if is_first_ca(observed) => return None,
        Step::Making | Step::Publishing => {
            return no(
                Reason::Pending,
                format!("step 1 of 3: a new CA is added to ConfigMap {ca}, unless spec.paused is true"),
            );
        }
        Step::InvalidDelay(error) => {
            return no(
                Reason::InvalidDelay,
                format!("annotation {REPLACE_CA_DELAY}: {error}"),
            );
        }
        Step::WaitingForClients { until } => {
            let until = timestamp(*until);
            let earlier = if authority.has_previous_key() {
                ""
            } else {
                ", or with their next certificate, because the old CA's key is lost"
            };
            return no(
                Reason::WaitingForClients,
                format!(
                    "step 1 of 3: ConfigMap {ca} has a new CA beside the old one. Renew all copies of it: the brokers switch \
                     to the new CA at {until}{earlier}"
                ),
            );
        }
        Step::Trusting => "step 1 of 3: all brokers have to trust the new CA",
        Step::Switching => "step 2 of 3: all brokers have to present a certificate from the new CA",
        Step::Withdrawing => "step 3 of 3: all brokers have to stop trusting the old CA",
    };
    let (reason, obstacle) = lagging_broker(observed, &authority, &step)
        .map_or((Reason::WaitingForBrokers, String::new()), |(pod, broker)| {
            explain(pod, broker)
        });
    no(reason, format!("{awaited}{obstacle}"))
}

/// The reason and the message for a broker that has not completed the step.
fn explain(pod: &str, broker: &BrokerTrust) -> (Reason, String) {
    match broker {
        BrokerTrust::NoAnswer(error) => (
            Reason::NoAnswer,
            format!(". Pod {pod} does not answer: {error}. If its node is gone, delete the pod"),
        ),
        BrokerTrust::Answered { .. } => (
            Reason::WaitingForBrokers,
            format!(". Kubernetes brings the files to pod {pod} within two minutes"),
        ),
    }
}

/// What a replacement of the CA is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PendingStep {
    /// Brokers that will load the new files shortly.
    Brokers,
    /// The end of the clients' grace period, a write of the operator, or a person.
    Other,
}

/// `None`: no replacement is in progress.
pub(crate) fn awaited(observed: &Observed, now: OffsetDateTime) -> Option<PendingStep> {
    let authority = Authority::read(observed, now);
    let step = authority.step(observed, now);
    match step {
        Step::Settled => None,
        Step::Making if is_first_ca(observed) => None,
        Step::Making | Step::Publishing | Step::WaitingForClients { .. } | Step::InvalidDelay(_) => {
            Some(PendingStep::Other)
        }
        Step::Trusting | Step::Switching | Step::Withdrawing => {
            match lagging_broker(observed, &authority, &step) {
                Some((_, BrokerTrust::NoAnswer(_))) => Some(PendingStep::Other),
                _ => Some(PendingStep::Brokers),
            }
        }
    }
}

/// The first CA of a cluster replaces none.
fn is_first_ca(observed: &Observed) -> bool {
    observed.ca.is_none() && observed.server_certificate.is_none()
}

/// The first broker that has not completed the step, with the name of its pod.
fn lagging_broker<'a>(
    observed: &'a Observed,
    authority: &Authority,
    step: &Step,
) -> Option<(&'a String, &'a BrokerTrust)> {
    let mut brokers = observed.broker_trust.iter().flatten();
    brokers.find(|(_, broker)| !authority.is_followed_by(step, broker))
}

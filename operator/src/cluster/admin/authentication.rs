//! Sends `spec.authentication` and the API server's signing keys to a broker through its admin API, so that no pod has to
//! restart.

mod document;
mod users;

use std::collections::BTreeMap;

use felix_admin::{Authentication, Mode, PutAuthentication, Rule};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, ResourceExt, api::ListParams};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};

use self::document::Sources;
pub(crate) use self::users::NoPassword;
use super::reports::Reached;
use crate::{
    brokers::{
        api::{BrokerApi, BrokerApiError},
        convert,
    },
    cluster::validated::ValidatedCluster,
    k8s::names::{ClusterNames, owner_of, stream_name},
    runtime::{context::Context, retry::ReconcileError},
};

/// Maximum size in bytes of an issuer's CA certificates that a broker accepts.
pub(crate) const MAX_CA_BYTES: usize = 512 << 10;

/// The state of a broker's authentication after a reconcile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Applied {
    /// The mode that the broker reports.
    pub(crate) mode: Mode,
    /// Why the broker does not fully match the spec.
    pub(crate) trouble: Option<Trouble>,
}

/// Why a broker does not match `spec.authentication`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// The cluster is paused.
    Paused,
    /// It keeps requiring tokens while the external Service exists.
    StillExposed,
    /// It has the mode `audit` in place of `none` until all brokers have restarted.
    AwaitsRestart,
    /// The API server's keys cannot be read.
    KeysUnreadable { failure: String, refuses_all_pods: bool },
    /// The ConfigMap of the issuer with this index holds no valid CA.
    CaMissing { index: usize, config_map: String },
    /// The user with this index has no usable password.
    NoPassword { index: usize, why: NoPassword },
    /// It refuses the settings with these words, because its formats are held at a release that lacks one of them.
    Refused(String),
    /// A request has failed.
    Failed(String),
}

/// What limits the changes to a broker.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// Nothing may be written.
    pub(crate) paused: bool,
    /// The external Service exists.
    pub(crate) exposed: bool,
    /// A running broker would refuse all clients in the mode `none`.
    pub(crate) refuses_anonymous: bool,
}

/// Makes a broker's authentication match the spec. An open broker (one that needs no token) that stays open gets no request.
pub(crate) async fn sync(
    context: &Context,
    cluster: &ValidatedCluster,
    broker: &Reached,
    limits: Limits,
) -> Applied {
    let asked = convert::mode(cluster.authentication.kind);
    let mode = broker.mode;
    let unchanged = |trouble| Applied { mode, trouble };
    if asked == Mode::None && mode == Mode::None {
        return unchanged(None);
    }
    let (wanted, delay) = match asked {
        Mode::None | Mode::Audit if limits.exposed => (Mode::Token, Some(Trouble::StillExposed)),
        // That mode admits everybody too.
        Mode::None if limits.refuses_anonymous => (Mode::Audit, Some(Trouble::AwaitsRestart)),
        Mode::None | Mode::Audit | Mode::Token | Mode::Unknown => (asked, None),
    };
    match push(context, cluster, &broker.api, wanted, limits).await {
        Ok(mut applied) => {
            if delay.is_some() && !limits.paused {
                applied.trouble = delay;
            }
            applied
        }
        // The host is left out, so that the status stays the same whichever broker is asked.
        Err(ReconcileError::Broker(BrokerApiError::Rejected { body, .. }))
            if body.code == "UpgradeInProgress" =>
        {
            unchanged(Some(Trouble::Refused(body.message)))
        }
        Err(error) => unchanged(Some(Trouble::Failed(error.to_string()))),
    }
}

async fn push(
    context: &Context,
    cluster: &ValidatedCluster,
    broker: &BrokerApi,
    mode: Mode,
    limits: Limits,
) -> Result<Applied, ReconcileError> {
    let held = broker.authentication().await?.spec;
    let (spec, trouble) = match mode {
        Mode::None => (Authentication::default(), None),
        Mode::Audit | Mode::Token | Mode::Unknown => wanted(context, cluster, mode, &held).await?,
    };
    if spec == held {
        return Ok(Applied { mode, trouble });
    }
    if limits.paused {
        return Ok(Applied {
            mode: held.mode,
            trouble: Some(Trouble::Paused),
        });
    }
    // The streams' rules are sent together with a new mode, or clients would be cut off in between. An open broker has no rules.
    let streams = if mode == held.mode || mode == Mode::None {
        BTreeMap::new()
    } else {
        rules_of_streams(context, &cluster.names, broker).await?
    };
    tracing::info!(
        cluster = cluster.names.cluster(),
        ?mode,
        "sending keys and rules to the broker"
    );
    let request = PutAuthentication {
        catalogue_version: None,
        spec,
        streams,
    };
    let mode = broker.put_authentication(&request).await?.spec.mode;
    Ok(Applied { mode, trouble })
}

/// Reads keys, CAs and passwords, and builds the settings from those that are available.
async fn wanted(
    context: &Context,
    cluster: &ValidatedCluster,
    mode: Mode,
    held: &Authentication,
) -> Result<(Authentication, Option<Trouble>), kube::Error> {
    let spec = &cluster.authentication;
    let config_maps: Api<ConfigMap> = context.api(cluster.names.namespace());
    let mut cas = BTreeMap::new();
    let mut missing_ca = None;
    for (index, issuer) in spec.issuers.iter().enumerate() {
        let Some(config_map) = issuer.ca_config_map.clone() else {
            continue;
        };
        if let Some(ca) = config_maps.get_opt(&config_map).await?.and_then(ca_in) {
            cas.insert(config_map, ca);
        } else {
            missing_ca.get_or_insert(Trouble::CaMissing { index, config_map });
        }
    }
    let (users, no_password) = users::read(context, cluster, &held.users).await;
    let reading = context.signing_keys.read(&context.client).await;
    let sources = Sources {
        audience: cluster.names.audience(),
        signer: reading.last_good,
        cas,
        users,
    };
    let document = document::document(mode, spec, sources, held);
    let missing_keys = reading.failure.map(|failure| Trouble::KeysUnreadable {
        failure,
        refuses_all_pods: document::refuses_all_pods(&document),
    });
    Ok((document, missing_keys.or(missing_ca).or(no_password)))
}

/// The CA in a ConfigMap, if it is valid. It is checked here, because the broker would refuse all settings for one bad CA.
fn ca_in(config_map: ConfigMap) -> Option<String> {
    let pem = encoding_rs::UTF_8
        .decode(config_map.data?.get("ca.crt")?.as_bytes())
        .0
        .into_owned();
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(certificate.ok()?).ok()?;
    }
    (!roots.is_empty() && pem.len() <= MAX_CA_BYTES).then_some(pem)
}

/// The access rules of the broker's streams. A FelixStream that does not own the stream of its name is ignored.
async fn rules_of_streams(
    context: &Context,
    names: &ClusterNames,
    broker: &BrokerApi,
) -> Result<BTreeMap<String, Vec<Rule>>, ReconcileError> {
    let streams = broker.streams().await?.streams.into_iter();
    let owners: BTreeMap<_, _> = streams.map(|stream| (stream.name, stream.owner)).collect();
    let api = context.streams_for_cluster(names);
    let objects = api.list(&ListParams::default()).await?.items;
    let rules = objects.into_iter().filter_map(|object| {
        let stream = object.0.ok()?;
        let name = stream_name(&stream);
        let owner = owner_of(&stream.namespace()?, &stream.name_any());
        let owns = ClusterNames::of_stream(&stream) == *names && *owners.get(&name)? == Some(owner);
        owns.then(|| (name, convert::rules(stream.rules())))
    });
    Ok(rules.collect())
}

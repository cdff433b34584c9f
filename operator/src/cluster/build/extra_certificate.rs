//! Gives a pod the copy of the certificate that `tls.secretName` names.
//!
//! The pod depends only on whether the spec names a Secret, so a renewal, other names or another Secret restart nothing.

use k8s_openapi::api::core::v1::{EnvVar, KeyToPath, PodSpec};

use super::config::CONFIG_FOLDER;
use crate::{
    cluster::{
        certificates::material::own::{EXTRA_CERTIFICATE, EXTRA_KEY},
        validated::ValidatedCluster,
    },
    k8s::pods::variable,
};

/// Each variable with its key in the Secret of the server certificate.
const FILES: [(&str, &str); 2] = [
    ("OPTIONAL_FELIX_EXTRA_TLS_CERT", EXTRA_CERTIFICATE),
    ("OPTIONAL_FELIX_EXTRA_TLS_KEY", EXTRA_KEY),
];

/// Whether a pod, or the template of one, mounts the copy.
pub(crate) fn has_extra_certificate(pod: Option<&PodSpec>) -> bool {
    let volumes = pod.into_iter().flat_map(|pod| pod.volumes.iter().flatten());
    let sources = volumes.filter_map(|volume| volume.projected.as_ref()?.sources.as_ref());
    let items = sources
        .flatten()
        .filter_map(|source| source.secret.as_ref()?.items.as_ref());
    items.flatten().any(|item| item.key == EXTRA_CERTIFICATE)
}

/// The variables that name the files.
pub(super) fn variables(cluster: &ValidatedCluster) -> impl Iterator<Item = EnvVar> {
    files(cluster).map(|(name, key)| variable(name, format!("{CONFIG_FOLDER}/tls/{key}")))
}

/// The keys to mount.
pub(super) fn items(cluster: &ValidatedCluster) -> impl Iterator<Item = KeyToPath> {
    files(cluster).map(|(_, key)| KeyToPath {
        key: key.to_owned(),
        path: format!("tls/{key}"),
        mode: None,
    })
}

fn files(cluster: &ValidatedCluster) -> impl Iterator<Item = (&'static str, &'static str)> {
    let files: &[_] = if cluster.has_own_certificate { &FILES } else { &[] };
    files.iter().copied()
}

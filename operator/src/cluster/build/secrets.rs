//! The Secrets of a cluster and the CA bundle that clients mount.

use std::collections::BTreeMap;

use k8s_openapi::{
    ByteString,
    api::core::v1::{ConfigMap, Secret},
};

use super::metadata::{owned, retained};
use crate::{
    cluster::{material::Material, validated::ValidatedCluster},
    k8s::names::{MIN_REPLICAS, string_map},
};

/// The CA with its key, and all CAs of the bundle. No pod of the cluster mounts it.
pub(super) fn ca(cluster: &ValidatedCluster, material: &Material) -> Secret {
    let mut metadata = retained(cluster, cluster.names.ca());
    metadata.annotations = cluster
        .min_replicas
        .map(|count| string_map([(MIN_REPLICAS, count.to_string().as_str())]));
    Secret {
        metadata,
        type_: Some("kubernetes.io/tls".to_owned()),
        data: Some(data(
            [
                ("ca.crt", &material.bundle_pem()),
                ("tls.crt", &material.ca.certificate),
                ("tls.key", &material.ca.key),
            ],
            material.replacement.entries(),
        )),
        ..Secret::default()
    }
}

/// The CAs that clients should trust.
pub(super) fn ca_bundle(cluster: &ValidatedCluster, material: &Material) -> ConfigMap {
    ConfigMap {
        metadata: owned(cluster, cluster.names.ca()),
        data: Some(string_map([("ca.crt", material.bundle_pem().as_str())])),
        ..ConfigMap::default()
    }
}

/// The server certificate with its key. The bundle is in it so that its issuer is known whatever else is deleted.
pub(super) fn server_certificate(cluster: &ValidatedCluster, material: &Material) -> Secret {
    Secret {
        metadata: owned(cluster, cluster.names.server_certificate()),
        type_: Some("kubernetes.io/tls".to_owned()),
        data: Some(data(
            [
                ("ca.crt", &material.bundle_pem()),
                ("tls.crt", &material.server.certificate),
                ("tls.key", &material.server.key),
            ],
            material.replacement.request_entry(),
        )),
        ..Secret::default()
    }
}

/// The token of the admin API.
pub(super) fn admin_token(cluster: &ValidatedCluster, material: &Material) -> Secret {
    Secret {
        metadata: owned(cluster, cluster.names.admin_token()),
        type_: Some("Opaque".to_owned()),
        data: Some(data([("token", &material.admin_token)], None)),
        ..Secret::default()
    }
}

fn data<const N: usize>(
    entries: [(&'static str, &String); N],
    more: impl IntoIterator<Item = (&'static str, String)>,
) -> BTreeMap<String, ByteString> {
    entries
        .map(|(key, text)| (key, text.clone()))
        .into_iter()
        .chain(more)
        .map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())))
        .collect()
}

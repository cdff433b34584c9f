//! The Secrets of a cluster and the CA bundle that clients mount.

use std::collections::BTreeMap;

use k8s_openapi::{
    ByteString,
    api::core::v1::{ConfigMap, Secret},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};

use super::{
    backup::image,
    metadata::{owned, retained, with_common},
};
use crate::{
    cluster::{backup::recovery, certificates::material::Material, validated::ValidatedCluster},
    k8s::names::{
        CLAIM_UID, COPIED_FROM_LABEL, FIELD_MANAGER, IMAGE, MANAGED_BY_LABEL, MIN_REPLICAS, RECOVERY,
        string_map,
    },
};

/// The CA with its key, and all CAs of the bundle. No pod of the cluster mounts it.
pub(super) fn ca(cluster: &ValidatedCluster, material: &Material) -> Secret {
    let mut metadata = retained(cluster, cluster.names.ca());
    if let Some(count) = cluster.min_replicas {
        let annotations = metadata.annotations.get_or_insert_default();
        annotations.insert(MIN_REPLICAS.to_owned(), count.to_string());
    }
    if let Some(uid) = &cluster.user_claim_uid {
        let annotations = metadata.annotations.get_or_insert_default();
        annotations.insert(CLAIM_UID.to_owned(), uid.clone());
    }
    if let Some(wanted) = &cluster.recovery {
        let annotations = metadata.annotations.get_or_insert_default();
        annotations.insert(RECOVERY.to_owned(), recovery::annotation(wanted.phase).to_owned());
    }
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

/// The CAs that clients should trust. With an own certificate, the managed CAs also stand alone, for the admin API.
pub(super) fn ca_bundle(cluster: &ValidatedCluster, material: &Material) -> ConfigMap {
    let mut data = string_map([("ca.crt", material.client_bundle_pem().as_str())]);
    if material.own.is_some() {
        data.insert("admin-ca.crt".to_owned(), material.bundle_pem());
    }
    ConfigMap {
        metadata: owned(cluster, cluster.names.ca()),
        data: Some(data),
        ..ConfigMap::default()
    }
}

/// The clients' bundle for another namespace. It lacks the cluster's label, so that a FelixCluster of the same name there does not
/// take it for its own. A team's copy also names the brokers' image, because the team may read nothing else of its cluster.
pub(crate) fn ca_copy(cluster: &ValidatedCluster, namespace: &str, is_team: bool, bundle: &str) -> ConfigMap {
    let labels = string_map([
        (MANAGED_BY_LABEL, FIELD_MANAGER),
        (COPIED_FROM_LABEL, cluster.names.namespace()),
    ]);
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(cluster.names.ca()),
            namespace: Some(namespace.to_owned()),
            labels: Some(with_common(cluster, labels)),
            annotations: is_team.then(|| string_map([(IMAGE, image(cluster).as_str())])),
            ..ObjectMeta::default()
        },
        data: Some(string_map([("ca.crt", bundle)])),
        ..ConfigMap::default()
    }
}

/// The server certificate with its key. The bundle is in it so that its issuer is known whatever else is deleted.
pub(super) fn server_certificate(cluster: &ValidatedCluster, material: &Material) -> Secret {
    let own = material.own.iter().flat_map(|own| own.entries(&material.server));
    Secret {
        metadata: owned(cluster, cluster.names.server_certificate()),
        type_: Some("kubernetes.io/tls".to_owned()),
        data: Some(data(
            [
                ("ca.crt", &material.bundle_pem()),
                ("tls.crt", &material.server.certificate),
                ("tls.key", &material.server.key),
            ],
            own.chain(material.replacement.request_entry()),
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

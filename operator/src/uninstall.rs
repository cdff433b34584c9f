//! The `remove-finalizers` command, which the chart runs after the operator is gone. Nobody else would remove the operator's
//! finalizers, so their namespaces could not be deleted. It deletes nothing, and the next operator adds them again.

use std::fmt::Debug;

use anyhow::Context as _;
use felix_crds::{FelixCluster, FelixStream};
use kube::{Api, Client, Resource, ResourceExt, api::ListParams, core::NamespaceResourceScope};
use serde::de::DeserializeOwned;

use crate::{
    config::{RemoveFinalizersArgs, Scope},
    k8s::{api_error::is_not_found, stores::Guarded},
    runtime::finalizer,
};

/// Removes the finalizers of an operator that was uninstalled.
///
/// # Errors
/// If a finalizer may be left. The command can be repeated.
pub fn remove_finalizers(args: &RemoveFinalizersArgs) -> anyhow::Result<()> {
    let _ = rustls::crypto::CryptoProvider::clone(&felix_tls::provider()).install_default();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let client = Client::try_default()
            .await
            .context("no access to a Kubernetes API server")?;
        remove_all(&client, args).await.context("finalizers may be left")
    })
}

/// Continues after a failure. The FelixStreams of another operator's clusters keep their finalizers.
async fn remove_all(client: &Client, args: &RemoveFinalizersArgs) -> Result<(), kube::Error> {
    let scope = Scope::new(&args.watch_namespaces, client.default_namespace());
    let watched: Vec<Option<&str>> = match &scope {
        Scope::All => vec![None],
        Scope::Namespaces(names) => names.iter().map(|name| Some(name.as_str())).collect(),
    };
    let watches = |namespace: &str| {
        watched
            .iter()
            .any(|name| name.is_none_or(|name| name == namespace))
    };
    let is_ours = |stream: &Guarded<FelixStream>| match &stream.0 {
        Ok(stream) => watches(stream.cluster_namespace()),
        Err(_) => watches(&stream.namespace().unwrap_or_default()),
    };
    let mut result = Ok(());
    for namespace in &watched {
        result = result.and(remove_in::<FelixCluster>(client, *namespace, |_| true).await);
    }
    let with_streams = if args.teams { &[None][..] } else { &watched };
    for namespace in with_streams {
        result = result.and(remove_in::<FelixStream>(client, *namespace, is_ours).await);
    }
    result
}

/// Without a namespace, it looks in all.
async fn remove_in<K>(
    client: &Client,
    namespace: Option<&str>,
    is_ours: impl Fn(&Guarded<K>) -> bool,
) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let api: Api<Guarded<K>> = match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    };
    let objects = match api.list(&ListParams::default()).await {
        // The definition was deleted first.
        Err(error) if is_not_found(&error) => return Ok(()),
        listed => listed?,
    };
    let mut result = Ok(());
    for mut object in objects {
        if finalizer::is_present(&object) && is_ours(&object) {
            tracing::info!(kind = %K::kind(&()), object = object.name_any(), namespace = object.namespace(), "removing the finalizer");
            result = result.and(finalizer::write(client, &mut object, false).await);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{k8s::names::FINALIZER, testing::fake_api::FakeApi};

    /// Each object's namespace, its kind, and the namespace of its cluster.
    const OBJECTS: [(&str, &str, &str); 5] = [
        ("ours", "FelixCluster", "ours"),
        ("ours", "FelixStream", "ours"),
        ("shop", "FelixStream", "ours"),
        ("theirs", "FelixCluster", "theirs"),
        ("bank", "FelixStream", "theirs"),
    ];

    fn path((namespace, kind, _): (&str, &str, &str)) -> String {
        let kind = kind.to_lowercase();
        format!("/apis/felix.dev/v1alpha1/namespaces/{namespace}/{kind}s/demo")
    }

    fn installed() -> FakeApi {
        let api = FakeApi::default();
        for object @ (namespace, kind, of_cluster) in OBJECTS {
            let body = json!({
                "apiVersion": "felix.dev/v1alpha1", "kind": kind,
                "metadata": { "name": "demo", "namespace": namespace, "finalizers": ["example.com/other", FINALIZER] },
                "spec": { "storage": { "size": "1Gi" }, "clusterRef": { "name": "demo", "namespace": of_cluster } },
            });
            api.put(&path(object), body);
        }
        api
    }

    async fn remove(api: &FakeApi, watched: &str, teams: bool) -> Result<(), kube::Error> {
        let args = RemoveFinalizersArgs {
            watch_namespaces: vec![watched.to_owned()],
            teams,
        };
        remove_all(&api.client(), &args).await
    }

    fn freed(api: &FakeApi) -> [bool; 5] {
        OBJECTS.map(|object| {
            api.get(&path(object)).unwrap()["metadata"]["finalizers"] == json!(["example.com/other"])
        })
    }

    #[tokio::test]
    async fn only_the_finalizers_of_this_operator_go() {
        for (watched, teams, expected) in [
            ("ours", false, [true, true, false, false, false]),
            ("ours", true, [true, true, true, false, false]),
            ("all", false, [true; 5]),
        ] {
            let api = installed();
            remove(&api, watched, teams).await.unwrap();
            assert_eq!(freed(&api), expected, "{watched} {teams}");
        }
    }

    #[tokio::test]
    async fn a_refusal_is_reported_and_holds_up_no_other_object() {
        let api = installed();
        api.refuse(&format!("PATCH {}", path(OBJECTS[1])), 403, "Forbidden");
        assert!(remove(&api, "ours", true).await.is_err());
        assert_eq!(freed(&api), [true, false, true, false, false]);
    }

    #[tokio::test]
    async fn a_deleted_definition_is_no_failure() {
        let api = installed();
        api.refuse("GET /apis/felix.dev/v1alpha1/felixstreams", 404, "NotFound");
        remove(&api, "ours", true).await.unwrap();
        assert_eq!(freed(&api), [true, false, false, false, false]);
    }
}

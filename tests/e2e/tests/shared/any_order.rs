//! Cluster, stream and the pods of a program may be applied in any order: the program waits, and no pod fails.

use anyhow::{Result, ensure};
use felix_e2e::{Kind, Space, USUAL, await_object, cluster, scenario, stream};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

/// The manifest that users get. `images/build hello` builds its image.
const MANIFEST: &str = include_str!("../../../../examples/hello/pod.yaml");

/// What is applied: the cluster, its stream, or one more pod of the program.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Cluster,
    Stream,
    Pod,
}
use Step::{Cluster, Pod as Program, Stream};

#[test]
fn a_program_waits_for_a_stream_and_then_for_its_cluster() -> Result<()> {
    scenario("order-stream", async |space| {
        apply_all(space, &[Program, Stream, Program, Cluster, Program]).await
    })
}

#[test]
fn a_program_waits_for_a_cluster_and_then_for_its_stream() -> Result<()> {
    scenario("order-cluster", async |space| {
        apply_all(space, &[Program, Cluster, Program, Stream, Program]).await
    })
}

async fn apply_all(space: &Space, steps: &[Step]) -> Result<()> {
    space.install_operator(&[]).await?;
    let manifest = MANIFEST.replace("demo.felix.svc", &format!("demo.{}.svc", space.name));
    let closed = cluster("demo", &json!({ "authentication": null }));
    let mut pods = Vec::new();
    for step in steps {
        match step {
            Cluster => space.apply(Kind::Cluster, &closed).await.map(drop)?,
            Stream => space
                .apply(Kind::Stream, &stream("orders", "demo", &json!({ "class": null })))
                .await
                .map(drop)?,
            Program => {
                let name = format!("hello-{}", pods.len());
                space
                    .apply_manifests(
                        &manifest.replace("  name: hello\nspec:", &format!("  name: {name}\nspec:")),
                    )
                    .await?;
                pods.push(name);
            }
        }
        if *step == Cluster {
            // The next step waits for the broker to serve, so that a program that starts afterwards waits only for the stream.
            space.await_ready(Kind::Cluster, "demo").await?;
        }
    }
    for name in pods {
        let phase = await_object(
            &space.api::<Pod>(),
            &name,
            "the program has ended",
            USUAL,
            |pod| {
                let phase = pod?.status.as_ref()?.phase.clone()?;
                ["Succeeded", "Failed"].contains(&&*phase).then_some(phase)
            },
        )
        .await?;
        ensure!(phase == "Succeeded", "pod {name} ended as {phase}");
    }
    Ok(())
}

//! This machine reaches a cluster through a NodePort, over UDP and TCP, and a certificate follows the address of a load balancer.

use anyhow::{Context, Result, ensure};
use felix_client::{Client, Transport};
use felix_e2e::{Kind, QUICK, SLOW, Space, await_object, cluster, poll, round_trip, scenario, stream};
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use kube::{
    Api,
    api::{ListParams, Patch, PatchParams},
};
use serde_json::{Value, json};

const DEMO: (Kind, &str) = (Kind::Cluster, "demo");
const SERVICE: &str = "demo-outside";

#[test]
fn a_closed_cluster_is_reached_from_outside() -> Result<()> {
    scenario("outside", async |space| {
        space.install_operator(&[]).await?;
        let open = cluster("demo", &json!({ "external": { "type": "LoadBalancer" } }));
        space
            .expect_refusal(Kind::Cluster, &open, "set authentication.type to Token")
            .await?;
        node_port(space).await.context("NodePort")?;
        let container = space.broker_container("demo").await?;
        load_balancer(space).await.context("LoadBalancer")?;
        ensure!(
            space.broker_container("demo").await? == container,
            "the broker was restarted"
        );
        open_again(space).await.context("opening")
    })
}

async fn node_port(space: &Space) -> Result<()> {
    let nodes = Api::<Node>::all(space.client.clone())
        .list(&ListParams::default())
        .await?;
    let addresses = nodes
        .into_iter()
        .filter_map(|node| node.status?.addresses)
        .flatten();
    let hosts: Vec<String> = addresses
        .filter(|entry| entry.type_ == "InternalIP")
        .map(|entry| entry.address)
        .collect();
    let spec =
        json!({ "authentication": { "type": "Token" }, "external": { "type": "NodePort", "names": hosts } });
    space
        .ready_cluster(&cluster("demo", &spec), &[stream("orders", "demo", &json!({}))])
        .await?;
    let ready = space
        .await_condition(DEMO, "ExternalReady", ("True", None), QUICK)
        .await?;
    let address = ready.data["status"]["externalAddress"]
        .as_str()
        .context("no externalAddress")?;
    let ca = space.ca_bundle("demo").await?;
    let client = |address: &str, transport| {
        Client::builder(address)
            .transport(transport)
            .ca_pem(ca.as_bytes())
            .connect_timeout(QUICK)
    };
    // Nodes without the broker forward to it, too.
    for host in &hosts {
        let address = address.replace(&hosts[0], host);
        round_trip(
            &space
                .with_token(client(&address, Transport::Udp), "demo")
                .await?
                .connect()
                .await?,
        )
        .await?;
        eprintln!("outside: published and read through {address}");
    }
    let refusal = client(address, Transport::Udp)
        .connect()
        .await
        .err()
        .context("a client without a token got in")?;
    ensure!(refusal.to_string().contains("token"), "{refusal}");
    eprintln!("outside: without a token: {refusal}");

    // TCP is added at the same port.
    space
        .change(
            Kind::Cluster,
            "demo",
            json!({ "external": { "transport": "both" } }),
        )
        .await?;
    for transport in [Transport::Tcp, Transport::Udp] {
        let client = space.with_token(client(address, transport), "demo").await?;
        // Connections are refused until kube-proxy has the new port.
        let client = poll("a connection", QUICK, async || {
            Ok(Some(client.clone().connect().await?))
        })
        .await?;
        round_trip(&client).await?;
    }
    Ok(())
}

async fn load_balancer(space: &Space) -> Result<()> {
    space
        .change(
            Kind::Cluster,
            "demo",
            json!({ "external": { "type": "LoadBalancer", "names": null } }),
        )
        .await?;
    space
        .await_condition(DEMO, "ExternalReady", ("False", Some("Pending")), QUICK)
        .await?;
    let spec = space
        .api::<Service>()
        .get(SERVICE)
        .await?
        .spec
        .unwrap_or_default();
    ensure!(
        spec.health_check_node_port.is_some(),
        "a cloud has nothing to probe: {spec:?}"
    );
    // No load balancer exists, so clients go to the Service itself, and only expect the name in the certificate.
    let address = space.client_address(SERVICE).await?;
    let connect = async |name: &str| {
        let client = Client::builder(&address)
            .ca_pem(space.ca_bundle("demo").await?)
            .server_name(name);
        round_trip(&space.with_token(client, "demo").await?.connect().await?).await
    };
    for (field, name) in [("ip", "192.0.2.10"), ("hostname", "balancer.example.com")] {
        report_address(space, field, name).await?;
        connect(name).await?;
        eprintln!("outside: externalAddress is {name}:5000, and the certificate has that name");
    }
    ensure!(
        connect("192.0.2.10").await.is_err(),
        "the certificate still has the former address"
    );
    Ok(())
}

/// Writes the Service's status as a cloud would, and waits until the cluster serves under that name.
async fn report_address(space: &Space, field: &str, name: &str) -> Result<()> {
    let parameters = PatchParams::default();
    let status = json!({ "status": { "loadBalancer": { "ingress": [{ field: name }] } } });
    space
        .api::<Service>()
        .patch_status(SERVICE, &parameters, &Patch::Merge(status))
        .await?;
    await_object(
        &space.felix(Kind::Cluster),
        "demo",
        "the new address",
        QUICK,
        |demo| (demo?.data["status"]["externalAddress"] == format!("{name}:5000")).then_some(()),
    )
    .await?;
    // A change of the pod makes the kubelet renew its mounted files now, and not within a minute or two.
    let touch = json!({ "metadata": { "annotations": { "felix-e2e": name } } });
    space
        .api::<Pod>()
        .patch("demo-broker-0", &parameters, &Patch::Merge(touch))
        .await?;
    space
        .await_condition(DEMO, "ExternalReady", ("True", None), SLOW)
        .await
        .map(drop)
}

/// A cloud holds the Service with a finalizer while it takes its load balancer down. The broker then restarts, because its pod
/// was made for a closed cluster.
async fn open_again(space: &Space) -> Result<()> {
    let services = space.api::<Service>();
    let hold = async |finalizers: Value| {
        let patch = Patch::Merge(json!({ "metadata": { "finalizers": finalizers } }));
        services.patch(SERVICE, &PatchParams::default(), &patch).await
    };
    hold(json!(["example.com/load-balancer"])).await?;
    let held = async {
        let open = json!({ "spec": { "authentication": { "type": "None" }, "external": null } });
        space.patch(Kind::Cluster, "demo", &open).await?;
        space
            .await_condition(DEMO, "Ready", ("False", Some("StillExposed")), QUICK)
            .await?;
        ensure!(
            space.connect("demo").await.is_err(),
            "the broker is open while its Service exists"
        );
        Ok(())
    };
    held.await.and(hold(Value::Null).await.map_err(Into::into))?;
    space.await_ready(Kind::Cluster, "demo").await?;
    ensure!(
        services.get_opt(SERVICE).await?.is_none(),
        "the Service is still there"
    );
    round_trip(&space.connect("demo").await?).await
}

//! Networks whose loopback interface carries no more than Ethernet does, or less: clients on the same machine work.

use std::{env, process::Command};

use crate::support::{broker_with, client_of, next_number, publish, within};

/// Sets the interface up and runs the test below in the same network.
const INSIDE: &str =
    "ip link set lo mtu \"$1\" up && exec \"$0\" --exact small_packets::in_a_network_of_its_own --ignored";

#[test]
fn a_loopback_interface_with_the_mtu_of_ethernet_or_less() {
    for mtu in ["1500", "1280"] {
        let mut inside = Command::new("unshare");
        inside
            .args(["--net", "sh", "-c", INSIDE])
            .arg(env::current_exe().unwrap())
            .arg(mtu);
        let printed = inside.output().unwrap();
        let printed = [printed.stdout, printed.stderr].concat();
        let printed = String::from_utf8_lossy(&printed);
        assert!(printed.contains("1 passed"), "with an MTU of {mtu}: {printed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the test above runs it in a network of its own"]
async fn in_a_network_of_its_own() {
    let broker = broker_with(|_| {}).await;
    let client = client_of(&broker).await;
    let mut subscription = within(client.subscribe("orders").open()).await.unwrap();
    publish(&client, 0..10, 100_000).await;
    for number in 0..10 {
        assert_eq!(next_number(&mut subscription).await, number);
    }
    broker.shutdown().await;
}

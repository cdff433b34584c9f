//! The commands that use the admin API.

use crate::support::{BOTH, Broker};

#[tokio::test]
async fn streams_are_listed_with_what_they_keep() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b").ends(0).await;
    for run in BOTH {
        assert_eq!(
            run(&broker, "streams").ends(0).await.rows(4),
            [
                "NAME CLASS SHARDS RECORDS",
                "orders memory 1 0",
                "payments durable 1 2"
            ]
        );
        assert_eq!(
            run(&broker, "streams --json").ends(0).await.json()[1]["shards"][0]["nextOffset"],
            2
        );
    }
}

#[tokio::test]
async fn a_broker_without_peers_is_listed_alone() {
    let broker = Broker::start().await;
    for run in BOTH {
        let brokers = run(&broker, "brokers --json").ends(0).await.json();
        assert!(
            matches!(&brokers[..], [alone] if alone["id"].is_string()),
            "{brokers:?}"
        );
        let rows = run(&broker, "brokers").ends(0).await.rows(5);
        assert!(rows[1].ends_with(" up leader 2 1"), "{rows:?}");
    }
}

#[tokio::test]
async fn clients_are_listed_with_the_transport_that_they_chose() {
    for (line, transport) in [
        ("FELIX_TRANSPORT=TCP tail payments --from earliest", "tcp"),
        (
            "FELIX_TRANSPORT=tcp tail payments --from earliest --transport udp",
            "udp",
        ),
    ] {
        let broker = Broker::start().await;
        let mut tail = broker.felix_with_variables(line);
        broker.felix("publish payments one").ends(0).await;
        assert_eq!(tail.line().await, "one");
        let table = broker.felix("clients").ends(0).await.text;
        let mut rows = table.lines();
        assert!(rows.next().unwrap().ends_with("TRANSPORT"), "{table}");
        // The publisher may still be listed too.
        let is_subscriber = |row: &&str| row.split_whitespace().nth_back(2) == Some("payments");
        assert!(rows.find(is_subscriber).unwrap().ends_with(transport), "{table}");
    }
}

/// An address that refuses TCP and does not answer UDP, for as long as the sockets exist.
fn dead_address() -> (String, (tokio::net::TcpSocket, std::net::UdpSocket)) {
    loop {
        let udp = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = udp.local_addr().unwrap();
        let tcp = tokio::net::TcpSocket::new_v4().unwrap();
        if tcp.bind(address).is_ok() {
            return (address.to_string(), (tcp, udp));
        }
    }
}

#[tokio::test]
async fn of_several_addresses_one_that_is_up_is_used() {
    let broker = Broker::start().await;
    let [(one, _one), (other, _other)] = [(); 2].map(|()| dead_address());
    let down = format!("{one},{other}");
    let line = format!(
        "FELIX_ADDRESS={down},{} FELIX_KEEP_ALIVE=1s publish payments one",
        broker.0.addr()
    );
    broker.felix_with_variables(&line).ends(0).await;
    let line = format!("streams --admin-api {down},{}", broker.0.admin_addr());
    assert!(broker.felix(&line).ends(0).await.text.contains("payments"));
    for line in [
        "publish payments one --timeout 100ms --address",
        "streams --admin-api",
    ] {
        let ended = broker.felix(&format!("{line} {down}")).ends(3).await;
        ended.noted(&one).noted(&other);
    }
    broker
        .felix("publish payments one --keep-alive 1m")
        .ends(2)
        .await
        .noted("--keep-alive");
}

#[tokio::test]
async fn failures_name_the_flag() {
    let broker = Broker::start().await;
    broker
        .felix("streams --admin-api-token-file /dev/null")
        .ends(1)
        .await
        .noted("--admin-api-token-file");
    broker
        .felix("streams --server-name other")
        .ends(1)
        .await
        .noted("--server-name");
    broker
        .felix("tail orders --transport quic")
        .ends(2)
        .await
        .noted("tcp");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!(
        "streams --timeout 100ms --admin-api {}",
        silent.local_addr().unwrap()
    );
    let ended = broker.felix(&line).ends(3).await.noted("--admin-api");
    ended.noted(&silent.local_addr().unwrap().to_string());
}

#[tokio::test]
async fn the_systems_cas_are_trusted_on_request_and_never_for_the_admin_api() {
    let broker = Broker::start().await;
    let other = Broker::start().await;
    let [right, wrong] = [&broker, &other].map(|broker| broker.0.data_dir().join("tls/ca.crt"));
    let right = right.display();
    let wrong = wrong.display();
    for (system, line, code) in [
        (
            &right,
            "publish orders a --system-cas --data-dir /nowhere".to_owned(),
            0,
        ),
        (
            &right,
            format!("FELIX_SYSTEM_CAS=1 publish orders a --ca {wrong}"),
            0,
        ),
        (&right, format!("publish orders a --ca {wrong}"), 1),
        (&wrong, "publish orders a --system-cas".to_owned(), 1),
        (&wrong, format!("publish orders a --system-cas --ca {right}"), 0),
        (&right, format!("streams --system-cas --ca {wrong}"), 1),
        (&wrong, format!("streams --ca {wrong} --admin-api-ca {right}"), 0),
        (&right, format!("streams --ca {right} --admin-api-ca {wrong}"), 1),
    ] {
        let line = format!("SSL_CERT_FILE={system} {line}");
        broker.felix_with_variables(&line).ends(code).await;
    }
    let without_any = broker.felix_with_variables("SSL_CERT_FILE=/dev/null publish orders a --system-cas");
    without_any.ends(1).await.noted("ca-certificates");
}

#[tokio::test]
async fn hidden_commands_are_never_suggested() {
    let broker = Broker::start().await;
    broker
        .felix("relai")
        .ends(2)
        .await
        .noted("'reply'")
        .without("relay");
    broker.felix("idl").ends(2).await.without("idle");
}

#[tokio::test]
async fn failures_name_their_stream_once() {
    let broker = Broker::start().await;
    let unnamed = broker.felix("tail orders --name billing").ends(1).await;
    unnamed.noted("felix: stream orders: ");
    for line in [
        "tail nowhere",
        "tail nowhere -g billing",
        "publish nowhere a",
        "request nowhere a",
        "reply nowhere a",
    ] {
        let named = broker.felix(line).ends(1).await;
        named.noted("no stream nowhere").without("stream nowhere: ");
    }
}

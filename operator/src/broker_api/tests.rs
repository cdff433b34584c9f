//! The client against a TLS server that answers as a broker does.

use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;
use crate::testing::fake_broker::{Asked, FakeBroker, HOST, certificates};

fn api(address: SocketAddr, host: &str, ca_bundle: &str, token: &str) -> Result<BrokerApi, BrokerApiError> {
    BrokerApi::new(Endpoint {
        address,
        pod: "uid".to_owned(),
        host: host.to_owned(),
        ca_bundle: ca_bundle.to_owned(),
        token: token.to_owned(),
    })
}

fn always_well(asked: Asked<'_>) -> (u16, Value) {
    assert_eq!((asked.path, asked.token), ("/api/v1/broker", "Bearer secret"));
    let buffer = |granted: i64| json!({ "askedBytes": 8, "grantedBytes": granted });
    let broker = json!({
        "clusterId": "c", "brokerId": "b", "version": "0.1.0", "uptimeSeconds": 7, "catalogueVersion": 3,
        "udpBuffers": { "receive": buffer(4), "send": buffer(8) },
    });
    (200, broker)
}

#[tokio::test]
async fn a_broker_is_asked_with_the_token_and_trusted_by_its_ca() {
    let broker = FakeBroker::start(always_well).await;
    let info = api(broker.address, HOST, &broker.ca, "secret\n")
        .unwrap()
        .broker()
        .await
        .unwrap();
    assert_eq!((info.broker_id.as_str(), info.cluster_id.as_str()), ("b", "c"));
    assert!(info.udp_buffers.receive.is_clamped() && !info.udp_buffers.send.is_clamped());
}

#[tokio::test]
async fn another_ca_and_another_name_are_refused() {
    let broker = FakeBroker::start(always_well).await;
    let (other_ca, ..) = certificates();
    for (host, ca) in [
        (HOST, &other_ca),
        ("demo-broker-9.demo-brokers.ns.svc", &broker.ca),
    ] {
        let error = api(broker.address, host, ca, "secret")
            .unwrap()
            .broker()
            .await
            .unwrap_err();
        assert!(matches!(error, BrokerApiError::Unreachable { .. }), "{error}");
        assert!(
            error.to_string().contains("certificate"),
            "the cause is named: {error}"
        );
    }
    // A bundle of several is enough if one of them is right.
    let bundle = format!("{other_ca}{}", broker.ca);
    api(broker.address, HOST, &bundle, "secret")
        .unwrap()
        .broker()
        .await
        .unwrap();
}

#[tokio::test]
async fn a_broker_that_is_not_there_is_unreachable() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let (ca, ..) = certificates();
    let error = api(address, HOST, &ca, "secret")
        .unwrap()
        .broker()
        .await
        .unwrap_err();
    let error = error.to_string();
    assert!(
        error.contains(HOST) && error.contains("refused"),
        "the cause is named: {error}"
    );
}

#[tokio::test]
async fn refusals_keep_the_brokers_words() {
    let broker = FakeBroker::start(|asked| match (asked.method, asked.path) {
        ("GET", "/api/v1/streams/none") => (404, json!({ "code": "NotFound", "message": "no such stream" })),
        ("PUT", "/api/v1/streams/orders") => {
            assert_eq!(asked.body, json!({ "owner": "me" }));
            (
                409,
                json!({ "code": "OwnedByAnother", "message": "taken", "owner": "FelixStream/ns/a" }),
            )
        }
        ("DELETE", "/api/v1/streams/orders?owner=FelixStream%2Fns%2Fa&catalogueVersion=7") => {
            (200, json!({ "catalogueVersion": 8 }))
        }
        ("DELETE", "/api/v1/streams/orders/owner?owner=FelixStream%2Fns%2Fa&catalogueVersion=8") => {
            (200, json!({ "catalogueVersion": 9, "stream": {} }))
        }
        _ => (500, json!("what?")),
    })
    .await;
    let api = api(broker.address, HOST, &broker.ca, "secret").unwrap();
    assert_eq!(api.stream::<Value>("none").await.unwrap(), None);
    let error = api
        .put_stream::<_, Value>("orders", &json!({ "owner": "me" }))
        .await
        .unwrap_err();
    let BrokerApiError::Refused {
        status: 409, refusal, ..
    } = error
    else {
        panic!("{error}")
    };
    assert_eq!(
        (refusal.code.as_str(), refusal.owner.as_deref()),
        ("OwnedByAnother", Some("FelixStream/ns/a"))
    );
    assert_eq!(
        api.delete_stream("orders", "FelixStream/ns/a", 7)
            .await
            .unwrap()
            .catalogue_version,
        8
    );
    assert_eq!(
        api.release_stream("orders", "FelixStream/ns/a", 8)
            .await
            .unwrap()
            .catalogue_version,
        9
    );
    let (requests, connections) = (broker.take_requests().len(), broker.take_connections());
    // A connection may be free again a moment after its answer is there.
    assert!(requests == 4 && connections <= 2, "{requests} over {connections}");
}

#[test]
fn a_bundle_or_a_name_that_cannot_be_used_is_an_error_that_names_the_broker() {
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let error = api(address, HOST, broken, "t").unwrap_err().to_string();
    assert!(error.contains(HOST) && error.contains("CA bundle"), "{error}");
    assert!(api(address, "not a name", "", "t").is_err());
}

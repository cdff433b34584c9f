//! Tests of connecting: refusals and timeouts are retried, wrong certificates and wrong names are not, and the errors say which
//! case it is.

use std::time::Duration;

use crate::support::{Broker, SHORT_TIMEOUT, STREAM};
use felix_client::{
    Client, ConnectError, ErrorCode, ErrorKind, MetadataError, PublishError, Record, SubscribeError,
};

/// Timeout for an event that never comes if the test fails.
const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn a_broker_that_comes_up_later_is_found() {
    let broker = Broker::start(1).await;
    let builder = broker.builder();
    broker.stop().await;
    let connecting = tokio::spawn(builder.connect());
    let broker = broker.restart().await;
    let client = connecting.await.unwrap().unwrap();
    assert_eq!(client.metadata(STREAM).await.unwrap().shards, 1);
    assert_eq!(client.broker().unwrap().cluster_id, "test-cluster");
    drop(broker);
}

#[tokio::test]
async fn a_restarted_broker_is_found_again_by_all() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    publisher
        .send(Record::new("before"))
        .await
        .unwrap()
        .await
        .unwrap();
    broker.stop().await;
    let during = publisher.send(Record::new("during")).await.unwrap();
    let broker = broker.restart().await;
    assert_eq!(during.await.unwrap().offset, 1);
    assert_eq!(broker.stored(0).len(), 2);
}

#[tokio::test]
async fn there_is_no_broker_while_it_is_unavailable() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let _connecting = client.publisher(STREAM).open().await.unwrap();
    broker.stop().await;
    let gone = async {
        while client.broker().is_some() {
            tokio::task::yield_now().await
        }
    };
    tokio::time::timeout(TIMEOUT, gone).await.unwrap();
    assert!(
        client.transport_stats().is_some(),
        "those of the latest connection"
    );
}

#[tokio::test]
async fn an_answer_that_cannot_be_read_costs_the_connection_alone() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    broker.garble(1);
    assert_eq!(client.metadata(STREAM).await.unwrap().shards, 1);
}

#[tokio::test]
async fn nobody_there_is_a_retry_within_the_timeout() {
    // The socket stays open, or else a broker could get its port.
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let broker = Broker::start(1).await;
    let error = Client::builder(&address.to_string())
        .ca_pem(&broker.ca_pem)
        .connect_timeout(Duration::from_millis(300))
        .connect()
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Retry, "{error}");
    assert!(
        error.to_string().contains("300ms"),
        "it says how long it has waited: {error}"
    );
}

#[tokio::test]
async fn a_wrong_authority_and_a_wrong_name_are_final() {
    let broker = Broker::start(1).await;
    let other = Broker::start(1).await;
    let address = broker.address.to_string();
    let wrong_ca = Client::builder(&address)
        .ca_pem(&other.ca_pem)
        .server_name("localhost");
    let wrong_name = Client::builder(&address)
        .ca_pem(&broker.ca_pem)
        .server_name("elsewhere");
    for builder in [wrong_ca, wrong_name] {
        let error = builder.connect().await.unwrap_err();
        assert!(matches!(error, ConnectError::Tls { .. }), "{error}");
        assert_eq!(error.kind(), ErrorKind::DoNotRetry);
    }
}

#[tokio::test]
async fn an_unknown_stream_and_a_bad_name_are_reported_at_once() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let unknown = client.publisher("nothing").open().await.unwrap_err();
    assert!(
        matches!(
            unknown,
            PublishError::Refused {
                code: ErrorCode::UnknownStream,
                ..
            }
        ),
        "{unknown}"
    );
    let unknown = client.subscribe("nothing").open().await.unwrap_err();
    assert!(
        matches!(
            unknown,
            SubscribeError::Refused {
                code: ErrorCode::UnknownStream,
                ..
            }
        ),
        "{unknown}"
    );
    let unknown = client.metadata("nothing").await.unwrap_err();
    assert!(
        matches!(
            unknown,
            MetadataError::Refused {
                code: ErrorCode::UnknownStream,
                ..
            }
        ),
        "{unknown}"
    );
    assert_eq!(
        client.publisher("not/a/name").open().await.unwrap_err().kind(),
        ErrorKind::DoNotRetry
    );
}

#[tokio::test]
async fn a_record_over_the_limit_is_refused_before_it_leaves() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    let error = publisher
        .send(Record::new(vec![0; (1 << 20) + 1]))
        .await
        .unwrap_err();
    assert!(
        matches!(error, PublishError::RecordTooLarge { limit: 1_048_576, .. }),
        "{error}"
    );
    let largest = publisher.send(Record::new(vec![0; 1 << 20])).await.unwrap();
    assert_eq!(largest.await.unwrap().offset, 0);
}

#[tokio::test]
async fn an_aborted_client_fails_what_is_open_and_takes_nothing() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    broker.silent(true);
    let in_flight = publisher.send(Record::new("x")).await.unwrap();
    broker.received(1).await;
    client.abort().await;
    let error = in_flight.await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unknown, "it is stored: {error}");
    let error = publisher.send(Record::new("y")).await.unwrap_err();
    assert!(matches!(error, PublishError::Closed), "{error}");
    let error = client.publisher(STREAM).open().await.unwrap_err();
    assert!(matches!(error, PublishError::Closed), "{error}");
    assert!(matches!(
        client.metadata(STREAM).await,
        Err(MetadataError::Connect(ConnectError::Closed))
    ));
}

#[tokio::test]
async fn silence_beyond_the_delivery_timeout_is_an_unknown_outcome() {
    let broker = Broker::start(1).await;
    let client = broker
        .builder()
        .delivery_timeout(SHORT_TIMEOUT)
        .connect()
        .await
        .unwrap();
    let publisher = client.publisher(STREAM).open().await.unwrap();
    broker.silent(true);
    let error = publisher.send(Record::new("x")).await.unwrap().await.unwrap_err();
    assert!(matches!(error, PublishError::TimedOut { .. }), "{error}");
    assert_eq!(error.kind(), ErrorKind::Unknown);
    broker.silent(false);
    publisher.send(Record::new("y")).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn closing_ends_also_what_was_open_before_the_control_stream_ended() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    broker.garble(1);
    client.metadata(STREAM).await.unwrap();
    client.close().await;
    let next = tokio::time::timeout(TIMEOUT, subscription.next()).await.unwrap();
    assert!(next.unwrap().is_none());
}

#[tokio::test]
async fn an_idle_connection_is_pinged_at_the_chosen_interval() {
    let broker = Broker::start(1).await;
    let builder = broker.builder().keep_alive(Duration::from_millis(100));
    let client = builder.connect().await.unwrap();
    let sent = || client.transport_stats().unwrap().sent_packets;
    // By default, these would take several minutes.
    let wanted = sent() + 25;
    let pinged = async {
        while sent() < wanted {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, pinged).await.unwrap();
}

#[tokio::test]
async fn a_broker_before_0_7_is_refused_with_the_remedy() {
    /// What a broker of 0.6.0 without peers has in its welcome.
    const FEATURES_OF_0_6: u64 = 0x0002_eff3;
    let broker = Broker::start(1).await;
    broker.offer_features(FEATURES_OF_0_6);
    let error = broker.builder().connect().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DoNotRetry);
    let remedy = "needs a broker of 0.7.0 or later; upgrade the one at 127.0.0.1:";
    assert!(error.to_string().contains(remedy), "{error}");
}

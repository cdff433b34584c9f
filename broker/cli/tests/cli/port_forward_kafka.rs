//! `kubectl felix port-forward --kafka`. The stand-in for kubectl names the brokers' own ports, and the crate kafka-protocol is the client.

use std::{fs, io, time::Duration};

use bytes::{Bytes, BytesMut};
use felix_broker::settings::Settings;
use kafka_protocol::{
    ResponseError,
    messages::{
        ApiKey, FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest, MetadataResponse,
        ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader, SaslHandshakeRequest,
        SaslHandshakeResponse,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::{Decodable, Encodable, StrBytes},
    records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType},
};
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    port_forward::{Site, has_ended, until, variables},
    support::{Running, in_time},
    tokens::{authenticate, token, token_for},
};

const SERVICE: &str = "demo.felix.svc";

/// A single broker, which the Service and the pod demo-broker-0 lead to.
async fn site(kafka: Value, set: impl FnOnce(&mut Settings)) -> Site {
    let site = Site::start_with(SERVICE, |settings| {
        settings.kafka_bind = Some(([127, 0, 0, 1], 0).into());
        settings.kafka_plaintext = kafka["plaintext"].as_bool();
        settings.kafka_advertised_address = Some(format!("{SERVICE}:9092"));
        set(settings);
    })
    .await;
    fs::write(site.file("spec"), json!({ "kafka": kafka }).to_string()).unwrap();
    lead(&site, "demo", &site);
    lead(&site, "demo-broker-0", &site);
    site
}

/// Lets a Service or pod of `site` lead to the broker of `to`.
fn lead(site: &Site, name: &str, to: &Site) {
    let address = to.broker.0.kafka_addr().unwrap().to_string();
    fs::write(site.file(&format!("kafka-{name}")), address).unwrap();
}

/// Also returns the bootstrap address.
async fn forward(site: &Site) -> (Running, String) {
    let mut forward = site.forward("--kafka --json --context kafka");
    let address = variables(&mut forward).await.remove("KAFKA_BOOTSTRAP_SERVERS");
    (forward, address.unwrap())
}

async fn stop(forward: Running) {
    forward.ctrl_c();
    forward.ends(130).await;
}

pub(crate) struct Kafka(TcpStream);

impl Kafka {
    /// The reset of a refused connection may come before `connect` has returned.
    async fn ask(address: &str) -> io::Result<(Self, MetadataResponse)> {
        let mut kafka = Self(in_time(TcpStream::connect(address)).await?);
        let metadata = kafka.metadata().await?;
        Ok((kafka, metadata))
    }

    pub(crate) async fn connect(address: &str) -> Self {
        Self(in_time(TcpStream::connect(address)).await.unwrap())
    }

    /// All requests have the correlation id that the plugin uses for its own.
    async fn send(&mut self, api: ApiKey, version: i16, request: &impl Encodable) -> io::Result<()> {
        let header = RequestHeader::default().with_request_api_key(api as i16);
        let mut bytes = BytesMut::new();
        header
            .with_request_api_version(version)
            .encode(&mut bytes, api.request_header_version(version))
            .unwrap();
        request.encode(&mut bytes, version).unwrap();
        let frame = [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), &bytes[..]].concat();
        in_time(self.0.write_all(&frame)).await
    }

    async fn call<R: Decodable>(
        &mut self,
        api: ApiKey,
        version: i16,
        request: &impl Encodable,
    ) -> io::Result<R> {
        self.send(api, version, request).await?;
        let mut bytes = vec![0; in_time(self.0.read_u32()).await? as usize];
        in_time(self.0.read_exact(&mut bytes)).await?;
        let mut bytes = Bytes::from(bytes);
        ResponseHeader::decode(&mut bytes, api.response_header_version(version)).unwrap();
        Ok(R::decode(&mut bytes, version).unwrap())
    }

    async fn metadata(&mut self) -> io::Result<MetadataResponse> {
        let request = MetadataRequest::default().with_topics(None);
        self.call(ApiKey::Metadata, 13, &request).await
    }

    /// The address of the only broker.
    async fn broker(&mut self) -> String {
        let broker = self.metadata().await.unwrap().brokers.remove(0);
        assert_eq!(broker.host.as_str(), "127.0.0.1");
        format!("127.0.0.1:{}", broker.port)
    }

    async fn produce(&mut self, bytes: usize) -> Result<i64, ResponseError> {
        self.produced(&produce(-1, bytes)).await
    }

    /// The base offset of the request's only batch.
    pub(crate) async fn produced(&mut self, request: &ProduceRequest) -> Result<i64, ResponseError> {
        let response = self.call(ApiKey::Produce, 8, request).await;
        let response: ProduceResponse = response.unwrap();
        let partition = &response.responses[0].partition_responses[0];
        ResponseError::try_from_code(partition.error_code).map_or(Ok(partition.base_offset), Err)
    }
}

fn produce(acks: i16, bytes: usize) -> ProduceRequest {
    let record = Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence: -1,
        timestamp: 1_800_000_000_000,
        key: None,
        value: Some(vec![b'x'; bytes].into()),
        headers: Default::default(),
    };
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    let mut batch = BytesMut::new();
    RecordBatchEncoder::encode(&mut batch, &[record], &options).unwrap();
    produce_batch("orders", acks, batch.freeze())
}

pub(crate) fn produce_batch(topic: &'static str, acks: i16, batch: Bytes) -> ProduceRequest {
    let topic = TopicProduceData::default()
        .with_name(StrBytes::from(topic).into())
        .with_partition_data(vec![PartitionProduceData::default().with_records(Some(batch))]);
    let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(60_000);
    request.with_topic_data(vec![topic])
}

#[tokio::test]
async fn a_plain_client_gets_the_rights_of_the_token_and_its_renewal() {
    let site = site(json!({}), |_| {}).await;
    let (mut open, _) = forward(&site).await;
    open.await_note("can use this port, and so every stream").await;
    stop(open).await;

    authenticate(&site.broker, "token").await;
    let spec = json!({ "kafka": {}, "authentication": { "type": "Token" } });
    fs::write(site.file("spec"), spec.to_string()).unwrap();
    fs::write(site.file("token"), token_for("nobody", "felix", 10)).unwrap();
    let (mut forward, bootstrap) = forward(&site).await;
    let warning =
        "every user of this machine can use this port, with the rights of the ServiceAccount felix/default";
    forward.await_note(warning).await;
    let mut kafka = Kafka::connect(&Kafka::connect(&bootstrap).await.broker().await).await;
    assert_eq!(
        kafka.produce(1).await,
        Err(ResponseError::TopicAuthorizationFailed)
    );

    // The same connection logs in again before its token expires.
    fs::write(site.file("token"), token("checkout", "felix")).unwrap();
    let renewed = async {
        while kafka.produce(1).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    in_time(renewed).await;
    let kubectl = site.kubectl().0;
    stop(forward).await;
    site.assert_no_file_is_left();
    until(|| has_ended(kubectl)).await;
}

#[tokio::test]
async fn large_batches_and_those_without_a_response_pass_with_and_without_tls() {
    for plaintext in [false, true] {
        let site = site(json!({ "plaintext": plaintext }), |_| {}).await;
        let (forward, bootstrap) = forward(&site).await;
        let mut kafka = Kafka::connect(&bootstrap).await;
        let address = kafka.broker().await;
        let first = kafka.produce(200_000).await.unwrap();
        kafka.send(ApiKey::Produce, 9, &produce(0, 1)).await.unwrap();
        assert_eq!(kafka.broker().await, address);
        assert_eq!(kafka.produce(1).await, Ok(first + 2));

        let request = FindCoordinatorRequest::default().with_key("billing".into());
        let found: FindCoordinatorResponse = kafka.call(ApiKey::FindCoordinator, 2, &request).await.unwrap();
        assert_eq!(format!("{}:{}", found.host, found.port), address);
        // This response is larger than the head of other messages.
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec!["billing".into(); 2000]);
        let found: FindCoordinatorResponse = kafka.call(ApiKey::FindCoordinator, 4, &request).await.unwrap();
        let last = &found.coordinators[1999];
        assert_eq!(format!("{}:{}", last.host, last.port), address);

        kafka
            .send(ApiKey::Produce, 8, &produce(0, 200_000))
            .await
            .unwrap();
        drop(kafka);
        // The record of a producer that leaves at once takes an offset between the later ones.
        let mut kafka = Kafka::connect(&address).await;
        let mut next = first + 3;
        while kafka.produce(1).await.unwrap() == next {
            next += 1;
            assert!(next < first + 10_000, "the record is lost");
        }
        stop(forward).await;
    }
}

#[tokio::test]
async fn a_broker_has_a_port_of_its_own_that_outlasts_its_pod() {
    let advertise = |settings: &mut Settings| {
        settings.kafka_advertised_address = Some("demo-broker-4.demo-brokers.felix.svc:9092".to_owned());
    };
    let plaintext = json!({ "plaintext": true });
    let fifth = site(plaintext.clone(), advertise).await;
    fifth.broker.stream("only-here", json!({})).await;
    let site = site(plaintext, advertise).await;
    let (mut forward, bootstrap) = forward(&site).await;
    let address = Kafka::connect(&bootstrap).await.broker().await;
    assert!(Kafka::ask(&address).await.is_err());
    forward
        .await_note("pod/demo-broker-4: the pod is not running")
        .await;

    lead(&site, "demo-broker-4", &fifth);
    for _ in 0..2 {
        let reached = async {
            loop {
                if let Ok(reached) = Kafka::ask(&address).await {
                    return reached;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let (mut kafka, metadata) = in_time(reached).await;
        assert_eq!(metadata.topics.len(), 2);
        let (kubectl, arguments) = site.kubectl();
        assert!(
            arguments.ends_with("--address=127.0.0.1 pod/demo-broker-4 0:9092"),
            "{arguments}"
        );
        kill_process(kubectl, Signal::KILL).unwrap();
        assert!(in_time(kafka.0.read_u8()).await.is_err());
    }
    stop(forward).await;
}

#[tokio::test]
async fn a_client_finds_its_broker_again_after_a_restart_of_the_plugin() {
    let site = site(json!({}), |_| {}).await;
    let (first, bootstrap) = forward(&site).await;
    let address = Kafka::connect(&bootstrap).await.broker().await;
    stop(first).await;
    let (_, port) = bootstrap.split_once(':').unwrap();
    let mut second = site.forward(&format!("--kafka --json --context kafka --port {port}"));
    variables(&mut second).await;
    assert_eq!(Kafka::connect(&address).await.broker().await, address);
    stop(second).await;
}

#[tokio::test]
async fn it_takes_the_connections_that_its_limit_of_files_allows_and_names_that_limit() {
    let site = site(json!({}), |_| {}).await;
    let mut forward = site.forward_after("ulimit -Sn 32; ulimit -Hn 168", "--kafka --json --context kafka");
    let bootstrap = &variables(&mut forward).await["KAFKA_BOOTSTRAP_SERVERS"];
    let mut open = Vec::new();
    while let Ok((kafka, _)) = Kafka::ask(bootstrap).await {
        open.push(kafka);
    }
    assert_eq!(open.len(), 20);
    let note = "20 connections are open; raise the hard limit of open files";
    forward.await_note(note).await;
    stop(forward).await;
}

#[tokio::test]
async fn open_connections_go_on_while_no_client_can_be_accepted() {
    let site = site(json!({}), |_| {}).await;
    let (mut forward, bootstrap) = forward(&site).await;
    let (mut open, _) = Kafka::ask(&bootstrap).await.unwrap();
    let plugin = Pid::from_raw(forward.0.id().unwrap().try_into().unwrap());
    let limit = |current| Rlimit {
        current: Some(current),
        maximum: Some(256),
    };
    prlimit(plugin, Resource::Nofile, limit(3)).unwrap();
    let mut waiting = Kafka::connect(&bootstrap).await;
    forward.await_note("a client was not accepted").await;
    // With a pause of a second for each, these would take too long.
    let requests = async {
        for _ in 0..500 {
            open.metadata().await.unwrap();
        }
    };
    in_time(requests).await;
    prlimit(plugin, Resource::Nofile, limit(256)).unwrap();
    waiting.metadata().await.unwrap();
    stop(forward).await;
}

#[tokio::test]
async fn a_client_with_tls_or_sasl_of_its_own_is_refused_in_its_protocol() {
    let site = site(json!({}), |_| {}).await;
    let (mut forward, bootstrap) = forward(&site).await;
    let request = SaslHandshakeRequest::default().with_mechanism("PLAIN".into());
    let mut kafka = Kafka::connect(&bootstrap).await;
    let response: SaslHandshakeResponse = kafka.call(ApiKey::SaslHandshake, 1, &request).await.unwrap();
    assert_eq!(response.error_code, ResponseError::IllegalSaslState.code());
    let advice = "which this port adds itself; set its security.protocol to PLAINTEXT";
    forward.await_note(&format!("tried SASL, {advice}")).await;

    let mut kafka = Kafka::connect(&bootstrap).await;
    kafka.0.write_all(&[22, 3, 1, 0]).await.unwrap();
    let alert = 21;
    assert_eq!(in_time(kafka.0.read_u8()).await.unwrap(), alert);
    forward.await_note(&format!("tried TLS, {advice}")).await;

    let mut kafka = Kafka::connect(&bootstrap).await;
    kafka.0.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    forward.await_note("does not speak Kafka's protocol").await;
    stop(forward).await;
}

#[tokio::test]
async fn what_would_not_work_is_explained_and_the_flag_is_advertised() {
    let site = site(json!({}), |_| {}).await;
    let mut without_flag = site.forward("--context kafka");
    without_flag.await_note("for Kafka's clients, add --kafka").await;
    stop(without_flag).await;

    authenticate(&site.broker, "token").await;
    fs::write(site.file("token"), token("checkout", "another")).unwrap();
    let taken = format!(
        "--context kafka --port {}",
        site.broker.0.kafka_addr().unwrap().port()
    );
    for (flags, words) in [
        (
            "--json",
            "has no spec.kafka; this adds it, and restarts the brokers: kubectl patch",
        ),
        ("--context kafka", "the broker refuses the token"),
        (taken.as_str(), "choose another with --port"),
    ] {
        let ended = site.forward(&format!("--kafka {flags}")).ends(1).await;
        assert_eq!(ended.noted(words).text, "");
        site.assert_no_file_is_left();
    }
}

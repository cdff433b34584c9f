//! A broker inside of a program: its settings, its directory and its tokens.
//!
//! Settings are made from their defaults, because there will be more of them.

use std::{convert::Infallible, error::Error, fs, net::SocketAddr, path::Path, time::Duration};

use felix_access::testing::TestKey;
use felix_broker::{
    Addresses, Authentication, AuthenticationMode, DataDirError, EmbeddedBroker, EmbeddedConfig,
    EmbeddedError, FullStreamSpec, Kubernetes, LaneThreads, OverloadPolicy, RetentionSpec, Right, Rule,
    Server, SlowSubscriberPolicy, SlowSubscriberSpec, StartError, StreamClass, StreamSpec, TokenError,
    embedded, logging, reference,
    settings::{self, Bytes, Invocation, LogFormat, LogLevel, Millis, Settings, SettingsError},
};
use felix_client::{
    Builder, Client, ErrorCode, ErrorKind, Position, Record, Start, SubscribeError, Subscription,
};
use serde_json::json;

use super::support::{PATIENCE, connect, memory, next_record, within};

async fn start_in(data_dir: &Path) -> EmbeddedBroker {
    let config = EmbeddedConfig {
        data_dir: Some(data_dir.to_owned()),
        ..EmbeddedConfig::default()
    };
    embedded(config).await.unwrap()
}

fn client_of(broker: &EmbeddedBroker) -> Builder {
    Client::builder(&broker.addr().to_string())
        .ca_file(broker.data_dir().join("tls/ca.crt"))
        .server_name("localhost")
        .connect_timeout(PATIENCE)
}

async fn next_value(subscription: &mut Subscription) -> Vec<u8> {
    next_record(subscription).await.value.to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_is_embedded_with_settings_and_a_directory() {
    let directory = tempfile::tempdir().unwrap();
    let settings = Settings {
        cluster_id: Some("shop".to_owned()),
        max_record_bytes: Bytes(1000),
        shutdown_drain_timeout_ms: Millis(Duration::from_millis(100)),
        log_format: LogFormat::Json,
        ..EmbeddedConfig::default().settings
    };
    let config = EmbeddedConfig {
        data_dir: Some(directory.path().to_owned()),
        settings,
    };
    let broker = embedded(config.clone()).await.unwrap();
    assert_eq!(broker.data_dir(), directory.path());
    let Addresses { quic, metrics, admin } = broker.addresses();
    assert_eq!((quic, admin), (broker.addr(), broker.admin_addr()));
    assert!(metrics.port() != 0 && broker.admin_token().len() >= 16);
    assert!(broker.metrics_text().contains("felix_"));
    let spec = StreamSpec {
        class: StreamClass::Memory,
        shards: 2,
        ring_bytes: 1 << 20,
        overload: OverloadPolicy::Shed,
        slow_subscriber: SlowSubscriberSpec {
            policy: SlowSubscriberPolicy::Block,
            window_bytes: 1 << 16,
            allow_block: true,
        },
    };
    spec.check().unwrap();
    assert_eq!(spec.immutable_difference(&memory()), Some("spec.shards"));
    broker.create_stream("orders", spec).await.unwrap();
    let client = connect(&broker).await;
    assert_eq!(client.broker().unwrap().cluster_id, "shop");
    assert_eq!(within(client.metadata("orders")).await.unwrap().shards, 2);
    assert!(matches!(
        broker.create_stream("no name", memory()).await,
        Err(EmbeddedError::Name(_))
    ));
    assert!(matches!(
        broker.delete_stream("unknown").await,
        Err(EmbeddedError::Catalogue(_))
    ));
    let second = embedded(config).await.map(|_| ()).unwrap_err();
    assert!(
        matches!(
            second,
            EmbeddedError::Start(StartError::DataDir(DataDirError::Locked { .. }))
        ),
        "{second}"
    );
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_runs_on_threads_of_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let settings = Settings {
        data_dir: directory.path().to_owned(),
        quic_bind: any,
        metrics_bind: any,
        admin_bind: any,
        ..Settings::defaults()
    };
    let lanes = LaneThreads::start(Some(1)).unwrap();
    let background = tokio::runtime::Handle::current();
    let server = Server::start(settings, lanes.handles(), &background)
        .await
        .unwrap();
    let ca = fs::read(server.ca_file().unwrap()).unwrap();
    let builder = Client::builder(&server.addresses().quic.to_string());
    within(builder.ca_pem(ca).server_name("localhost").connect())
        .await
        .unwrap();
    assert_eq!((server.lanes(), server.data_dir()), (1, directory.path()));
    tokio::select! {
        biased;
        () = server.lane_lost() => panic!("the lane is there"),
        () = std::future::ready(()) => (),
    }
    within(server.shutdown()).await;
}

#[test]
fn settings_are_read_as_the_binary_reads_them() {
    let line = ["felix-broker", "--lanes", "2", "--print-config"];
    let flags = settings::command().try_get_matches_from(line).unwrap();
    let variables = [("FELIX_LOG_LEVEL".into(), "debug".into())];
    let Invocation {
        settings,
        print_config,
    } = settings::read(&flags, variables).unwrap();
    assert_eq!((settings.lanes, print_config), (Some(2), true));
    assert!(settings.to_yaml().contains("log_level: debug"));
    let error = settings::read(&flags, [("FELIX_UNKNOWN".into(), "1".into())]).unwrap_err();
    assert!(matches!(error, SettingsError::UnknownVariable { .. }), "{error}");
    assert!(reference::settings_page().contains("lanes"));
    assert!(reference::metrics_page().contains("felix_"));
    assert_eq!(
        (settings::SAFE_MTU, settings::LARGEST_MTU, settings::MAX_LANES),
        (1200, 6500, 64)
    );
    assert_eq!(
        (settings::MIN_MEMORY_BUDGET, settings::MAX_RECORD_BYTES),
        (32 << 20, 16 << 20)
    );
    let _: fn(LogFormat, LogLevel) = logging::start;
}

#[tokio::test]
async fn errors_of_an_embedded_broker_name_the_place() {
    let missing = Path::new("/no/such/token");
    let mut config = EmbeddedConfig::default();
    config.settings.admin_token_file = Some(missing.to_owned());
    let error = embedded(config).await.map(|_| ()).unwrap_err();
    let EmbeddedError::Start(StartError::Token(TokenError::File { path, .. })) = &error else {
        panic!("{error}")
    };
    assert_eq!(path, missing);
    let _: &(dyn Error + Send + Sync) = &error;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_names_and_saved_positions_outlive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let (data, saved) = (folder.path().join("data"), folder.path().join("position"));
    let broker = start_in(&data).await;
    let spec = FullStreamSpec {
        class: StreamClass::Durable,
        retention: Some(RetentionSpec {
            age_seconds: Some(3600),
            bytes: Some(1 << 30),
        }),
        ..FullStreamSpec::default()
    };
    broker.put_stream("payments", spec).await.unwrap();
    let client = within(client_of(&broker).ready_timeout(PATIENCE).connect())
        .await
        .unwrap();
    let publisher = within(client.publisher("payments").open()).await.unwrap();
    for value in ["one", "two", "three"] {
        within(within(publisher.send(Record::new(value))).await.unwrap())
            .await
            .unwrap();
    }
    let billing = client
        .subscribe("payments")
        .name("billing")
        .start(Start::Earliest);
    let mut billing = within(billing.open()).await.unwrap();
    assert_eq!(next_value(&mut billing).await, b"one");
    within(billing.commit()).await.unwrap();
    assert_eq!(next_value(&mut billing).await, b"two");
    assert!(Position::load(&saved).unwrap().is_none());
    billing.position().save(&saved).unwrap();
    drop((billing, publisher, client));
    within(broker.shutdown()).await;

    let mut report = Vec::new();
    assert!(felix_broker::check(&data, &mut report).unwrap());
    let broker = start_in(&data).await;
    let client = within(client_of(&broker).connect()).await.unwrap();
    let mut billing = within(client.subscribe("payments").name("billing").open())
        .await
        .unwrap();
    assert_eq!(next_value(&mut billing).await, b"two");
    let position = Position::load(&saved).unwrap().unwrap();
    assert_eq!(Vec::from_iter(position.offsets()), [2]);
    let mut resumed = within(client.subscribe("payments").resume(position).open())
        .await
        .unwrap();
    assert_eq!(next_value(&mut resumed).await, b"three");
    assert!(matches!(
        within(resumed.commit()).await,
        Err(SubscribeError::NotNamed)
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_from_a_file_or_a_function_gives_the_rights_of_its_rules() {
    const KEY: TestKey = TestKey("known");
    const ISSUER: &str = "https://issuer.invalid";
    let folder = tempfile::tempdir().unwrap();
    let broker = start_in(&folder.path().join("data")).await;
    let authentication = Authentication {
        mode: AuthenticationMode::Token,
        kubernetes: Some(Kubernetes {
            issuer: ISSUER.to_owned(),
            audience: "felix".to_owned(),
            keys: vec![KEY.jwk()],
        }),
        ..Authentication::default()
    };
    broker.set_authentication(authentication).await.unwrap();
    let rule = Rule {
        service_account: Some("shop/checkout".to_owned()),
        may: vec![Right::Publish],
        ..Rule::default()
    };
    let spec = FullStreamSpec {
        class: StreamClass::Memory,
        access: Some(vec![rule]),
        ..FullStreamSpec::default()
    };
    broker.put_stream("orders", spec).await.unwrap();

    let in_an_hour = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600;
    let token = KEY.sign(&json!({"iss": ISSUER, "aud": "felix", "sub": "system:serviceaccount:shop:checkout", "exp": in_an_hour}));
    let file = folder.path().join("token");
    fs::write(&file, &token).unwrap();
    let fetch = move || std::future::ready(Ok::<_, Infallible>(token.clone()));
    for builder in [
        client_of(&broker).token_file(file),
        client_of(&broker).token_from(fetch),
    ] {
        let client = within(builder.connect()).await.unwrap();
        let publisher = within(client.publisher("orders").open()).await.unwrap();
        within(within(publisher.send(Record::new("one"))).await.unwrap())
            .await
            .unwrap();
        let refused = within(client.subscribe("orders").open())
            .await
            .map(drop)
            .unwrap_err();
        assert!(
            matches!(
                refused,
                SubscribeError::Refused {
                    code: ErrorCode::Forbidden,
                    ..
                }
            ),
            "{refused}"
        );
    }
    let refused = within(client_of(&broker).connect()).await.map(drop).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::DoNotRetry);
}

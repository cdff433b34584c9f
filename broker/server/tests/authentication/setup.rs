//! A broker that asks for tokens, tokens for it, and clients that send them.

use std::{future::ready, time::Duration};

use bytes::Bytes;
use felix_access::testing::TestKey;
use felix_broker::{EmbeddedBroker, EmbeddedConfig, embedded};
use felix_client::Client;
use felix_wire::{
    AuthMethod, ErrorCode, Frame, Hello, MetadataRequest, REQUIRED_FEATURES, RenewToken, StreamName, VERSION,
};
use hyper::Method;
use quinn::{Connection, ConnectionError, Endpoint, RecvStream, SendStream};
use serde_json::{Value, json};

use crate::support::{STREAM, TIMEOUT, http::Api, metric, wire, within};

/// The initial time of the broker's clock, in seconds since 1970.
pub(crate) const NOW: u64 = 1_800_000_000;
pub(crate) const HOUR: u64 = 3600;
pub(crate) const KEY: TestKey = TestKey("first");
pub(crate) const CHECKOUT: &str = "shop/checkout";
pub(crate) const BOTH: &[&str] = &["publish", "subscribe"];

pub(crate) fn document(mode: &str) -> Value {
    json!({"type": mode, "kubernetes": {"issuer": "https://kubernetes.test", "audience": "demo.felix.svc", "keys": [KEY.jwk()]}})
}

pub(crate) fn claims(account: &str) -> Value {
    let subject = format!("system:serviceaccount:{}", account.replace('/', ":"));
    json!({"iss": "https://kubernetes.test", "aud": ["demo.felix.svc"], "sub": subject, "exp": NOW + HOUR})
}

/// An object with one field changed, or left out if `value` is null.
pub(crate) fn with(mut object: Value, field: &str, value: impl Into<Value>) -> Value {
    object[field] = value.into();
    object
        .as_object_mut()
        .unwrap()
        .retain(|_, value| !value.is_null());
    object
}

pub(crate) fn token(account: &str) -> String {
    KEY.sign(&claims(account))
}

pub(crate) fn rule(account: &str, may: &[&str]) -> Value {
    json!({"serviceAccount": account, "may": may})
}

/// A broker whose clock stands at [`NOW`].
pub(crate) async fn start(change: impl FnOnce(&mut EmbeddedConfig)) -> EmbeddedBroker {
    let mut config = EmbeddedConfig::default();
    change(&mut config);
    let broker = embedded(config).await.unwrap();
    broker.set_time(NOW);
    broker
}

/// A broker that asks for tokens. Its stream has this spec, and is open to the namespace `shop`.
pub(crate) async fn closed_broker(spec: Value) -> EmbeddedBroker {
    let broker = start(|_| {}).await;
    set_document(&broker, document("token")).await;
    put_stream(&broker, with(spec, "access", [rule("shop/*", BOTH)])).await;
    broker
}

pub(crate) async fn set_document(broker: &EmbeddedBroker, document: Value) {
    broker
        .set_authentication(serde_json::from_value(document).unwrap())
        .await
        .unwrap();
}

pub(crate) async fn put_stream(broker: &EmbeddedBroker, spec: Value) {
    broker
        .put_stream(
            STREAM,
            serde_json::from_value(crate::support::memory_unless_named(spec)).unwrap(),
        )
        .await
        .unwrap();
}

pub(crate) async fn set_rules(broker: &EmbeddedBroker, rules: &[Value]) {
    let spec = get(broker, "streams/orders").await["stream"]["spec"].take();
    put_stream(broker, with(spec, "access", rules)).await;
}

pub(crate) fn api(broker: &EmbeddedBroker) -> Api {
    Api {
        address: broker.admin_addr(),
        ca_pem: broker.ca_pem().to_vec(),
        token: broker.admin_token().to_owned(),
    }
}

pub(crate) async fn get(broker: &EmbeddedBroker, path: &str) -> Value {
    api(broker)
        .call(Method::GET, &format!("/api/v1/{path}"), None)
        .await
        .1
}

pub(crate) async fn put(broker: &EmbeddedBroker, path: &str, body: Value) -> (u16, Value) {
    api(broker)
        .call(Method::PUT, &format!("/api/v1/{path}"), Some(body))
        .await
}

/// How many tokens had this result.
pub(crate) fn counted(broker: &EmbeddedBroker, result: &str) -> u64 {
    metric(
        &broker.metrics_text(),
        &format!("felix_authentications_total{{result=\"{result}\"}}"),
    )
    .unwrap()
}

/// Polls until the condition holds.
pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    within(async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

pub(crate) async fn client_as(broker: &EmbeddedBroker, account: &str) -> Client {
    let token = token(account);
    let builder = crate::support::builder(broker.addr(), broker.ca_pem()).connect_timeout(TIMEOUT);
    builder
        .token_from(move || ready(Ok::<_, String>(token.clone())))
        .connect()
        .await
        .unwrap()
}

/// Code and message of a refusal.
pub(crate) type Refusal = (ErrorCode, String);

/// A raw client connection that the broker has accepted. It never reconnects.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) connection: Connection,
    control: (SendStream, RecvStream),
    _endpoint: Endpoint,
}

pub(crate) async fn hello(broker: &impl wire::Target, token: impl AsRef<[u8]>) -> Result<Peer, Refusal> {
    let (endpoint, connection) = wire::connect(broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    let features = REQUIRED_FEATURES;
    let hello = Frame::Hello(Hello {
        min_version: VERSION,
        max_version: VERSION,
        features,
        agent: "two\nlines".into(),
        auth: AuthMethod::Token,
        token: Bytes::copy_from_slice(token.as_ref()),
    });
    within(send.write_all(&wire::encoded(&hello))).await.unwrap();
    let Some(response) = wire::try_read_frame(&mut recv).await else {
        // On a busy machine our last packets come when the broker has forgotten the connection. It answers them with a reset, and
        // quinn keeps only the later reason.
        if connection.close_reason() == Some(ConnectionError::Reset)
            && connection.stats().frame_rx.connection_close > 0
        {
            return Box::pin(self::hello(broker, token)).await;
        }
        return Err(closed(&connection).await);
    };
    assert!(matches!(response, Frame::Welcome(welcome) if welcome.features == features));
    Ok(Peer {
        connection,
        control: (send, recv),
        _endpoint: endpoint,
    })
}

/// Waits until the broker closes a connection.
pub(crate) async fn closed(connection: &Connection) -> Refusal {
    let end = within(connection.closed()).await;
    let ConnectionError::ApplicationClosed(close) = end else {
        panic!("the broker did not close the connection: {end:?}");
    };
    let code = ErrorCode::from_wire(close.error_code.into_inner().try_into().unwrap());
    (code, String::from_utf8(close.reason.to_vec()).unwrap())
}

/// The next frame, unless it is an error.
pub(crate) async fn response(recv: &mut RecvStream) -> Result<Frame, Refusal> {
    let frame = wire::read_frame(recv).await;
    if let Frame::Error(error) = frame {
        Err((error.code, error.message))
    } else {
        Ok(frame)
    }
}

/// The code of a refusal, if it is one.
pub(crate) fn code<T>(outcome: Result<T, Refusal>) -> Option<ErrorCode> {
    outcome.err().map(|(code, _)| code)
}

impl Peer {
    pub(crate) async fn ask(&mut self, request: Frame) -> Result<Frame, Refusal> {
        within(self.control.0.write_all(&wire::encoded(&request)))
            .await
            .unwrap();
        response(&mut self.control.1).await
    }

    pub(crate) async fn metadata(&mut self) -> Result<Frame, Refusal> {
        let stream = StreamName::new(STREAM).unwrap();
        self.ask(Frame::MetadataRequest(MetadataRequest { stream })).await
    }

    pub(crate) async fn renew(&mut self, token: String) -> Result<Frame, Refusal> {
        self.ask(Frame::RenewToken(RenewToken { token: token.into() }))
            .await
    }

    pub(crate) async fn open(&self, first: Frame) -> Result<(SendStream, RecvStream), Refusal> {
        let (mut send, mut recv) = within(self.connection.open_bi()).await.unwrap();
        within(send.write_all(&wire::encoded(&first))).await.unwrap();
        response(&mut recv).await.map(|_| (send, recv))
    }
}

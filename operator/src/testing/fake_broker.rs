//! A fake admin API of a broker for tests. It serves TLS with its own CA, and records connections and requests.

use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response, body::Incoming, header, service::service_fn};
use hyper_util::rt::TokioIo;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::{
    ServerConfig,
    pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer},
};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// The host name in its certificate.
pub(crate) const HOST: &str = "demo-broker-0.demo-brokers.ns.svc";

/// One request.
pub(crate) struct AdminRequest<'a> {
    /// The ordinal of the addressed pod. One fake stands for five brokers.
    pub(crate) ordinal: usize,
    /// For example GET.
    pub(crate) method: &'a str,
    /// The path with the query.
    pub(crate) path: &'a str,
    /// The whole Authorization header.
    pub(crate) token: &'a str,
    /// The JSON body, or null.
    pub(crate) body: Value,
}

/// A running broker.
pub(crate) struct FakeBroker {
    /// Where it listens.
    pub(crate) address: SocketAddr,
    /// Its CA in PEM.
    pub(crate) ca: String,
    /// The key of that CA in PEM.
    pub(crate) ca_key: String,
    seen: Arc<Mutex<Seen>>,
    silent: Arc<AtomicBool>,
}

#[derive(Default)]
struct Seen {
    connections: usize,
    requests: Vec<String>,
}

impl FakeBroker {
    /// Responds to each request with the status and the body that the closure returns.
    pub(crate) async fn start(
        answer: impl Fn(AdminRequest<'_>) -> (u16, Value) + Send + Sync + 'static,
    ) -> Self {
        Self::start_with(certificates(), answer).await
    }

    /// The same with these [`certificates`].
    pub(crate) async fn start_with(
        (ca, ca_key, config): (String, String, ServerConfig),
        answer: impl Fn(AdminRequest<'_>) -> (u16, Value) + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let tls = TlsAcceptor::from(Arc::new(config));
        let seen = Arc::<Mutex<Seen>>::default();
        let silent = Arc::<AtomicBool>::default();
        let answer = Arc::new(answer);
        let counted = seen.clone();
        let hushed = silent.clone();
        tokio::spawn(async move {
            loop {
                let (tcp, _) = listener.accept().await.unwrap();
                // A client that does not trust us hangs up here.
                let Ok(stream) = tls.accept(tcp).await else {
                    continue;
                };
                counted.lock().unwrap().connections += 1;
                let answer = answer.clone();
                let counted = counted.clone();
                let hushed = hushed.clone();
                let service = service_fn(move |request: Request<Incoming>| {
                    let answer = answer.clone();
                    let counted = counted.clone();
                    let hushed = hushed.clone();
                    async move {
                        if hushed.load(Ordering::Relaxed) {
                            std::future::pending::<()>().await;
                        }
                        let (parts, body) = request.into_parts();
                        let body = body.collect().await.unwrap().to_bytes();
                        let path = parts.uri.to_string();
                        counted
                            .lock()
                            .unwrap()
                            .requests
                            .push(format!("{} {path}", parts.method));
                        let (status, answer) = answer(AdminRequest {
                            ordinal: hosts()
                                .iter()
                                .position(|host| parts.headers[header::HOST] == host)
                                .unwrap(),
                            method: parts.method.as_str(),
                            path: &path,
                            token: parts.headers[header::AUTHORIZATION].to_str().unwrap(),
                            body: serde_json::from_slice(&body).unwrap_or_default(),
                        });
                        let answer = Full::new(Bytes::from(answer.to_string()));
                        Ok::<_, Infallible>(Response::builder().status(status).body(answer).unwrap())
                    }
                });
                let serve = hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service);
                tokio::spawn(serve);
            }
        });
        Self {
            address,
            ca,
            ca_key,
            seen,
            silent,
        }
    }

    /// Stops responding to requests.
    pub(crate) fn fall_silent(&self) {
        self.silent.store(true, Ordering::Relaxed);
    }

    /// The number of connections since the last call.
    pub(crate) fn take_connections(&self) -> usize {
        std::mem::take(&mut self.seen.lock().unwrap().connections)
    }

    /// The requests since the last call.
    pub(crate) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.seen.lock().unwrap().requests)
    }
}

/// The response to `GET /api/v1/broker`.
pub(crate) fn broker_info(mode: &Value) -> Value {
    let buffer = json!({ "askedBytes": 1, "grantedBytes": 1 });
    json!({
        "clusterId": "c", "brokerId": "b", "version": env!("CARGO_PKG_VERSION"), "authentication": mode,
        "limits": {}, "finalizedRelease": "0.7.0",
        "udpBuffers": { "receive": buffer, "send": buffer },
    })
}

/// The response to `GET /api/v1/cluster`. `up` says for each broker whether it is up.
pub(crate) fn cluster_view(up: &[bool]) -> Value {
    let member = |(ordinal, up)| json!({ "id": format!("id-{ordinal}"), "name": format!("demo-broker-{ordinal}"), "voter": true, "up": up, "durableShards": 0 });
    let has_majority = up.iter().filter(|up| **up).count() > up.len() / 2;
    let brokers: Vec<Value> = up.iter().enumerate().map(member).collect();
    json!({ "state": "serving", "leader": has_majority.then_some("id-0"), "brokers": brokers })
}

fn hosts() -> [String; 5] {
    ["-0", "-1", "-2", "-3", "-4"].map(|ordinal| HOST.replace("-0", ordinal))
}

/// A CA and its key (PEM), and a server configuration with a certificate of it for [`HOST`] and its peers.
pub(crate) fn certificates() -> (String, String, ServerConfig) {
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca_key = KeyPair::generate().unwrap();
    let ca_pem = ca.self_signed(&ca_key).unwrap().pem();
    let ca_key_pem = ca_key.serialize_pem();
    let key = KeyPair::generate().unwrap();
    let server = CertificateParams::new(hosts()).unwrap();
    let certificate = server.signed_by(&key, &Issuer::new(ca, ca_key)).unwrap();
    let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let provider = felix_tls::provider();
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)
        .unwrap();
    // Each reconcile has new clients, which resume no session.
    config.send_tls13_tickets = 0;
    (ca_pem, ca_key_pem, config)
}

/// A text in base64, for the data of a Secret.
pub(crate) fn in_secret(text: &str) -> Value {
    json!(k8s_openapi::ByteString(text.into()))
}

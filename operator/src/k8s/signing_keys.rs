//! Fetches the issuer and the public keys of ServiceAccount tokens from the API server, and caches them for all clusters.

use std::time::Duration;

use hyper::Request;
use kube::Client;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use crate::k8s::api_error::message;

/// The API server's OpenID discovery document, which names the issuer.
pub(crate) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// The API server's public keys. The `jwks_uri` of the discovery document may be unreachable in a managed Kubernetes.
pub(crate) const KEYS_PATH: &str = "/openid/v1/jwks";

/// How long a result is cached. Each cluster reads it once a minute, and this adds to the delay of a new key.
const SHARED_FOR: Duration = Duration::from_secs(10);
/// Timeout for fetching the keys. It is short, because a changed access rule may be waiting for it.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// What is needed to check the token of a ServiceAccount.
#[derive(Clone, Debug)]
pub(crate) struct Signer {
    /// The claim `iss` of its tokens.
    pub(crate) issuer: String,
    /// JSON Web Keys, which the broker gets unchanged.
    pub(crate) keys: Vec<Value>,
}

/// The result of fetching the keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reading {
    /// The result of the last successful fetch.
    pub(crate) last_good: Option<Signer>,
    /// Why the latest fetch failed.
    pub(crate) failure: Option<String>,
}

/// The cached result and its time.
#[derive(Default)]
pub(crate) struct SigningKeys(Mutex<(Option<Instant>, Reading)>);

impl SigningKeys {
    /// Fetches the keys, unless the cached result is recent.
    pub(crate) async fn read(&self, client: &Client) -> Reading {
        let mut newest = self.0.lock().await;
        let (read_at, reading) = &mut *newest;
        if read_at.is_none_or(|time| time.elapsed() >= SHARED_FOR) {
            reading.failure = match timeout(FETCH_TIMEOUT, fetch(client)).await {
                Ok(Ok(signer)) => {
                    reading.last_good = Some(signer);
                    None
                }
                Ok(Err(failure)) => Some(failure),
                Err(_) => Some(format!("no answer within {FETCH_TIMEOUT:?}")),
            };
            *read_at = Some(Instant::now());
        }
        reading.clone()
    }
}

async fn fetch(client: &Client) -> Result<Signer, String> {
    #[derive(Deserialize)]
    struct Discovery {
        issuer: String,
    }
    #[derive(Deserialize)]
    struct KeySet {
        keys: Vec<Value>,
    }
    let Discovery { issuer } = get(client, DISCOVERY_PATH).await?;
    let KeySet { mut keys } = get(client, KEYS_PATH).await?;
    if issuer.is_empty() || keys.is_empty() {
        return Err("it names no issuer or no key".to_owned());
    }
    // Several API servers may list the same keys in different orders, which is no change.
    keys.sort_by_cached_key(Value::to_string);
    Ok(Signer { issuer, keys })
}

async fn get<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, String> {
    let request = Request::get(path)
        .body(Vec::new())
        .map_err(|error| error.to_string())?;
    let response = client.request(request).await;
    response.map_err(|error| format!("{path}: {}", message(&error)))
}

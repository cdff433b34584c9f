//! The issuer and the public keys of ServiceAccount tokens, as the API server names them. All clusters share one reading.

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

/// Where the API server names the issuer.
pub(crate) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// Where it has the keys. The `jwks_uri` that it names may lead nowhere in a managed Kubernetes.
pub(crate) const KEYS_PATH: &str = "/openid/v1/jwks";

/// How long a reading is shared. Each cluster asks once a minute, so a new key is this much later at worst.
const SHARED_FOR: Duration = Duration::from_secs(10);
/// How long a reading may take. A changed rule may be waiting behind it.
const TIME_LIMIT: Duration = Duration::from_secs(3);

/// What is needed to check the token of a ServiceAccount.
#[derive(Clone, Debug)]
pub(crate) struct Signer {
    /// The claim `iss` of its tokens.
    pub(crate) issuer: String,
    /// JSON Web Keys, which the broker gets unchanged.
    pub(crate) keys: Vec<Value>,
}

/// What is known after a reading.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reading {
    /// The result of the last reading that succeeded.
    pub(crate) last_good: Option<Signer>,
    /// Why the newest reading failed.
    pub(crate) failure: Option<String>,
}

/// The newest reading and its time.
#[derive(Default)]
pub(crate) struct SigningKeys(Mutex<(Option<Instant>, Reading)>);

impl SigningKeys {
    /// Asks the API server, unless that was done a moment ago.
    pub(crate) async fn read(&self, client: &Client) -> Reading {
        let mut newest = self.0.lock().await;
        let (read_at, reading) = &mut *newest;
        if read_at.is_none_or(|time| time.elapsed() >= SHARED_FOR) {
            reading.failure = match timeout(TIME_LIMIT, fetch(client)).await {
                Ok(Ok(signer)) => {
                    reading.last_good = Some(signer);
                    None
                }
                Ok(Err(failure)) => Some(failure),
                Err(_) => Some(format!("no answer within {TIME_LIMIT:?}")),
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
    let answer = client.request(request).await;
    answer.map_err(|error| format!("{path}: {}", message(&error)))
}

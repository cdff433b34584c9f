//! Requests to the admin API as plain JSON, so that tests see statuses and fields exactly as the broker sends them.

use std::net::SocketAddr;

use felix_admin::{Client, Config, Method};
use serde_json::Value;

use super::TIMEOUT;

/// The admin API of a broker.
pub(crate) struct Api {
    pub(crate) address: SocketAddr,
    pub(crate) ca_pem: Vec<u8>,
    pub(crate) token: String,
}

impl Api {
    /// Sends a request, and returns status and JSON of the response.
    pub(crate) async fn call(&self, method: Method, path: &str, body: Option<Value>) -> (u16, Value) {
        let body = body.map_or_else(Vec::new, |body| serde_json::to_vec(&body).unwrap());
        self.call_raw(method, path, body).await
    }

    /// Sends a request with any body. Each call connects anew, because tests restart brokers and replace certificates.
    pub(crate) async fn call_raw(&self, method: Method, path: &str, body: Vec<u8>) -> (u16, Value) {
        let client = Client::new(Config {
            address: &self.address.to_string(),
            server_name: "localhost",
            ca_pem: &self.ca_pem,
            token: &self.token,
            connect_timeout: TIMEOUT,
            request_timeout: TIMEOUT,
        });
        let (status, body) = client.unwrap().send(method, path, body).await.unwrap();
        (status, serde_json::from_slice(&body).unwrap_or(Value::Null))
    }
}

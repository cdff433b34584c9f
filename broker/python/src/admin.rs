//! The client of the admin API. Responses and specs pass as JSON text, so a change keeps the settings that only a newer broker knows.

use std::collections::BTreeMap;

use felix_admin::{Client, Config, Error, PutOptions, PutStream, ResetGroup, Setting, paths};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use serde_json::Value;
use tracing::Dispatch;

use crate::engine::{Engine, Local, duration};
use crate::errors::{FinalError, RetryError, UnknownOutcomeError};
use crate::operation::Operation;

/// The arguments of `felix.Admin`, for one broker.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Options {
    address: String,
    server_name: String,
    ca_pem: Vec<u8>,
    token: String,
    connect_timeout: f64,
    request_timeout: f64,
}

impl Options {
    pub(crate) fn config(&self) -> Config<'_> {
        Config {
            address: &self.address,
            server_name: &self.server_name,
            ca_pem: &self.ca_pem,
            token: &self.token,
            connect_timeout: duration(self.connect_timeout),
            request_timeout: duration(self.request_timeout),
        }
    }
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Admin(Local<Client>);

/// Whether a request whose response is lost may have had an effect.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Access {
    Read,
    Write,
}

#[pymethods]
impl Admin {
    #[new]
    fn new(options: Options) -> PyResult<Self> {
        let client = Client::new(options.config());
        let client = client.map_err(|error| exception(&error, Access::Read))?;
        Ok(Self(Local::new(client, &Engine::start(Dispatch::none())?)))
    }

    fn broker(&self) -> PyResult<Operation> {
        self.get(paths::BROKER.to_owned())
    }

    fn streams(&self) -> PyResult<Operation> {
        self.get(paths::STREAMS.to_owned())
    }

    fn stream(&self, name: &str) -> PyResult<Operation> {
        self.get(paths::stream(name))
    }

    fn groups(&self, stream: &str) -> PyResult<Operation> {
        self.get(paths::groups(stream))
    }

    fn jobs(&self, stream: &str, group: &str, query: &str) -> PyResult<Operation> {
        self.get(format!("{}?{query}", paths::all_jobs(stream, group)))
    }

    fn put_stream(
        &self,
        name: String,
        owner: String,
        version: u64,
        revision: Option<String>,
        spec: &str,
        discard_records: bool,
    ) -> PyResult<Operation> {
        let spec: Value =
            serde_json::from_str(spec).map_err(|error| PyValueError::new_err(error.to_string()))?;
        let request = PutStream {
            owner,
            catalogue_version: Some(version),
            spec,
        };
        self.call(Access::Write, |client| async move {
            let options = PutOptions {
                revision: revision.as_deref(),
                discard_records,
            };
            let response = client.put_stream_with(&name, options, &request).await?;
            Ok(serde_json::json!(response).to_string())
        })
    }

    fn delete_stream(&self, name: String, owner: String) -> PyResult<Operation> {
        self.call(Access::Write, |client| async move {
            let response = client.delete_stream(&name, &owner, None).await?;
            Ok(serde_json::json!(response).to_string())
        })
    }

    fn declare_group(
        &self,
        stream: String,
        name: String,
        changes: &str,
        is_new: bool,
    ) -> PyResult<Operation> {
        let changes: Value =
            serde_json::from_str(changes).map_err(|error| PyValueError::new_err(error.to_string()))?;
        self.call(Access::Write, |client| async move {
            let declared = if is_new {
                client.create_group(&stream, &name, &changes).await?
            } else {
                client.update_group(&stream, &name, &changes).await?
            };
            Ok(serde_json::json!(declared).to_string())
        })
    }

    fn reset_group(
        &self,
        stream: String,
        name: String,
        to: Option<String>,
        offsets: BTreeMap<u32, u64>,
    ) -> PyResult<Operation> {
        self.call(Access::Write, |client| async move {
            client
                .reset_group(&stream, &name, &ResetGroup { to, offsets })
                .await?;
            Ok("{}".to_owned())
        })
    }

    /// Waits before a retry, in a way that suits both interfaces.
    fn pause(&self, seconds: f64) -> PyResult<Operation> {
        let (_, engine) = self.0.get()?;
        Ok(Operation::new(engine, async move {
            tokio::time::sleep(duration(seconds)).await;
            Ok(())
        }))
    }
}

impl Admin {
    fn get(&self, path: String) -> PyResult<Operation> {
        self.call(Access::Read, |client| async move {
            Ok(client.get::<Value>(&path).await?.to_string())
        })
    }

    fn call<F>(&self, access: Access, request: impl FnOnce(Client) -> F) -> PyResult<Operation>
    where
        F: Future<Output = Result<String, Error>> + Send + 'static,
    {
        let (client, engine) = self.0.get()?;
        let response = request(client.clone());
        Ok(Operation::new(engine, async move {
            response.await.map_err(|error| exception(&error, access))
        }))
    }
}

pub(crate) fn exception(error: &Error, access: Access) -> PyErr {
    let message = match error {
        Error::Config { setting, .. } => {
            return PyValueError::new_err(match setting {
                Setting::Address => "address must be host:port, such as 'localhost:8443'",
                Setting::ServerName => "server_name must be a DNS name or an IP address",
                Setting::CaPem => "ca_file or ca_pem must hold a certificate in PEM",
                Setting::Token => "token_file or token must hold the admin token alone",
            });
        }
        Error::Rejected { status: 401, .. } => {
            "the admin API refused the token; check token_file or token".to_owned()
        }
        Error::Rejected { body, .. } => match &body.field {
            Some(field) => format!("{field}: {}", body.message),
            None => body.message.clone(),
        },
        Error::BadRequest { .. }
        | Error::Tls { .. }
        | Error::Unreachable { .. }
        | Error::Timeout { .. }
        | Error::BadResponse { .. } => error.to_string(),
    };
    let arguments = (message, error.code().map(str::to_owned));
    let was_refused = matches!(error, Error::Rejected { body, .. } if body.retry != "unknown");
    if !error.is_retryable() {
        FinalError::new_err(arguments)
    } else if was_refused || access == Access::Read {
        RetryError::new_err(arguments)
    } else {
        UnknownOutcomeError::new_err(arguments)
    }
}

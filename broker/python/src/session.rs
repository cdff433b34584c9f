//! What a client needs before it connects: its engine, and the queues in which log lines and requests for tokens wait for Python.

use std::path::PathBuf;

use felix_client::Builder;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::client::Client;
use crate::engine::{Engine, Local, duration};
use crate::operation::Operation;
use crate::{errors, log};

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Session(Local<Queues>);

struct Queues {
    lines: Mutex<mpsc::Receiver<log::Line>>,
    asking: mpsc::Sender<TokenRequest>,
    requests: Mutex<mpsc::Receiver<TokenRequest>>,
    stopped: CancellationToken,
}

#[pymethods]
impl Session {
    #[new]
    fn new() -> PyResult<Self> {
        let (log, lines) = log::queue();
        let (asking, requests) = mpsc::channel(1);
        let queues = Queues {
            lines: Mutex::new(lines),
            asking,
            requests: Mutex::new(requests),
            stopped: CancellationToken::new(),
        };
        Ok(Self(Local::new(queues, &Engine::start(log)?)))
    }

    fn connect(&self, options: Options) -> PyResult<Operation> {
        let (queues, engine) = self.0.get()?;
        let is_in_background = options.connect_in_background;
        let builder = options.builder(queues.asking.clone())?;
        let owner = engine.clone();
        Ok(Operation::new(engine, async move {
            let client = if is_in_background {
                builder.connect_in_background()
            } else {
                builder.connect().await
            };
            Ok(Client(Local::new(client.map_err(errors::of_connect)?, &owner)))
        }))
    }

    /// Waits for a log line. `None` after `stop`.
    fn next_line(&self, py: Python<'_>) -> PyResult<Option<log::Line>> {
        let (queues, engine) = self.0.get()?;
        Ok(py.detach(|| engine.block_on(queues.next(&queues.lines))))
    }

    /// Waits until the client wants a token. `None` after `stop`.
    fn next_token_request(&self, py: Python<'_>) -> PyResult<Option<TokenRequest>> {
        let (queues, engine) = self.0.get()?;
        Ok(py.detach(|| engine.block_on(queues.next(&queues.requests))))
    }

    fn stop(&self) -> PyResult<()> {
        let (queues, _) = self.0.get()?;
        queues.stopped.cancel();
        Ok(())
    }
}

impl Queues {
    async fn next<T>(&self, queue: &Mutex<mpsc::Receiver<T>>) -> Option<T> {
        let mut queue = queue.lock().await;
        // What was queued before the stop still counts, such as the last warning of dropped records.
        let next = self.stopped.run_until_cancelled(queue.recv()).await;
        next.flatten().or_else(|| queue.try_recv().ok())
    }
}

/// The arguments of `felix.Client`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
struct Options {
    address: String,
    transport: String,
    keep_alive: f64,
    ca_file: Option<PathBuf>,
    ca_pem: Option<Vec<u8>>,
    system_cas: bool,
    server_name: Option<String>,
    token_file: Option<PathBuf>,
    asks_for_tokens: bool,
    /// The user's name and the password.
    login: Option<(String, String)>,
    connect_in_background: bool,
    connect_timeout: f64,
    ready_timeout: f64,
    delivery_timeout: f64,
    agent: Option<String>,
}

impl Options {
    fn builder(self, asking: mpsc::Sender<TokenRequest>) -> PyResult<Builder> {
        const AGENT: &str = concat!("felix-python/", env!("CARGO_PKG_VERSION"));
        let transport = self.transport.parse().map_err(|_| {
            PyValueError::new_err(format!(
                "transport must be 'auto', 'udp' or 'tcp', not '{}'",
                self.transport
            ))
        })?;
        let mut builder = felix_client::Client::builder(&self.address)
            .transport(transport)
            .keep_alive(duration(self.keep_alive))
            .connect_timeout(duration(self.connect_timeout))
            .ready_timeout(duration(self.ready_timeout))
            .delivery_timeout(duration(self.delivery_timeout))
            .agent(self.agent.as_deref().unwrap_or(AGENT));
        if let Some(path) = self.ca_file {
            builder = builder.ca_file(path);
        }
        if let Some(pem) = self.ca_pem {
            builder = builder.ca_pem(pem);
        }
        if self.system_cas {
            builder = builder.system_cas();
        }
        if let Some(name) = self.server_name {
            builder = builder.server_name(&name);
        }
        if let Some(path) = self.token_file {
            builder = builder.token_file(path);
        }
        if let Some((user, password)) = self.login {
            builder = builder.password(&user, &password);
        }
        if self.asks_for_tokens {
            builder = builder.token_from(move || ask_for_token(asking.clone()));
        }
        Ok(builder)
    }
}

async fn ask_for_token(asking: mpsc::Sender<TokenRequest>) -> Result<String, String> {
    let (answer, answered) = oneshot::channel();
    // If the request cannot be sent, it is dropped, and the wait below fails.
    asking.send(TokenRequest(Some(answer))).await.ok();
    answered.await.map_err(|_| "its thread has ended")?
}

/// The client's request for a token, which a Python thread answers.
#[pyclass(module = "felix._native")]
pub(crate) struct TokenRequest(Option<oneshot::Sender<Result<String, String>>>);

#[pymethods]
impl TokenRequest {
    fn give(&mut self, token: String) {
        self.answer(Ok(token));
    }

    fn fail(&mut self, reason: String) {
        self.answer(Err(reason));
    }
}

impl TokenRequest {
    fn answer(&mut self, answer: Result<String, String>) {
        if let Some(waiting) = self.0.take() {
            // The client may have stopped waiting.
            waiting.send(answer).ok();
        }
    }
}

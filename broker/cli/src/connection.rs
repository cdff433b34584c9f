//! Where the broker is, and how each side proves who it is. The defaults fit a broker that was started without flags in this directory.

use std::{
    convert::Infallible,
    future::ready,
    path::{Path, PathBuf},
    sync::OnceLock,
    time::Duration,
};

use clap::{Args, builder::BoolishValueParser};
use felix_client::{Builder, Client, ConnectError, ErrorCode, Transport};

use crate::{
    command::{Options, values},
    exit::Failure,
    help, output,
};

/// Somebody is waiting at a terminal, so this is shorter than the client's own default.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Bytes that `tail` may have received and not printed. Several commands share the 128 MiB of the plugin's pod.
const UNREAD_BYTES: u64 = 4 << 20;

#[derive(Args)]
#[command(next_help_heading = help::CONNECTION)]
pub(crate) struct Connection {
    /// Address of the broker, or several addresses of one cluster with commas between them
    #[arg(long, short, global = true, env = "FELIX_ADDRESS", value_name = "HOST:PORT", default_value = "localhost:5000", value_parser = addresses)]
    pub(crate) address: String,
    /// Connect over udp or over tcp. With auto, TCP is tried if UDP gets no response
    #[arg(long, global = true, env = "FELIX_TRANSPORT", default_value = "auto")]
    transport: Transport,
    /// Interval between pings on an idle connection, from 100ms to 20s [default: 15s]
    #[arg(long, global = true, env = "FELIX_KEEP_ALIVE", value_name = "DURATION", value_parser = values::duration)]
    keep_alive: Option<Duration>,
    /// PEM file with the certificate of the broker's CA [default: DIR/tls/ca.crt]
    #[arg(long, global = true, env = "FELIX_CA", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Also trust the CAs of the operating system. This does not apply to the admin API
    #[arg(long, global = true, env = "FELIX_SYSTEM_CAS", value_parser = BoolishValueParser::new())]
    system_cas: bool,
    /// The name that the broker's certificate must have [default: the host of the address]
    #[arg(long, global = true, env = "FELIX_SERVER_NAME", value_name = "NAME")]
    server_name: Option<String>,
    /// File with your token; it is read again each minute
    #[arg(long, global = true, env = "FELIX_TOKEN_FILE", value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Your token itself. Prefer the environment variable, because other users of the machine can see flags
    #[arg(long, global = true, env = "FELIX_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Log in as this user of the broker, with a password in place of a token
    #[arg(long, global = true, env = "FELIX_USERNAME", value_name = "NAME")]
    username: Option<String>,
    /// File with that user's password
    #[arg(long, global = true, env = "FELIX_PASSWORD_FILE", value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The password itself. Prefer the environment variable, because other users of the machine can see flags
    #[arg(long, global = true, env = "FELIX_PASSWORD", hide_env_values = true)]
    password: Option<String>,
    /// Address of the admin API, or several addresses with commas between them [default: the broker's host, port 8443]
    #[arg(long, global = true, env = "FELIX_ADMIN_API", value_name = "HOST:PORT", value_parser = addresses)]
    admin_api: Option<String>,
    /// PEM file with the CA of the admin API [default: that of --ca]
    #[arg(long, global = true, env = "FELIX_ADMIN_API_CA", value_name = "FILE")]
    admin_api_ca: Option<PathBuf>,
    // FELIX_ADMIN_TOKEN_FILE is a setting of the broker, which would then no longer create its token.
    /// File with the token of the admin API [default: DIR/admin/token]
    #[arg(long, global = true, env = "FELIX_ADMIN_API_TOKEN_FILE", value_name = "FILE")]
    admin_api_token_file: Option<PathBuf>,
    /// Data directory of a broker on this machine, in which felix finds the CA and the admin token
    #[arg(
        long,
        global = true,
        env = "FELIX_DATA_DIR",
        value_name = "DIR",
        default_value = "felix-data"
    )]
    data_dir: PathBuf,
    #[arg(skip)]
    guess_is_noted: OnceLock<()>,
}

impl Connection {
    pub(crate) async fn client(&self, options: Options) -> Result<Client, Failure> {
        self.connect(self.builder()?, options).await
    }

    /// Like [`Self::client`], with a [`Self::builder`] that the caller has changed.
    pub(crate) async fn connect(&self, builder: Builder, options: Options) -> Result<Client, Failure> {
        let builder = builder
            .agent(concat!("felix/", env!("CARGO_PKG_VERSION")))
            .unread_bytes(UNREAD_BYTES)
            .connect_timeout(options.timeout.unwrap_or(CONNECT_TIMEOUT))
            .delivery_timeout(options.timeout.unwrap_or(RESPONSE_TIMEOUT));
        builder.connect().await.map_err(|error| self.explain(error))
    }

    /// Address, transport, CA and token, with the client's own defaults for all else.
    pub(crate) fn builder(&self) -> Result<Builder, Failure> {
        let mut builder = Client::builder(&self.address).transport(self.transport);
        if let Some(interval) = self.keep_alive {
            builder = builder.keep_alive(interval);
        }
        if self.system_cas {
            builder = builder.system_cas();
        }
        if self.ca.is_some() || !self.system_cas {
            builder = builder.ca_pem(self.ca_pem()?);
        }
        if let Some(name) = &self.server_name {
            builder = builder.server_name(name);
        }
        if let Some((user, password)) = self.login()? {
            return Ok(builder.password(user, &password));
        }
        Ok(match (&self.token_file, self.token.clone()) {
            (None, None) => builder,
            (Some(path), None) => builder.token_file(path),
            (None, Some(token)) => builder.token_from(move || ready(Ok::<_, Infallible>(token.clone()))),
            (Some(_), Some(_)) => {
                return Err(Failure::usage(
                    "give only one of --token (FELIX_TOKEN) and --token-file (FELIX_TOKEN_FILE)",
                ));
            }
        })
    }

    /// The user's name and password, if they are given.
    fn login(&self) -> Result<Option<(&str, String)>, Failure> {
        // Compose passes a variable that is not set as an empty one.
        let has_text = |text: &&str| !text.is_empty();
        let has_token = self.token.as_deref().filter(has_text).is_some() || self.token_file.is_some();
        let [user, password] = [&self.username, &self.password].map(|text| text.as_deref().filter(has_text));
        match (user, &self.password_file, password) {
            (None, None, None) => Ok(None),
            _ if has_token => Err(Failure::usage(
                "give either a token (FELIX_TOKEN, FELIX_TOKEN_FILE) or --username (FELIX_USERNAME) with a password",
            )),
            (Some(user), Some(path), None) => {
                Ok(Some((user, read(path, "the password", "--password-file")?)))
            }
            (Some(user), None, Some(password)) => Ok(Some((user, password.to_owned()))),
            _ => Err(Failure::usage(
                "give --username (FELIX_USERNAME), and one of --password-file (FELIX_PASSWORD_FILE) and FELIX_PASSWORD",
            )),
        }
    }

    /// A long-running client waits for a usable token. For one command, the same token would fail again.
    fn explain(&self, error: ConnectError) -> Failure {
        match (&error, &self.token, &self.token_file) {
            (ConnectError::Token { reason, .. }, Some(_), _) => {
                Failure::usage(format!("--token (FELIX_TOKEN) cannot be used: {reason}"))
            }
            (ConnectError::Token { .. }, None, _) => {
                Failure::permanent(format!("{error}; check --token-file (FELIX_TOKEN_FILE)"))
            }
            (
                ConnectError::Refused {
                    code: ErrorCode::Unauthenticated,
                    ..
                },
                None,
                None,
            ) if self.username.is_none() => Failure::permanent(
                "the broker asks for a token; give one with --token-file or FELIX_TOKEN, or log in with --username",
            ),
            (ConnectError::Setting { name, reason }, ..) => {
                Failure::usage(format!("--{} {reason}", name.replace('_', "-")))
            }
            _ => error.into(),
        }
    }

    /// A client of the admin API, which uses any of its addresses that serves. Its first request connects.
    pub(crate) fn admin(&self, options: Options) -> Result<felix_admin::Client, Failure> {
        self.admin_with(options, || self.admin_token())
    }

    /// The same for the groups and jobs of one stream. Without an admin token, it sends the client's own.
    pub(crate) fn admin_for_reader(&self, options: Options) -> Result<felix_admin::Client, Failure> {
        if self.admin_api_token_file.is_some() || self.admin_token().is_ok() {
            return self.admin(options);
        }
        self.admin_with(options, || match (&self.token_file, &self.token) {
            (Some(path), _) => read(path, "your token", "--token-file"),
            (None, Some(token)) => Ok(token.clone()),
            (None, None) => self.admin_token(),
        })
    }

    fn admin_token(&self) -> Result<String, Failure> {
        read(
            &self.admin_token_file(),
            "the admin token",
            "--admin-api-token-file",
        )
    }

    fn admin_with(
        &self,
        options: Options,
        token: impl FnOnce() -> Result<String, Failure>,
    ) -> Result<felix_admin::Client, Failure> {
        if self.guesses_admin_api() {
            self.guess_is_noted
                .get_or_init(|| output::note(&self.doubt_about_admin_api()));
        }
        let ca_pem = self.admin_ca_pem()?;
        let token = token()?;
        let addresses = self.admin_apis();
        let configs = addresses.iter().map(|address| {
            let host = host(address).trim_matches(['[', ']']);
            felix_admin::Config {
                address,
                server_name: self.server_name.as_deref().unwrap_or(host),
                ca_pem: ca_pem.as_bytes(),
                token: &token,
                connect_timeout: options.timeout.unwrap_or(CONNECT_TIMEOUT),
                request_timeout: options.timeout.unwrap_or(RESPONSE_TIMEOUT),
            }
        });
        Ok(felix_admin::Client::any_of(&Vec::from_iter(configs))?)
    }

    /// Fails if the address of the admin API is only a guess. Commands that change something call this. The other
    /// commands only print a note.
    pub(crate) fn check_admin_is_known(&self) -> Result<(), Failure> {
        if self.guesses_admin_api() {
            return Err(Failure::usage(self.doubt_about_admin_api()));
        }
        Ok(())
    }

    /// The default admin API may belong to another broker than the one at an unusual port.
    fn guesses_admin_api(&self) -> bool {
        self.admin_api.is_none() && !self.address.split(',').all(|address| address.ends_with(":5000"))
    }

    fn doubt_about_admin_api(&self) -> String {
        format!(
            "the admin API at {} may belong to another broker than {}; name the right one with --admin-api (FELIX_ADMIN_API)",
            self.admin_address(),
            self.address
        )
    }

    /// Whether the files exist that [`Self::admin`] reads.
    pub(crate) fn has_admin_files(&self) -> bool {
        (self.admin_api_ca.is_some() || self.ca_file().exists()) && self.admin_token_file().exists()
    }

    pub(crate) fn admin_address(&self) -> String {
        self.admin_apis().join(", ")
    }

    fn admin_apis(&self) -> Vec<String> {
        let beside = |address| format!("{}:8443", host(address));
        let mut addresses: Vec<_> = match &self.admin_api {
            Some(given) => given.split(',').map(str::to_owned).collect(),
            None => self.address.split(',').map(beside).collect(),
        };
        addresses.dedup();
        addresses
    }

    fn admin_token_file(&self) -> PathBuf {
        self.admin_api_token_file
            .clone()
            .unwrap_or_else(|| self.data_dir.join("admin/token"))
    }

    fn ca_file(&self) -> PathBuf {
        self.ca
            .clone()
            .unwrap_or_else(|| self.data_dir.join("tls/ca.crt"))
    }

    fn admin_ca_pem(&self) -> Result<String, Failure> {
        match &self.admin_api_ca {
            Some(path) => read(path, "the CA certificate of the admin API", "--admin-api-ca"),
            None => self.ca_pem(),
        }
    }

    fn ca_pem(&self) -> Result<String, Failure> {
        read(&self.ca_file(), "the CA certificate", "--ca")
    }
}

/// An address without its port.
fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Checks addresses with commas between them, and removes the spaces around each.
fn addresses(text: &str) -> Result<String, &'static str> {
    let is_valid = |address: &&str| {
        address.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()
        })
    };
    let addresses: Vec<_> = text.split(',').map(str::trim).collect();
    addresses
        .iter()
        .all(is_valid)
        .then(|| addresses.join(","))
        .ok_or("write a host and a port, such as localhost:5000, or several with commas between them")
}

fn read(path: &Path, what: &str, flag: &str) -> Result<String, Failure> {
    let text = std::fs::read(path).map(|bytes| encoding_rs::UTF_8.decode(&bytes).0.into_owned());
    text.map_err(|error| {
        let path = path.display();
        Failure::permanent(format!(
            "{what} cannot be read from {path}: {error}; name its file with {flag}, or the broker's directory with --data-dir"
        ))
    })
}

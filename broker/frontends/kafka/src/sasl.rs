//! Begins the session of a connection: with the token or password from SASL, or else without one at its first other request.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use felix_access::Credential;
use felix_broker_service::access::Socket;
use felix_kafka_protocol::{
    ErrorCode, Refusal, RequestHeader,
    messages::{
        api_versions::ApiVersionsRequest,
        sasl::{
            Mechanism, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
            SaslHandshakeResponse,
        },
    },
};
use felix_wire::MAX_TOKEN_BYTES;
use tokio::time;

use super::{
    client::{Client, Peer},
    closed::Closed,
    context::KafkaContext,
    output::Response,
    request::Request,
};

/// Pause before a client authenticates again, because each time costs the check of a signature.
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);

/// A login takes at most four requests. Unread responses to many more would keep a relay from seeing that the connection has ended.
const MAX_REQUESTS_WITHOUT_LOGIN: u8 = 8;

/// Who the client of a connection is, as far as it has said.
pub(super) struct Login {
    context: Arc<KafkaContext>,
    peer: Peer,
    step: Step,
    client: Option<Client>,
    requests_without_login: u8,
}

enum Step {
    Idle,
    /// SaslAuthenticate has to follow.
    Chosen(Mechanism),
    /// The mechanism's message has to follow without a header. The string is the client's id.
    ChosenBare(Mechanism, String),
    /// The connection ends after the response that says why.
    Failed(String),
}

impl Login {
    pub(super) const fn new(context: Arc<KafkaContext>, peer: Peer) -> Self {
        Self {
            context,
            peer,
            step: Step::Idle,
            client: None,
            requests_without_login: 0,
        }
    }

    pub(super) fn socket(&self) -> Arc<Socket> {
        Arc::clone(&self.peer.socket)
    }

    pub(super) const fn peer(&self) -> &Peer {
        &self.peer
    }

    pub(super) const fn has_session(&self) -> bool {
        self.client.is_some()
    }

    pub(super) const fn known_client(&self) -> Option<&Client> {
        self.client.as_ref()
    }

    pub(super) fn context(&self) -> &KafkaContext {
        &self.context
    }

    pub(super) fn note_software(&mut self, request: &ApiVersionsRequest) {
        self.peer.software = request.software();
        if let Some(client) = &mut self.client {
            client.peer.software = self.peer.software;
        }
    }

    /// Counts a request of a client that has yet to log in, and fails if there are too many.
    pub(super) fn count_request(&mut self) -> Result<(), Closed> {
        if self.requests_without_login == MAX_REQUESTS_WITHOUT_LOGIN {
            let reason = format!("it has sent {MAX_REQUESTS_WITHOUT_LOGIN} requests without logging in");
            return Err(Closed::Unauthenticated(reason));
        }
        self.requests_without_login += 1;
        Ok(())
    }

    /// Fails once the client has failed to authenticate.
    pub(super) fn check(&self) -> Result<(), Closed> {
        match &self.step {
            Step::Failed(reason) => Err(Closed::Unauthenticated(reason.clone())),
            Step::Idle | Step::Chosen(_) | Step::ChosenBare(..) => Ok(()),
        }
    }

    /// The client behind a request. Fails if it needs a token and has shown none.
    pub(super) fn client(&mut self, header: &RequestHeader) -> Result<&Client, Closed> {
        let client = match self.client.take() {
            Some(client) => client,
            None => Client::begin(
                &self.context,
                &self.peer,
                &header.client_id,
                Credential::Token(Box::default()),
            )
            .map_err(|refused| {
                if refused.refusal.code == felix_wire::ErrorCode::Forbidden {
                    return Closed::OtherMachine(refused.message);
                }
                let remedy = "Kafka's clients send a token or password with security.protocol SASL_SSL";
                Closed::Unauthenticated(format!("{}; {remedy}", refused.message))
            })?,
        };
        Ok(self.client.insert(client))
    }

    pub(super) async fn handshake(&mut self, mut request: Request) -> Result<Response, Closed> {
        let SaslHandshakeRequest { mechanism } = request.decode().await?;
        self.step = match mechanism {
            Some(mechanism) if request.header.version == 0 => {
                Step::ChosenBare(mechanism, request.header.client_id.clone())
            }
            Some(mechanism) => Step::Chosen(mechanism),
            None => Step::Failed("its sasl.mechanism is neither PLAIN nor OAUTHBEARER".to_owned()),
        };
        let error = mechanism.map_or(ErrorCode::UnsupportedSaslMechanism, |_| ErrorCode::None);
        Ok(request.respond(&SaslHandshakeResponse { error }))
    }

    pub(super) async fn authenticate(&mut self, mut request: Request) -> Result<Response, Closed> {
        let SaslAuthenticateRequest { message } = request.decode().await?;
        let session_lifetime_ms = match std::mem::replace(&mut self.step, Step::Idle) {
            Step::Chosen(mechanism) => {
                let taken = self
                    .take_message(mechanism, &message, &request.header.client_id)
                    .await;
                taken.map_err(|reason| Refusal::new(ErrorCode::SaslAuthenticationFailed, reason))
            }
            Step::Idle | Step::ChosenBare(..) | Step::Failed(_) => Err(Refusal::new(
                ErrorCode::IllegalSaslState,
                "SaslHandshake has to come first",
            )),
        };
        if let Err(refusal) = &session_lifetime_ms {
            self.step = Step::Failed(refusal.message.to_string());
        }
        Ok(request.respond(&SaslAuthenticateResponse { session_lifetime_ms }))
    }

    pub(super) const fn expects_bare_message(&self) -> bool {
        matches!(self.step, Step::ChosenBare(..))
    }

    /// The response to a good token is an empty message. There is none for a bad one.
    pub(super) async fn take_bare_message(&mut self, message: &[u8]) -> Result<Response, Closed> {
        if let Step::ChosenBare(mechanism, client_id) = std::mem::replace(&mut self.step, Step::Idle) {
            let taken = self.take_message(mechanism, message, &client_id).await;
            taken.map_err(Closed::Unauthenticated)?;
        }
        Ok(Response::Ready(vec![Bytes::from_static(&[0; 4])]))
    }

    /// Begins or renews the session. Returns the milliseconds for which the token is valid, or 0 if the session does not expire.
    async fn take_message(
        &mut self,
        mechanism: Mechanism,
        message: &[u8],
        client_id: &str,
    ) -> Result<i64, String> {
        let secret = mechanism
            .token(message)
            .filter(|secret| secret.len() <= MAX_TOKEN_BYTES);
        let secret = secret.ok_or("the SASL message is malformed, or its token is longer than 16 KiB")?;
        let credential = match mechanism.user_name(message) {
            Some(name) if !felix_access::is_token(secret) => {
                let address = self.peer.socket.address.ip();
                self.context
                    .broker
                    .sessions()
                    .check_password(address, name, secret)
                    .await
            }
            Some(_) | None => Credential::Token(secret.into()),
        };
        let client = match &mut self.client {
            Some(client) => {
                time::sleep(RENEWAL_PAUSE).await;
                client
                    .session
                    .renew(credential)
                    .map_err(|refused| refused.message)?;
                client
            }
            none => {
                let begun = Client::begin(&self.context, &self.peer, client_id, credential);
                none.insert(begun.map_err(|refused| refused.message)?)
            }
        };
        let left = client.session.token_lifetime().unwrap_or_default();
        Ok(left.as_millis().try_into().unwrap_or(0))
    }
}

//! Authentication and access rules, and the list of connected clients.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The response of `GET` and `PUT /api/v1/authentication`. The broker puts in its own type for the spec.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AuthenticationResponse<Spec = Authentication> {
    /// The version of the catalogue that the spec was read from.
    #[serde(default)]
    pub catalogue_version: u64,
    /// The configuration in force.
    pub spec: Spec,
    /// The names in `streams` of a `PUT` that no stream has. Their rules were not stored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_streams: Vec<String>,
}

/// The body of `PUT /api/v1/authentication`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PutAuthentication {
    /// If set, the request fails with `VersionConflict` unless the catalogue is at this version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub catalogue_version: Option<u64>,
    /// The whole configuration.
    pub spec: Authentication,
    /// Rules by stream name, which take effect atomically with the spec.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub streams: BTreeMap<String, Vec<Rule>>,
}

/// Whether clients need tokens, and whose tokens are accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Authentication {
    /// Whether clients need tokens.
    #[serde(rename = "type")]
    pub mode: Mode,
    /// Rules for all streams.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub access: Vec<Rule>,
    /// The issuer of service account tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<Kubernetes>,
    /// Identity providers, whose keys the broker fetches.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub issuers: Vec<Issuer>,
    /// Users with a password, for Kafka's clients.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<User>,
}

/// A user with a password. Rules call it `password:NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct User {
    /// The user name of SASL PLAIN.
    pub name: String,
    /// What `felix hash-password` prints.
    pub password_hash: String,
}

/// Whether clients need tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Mode {
    /// Everybody may do everything. The broker keeps no keys or rules.
    #[default]
    None,
    /// The broker checks tokens and rights, but rejects nobody.
    Audit,
    /// A client needs a token, and a rule for what it does.
    Token,
    /// A mode of a later version. A broker rejects it in a request.
    #[serde(other)]
    Unknown,
}

/// The issuer of Kubernetes service account tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Kubernetes {
    /// The claim `iss` of its tokens.
    pub issuer: String,
    /// What the claim `aud` has to contain.
    pub audience: String,
    /// Its public keys, as JSON Web Keys.
    pub keys: Vec<Value>,
}

/// An identity provider with OpenID Connect discovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Issuer {
    /// What rules call it.
    pub name: String,
    /// Its issuer URL.
    pub url: String,
    /// What the claim `aud` has to contain.
    pub audience: String,
    /// The claim that names the user; `sub` unless set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_claim: Option<String>,
    /// The claim that lists the user's groups; `groups` unless set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// The CAs that are trusted for this provider, in place of the system's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_pem: Option<String>,
}

/// Grants rights to a service account, a user or a group. Exactly one of the three is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Rule {
    /// `NAMESPACE/NAME`, or `NAMESPACE/*` for all of a namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_account: Option<String>,
    /// `ISSUER:USER`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// `ISSUER:GROUP`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// What they may do.
    pub may: Vec<Right>,
    /// Limits a rule for all streams to those whose names begin with this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Limits `subscribe` to the groups and named subscriptions with these names. A name may end in `*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_groups: Option<Vec<String>>,
}

/// What a rule can grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Right {
    /// To write records.
    Publish,
    /// To read records, without a group or a named subscription.
    Read,
    /// To read records, and to use groups and named subscriptions.
    Subscribe,
    /// To create topics through Kafka's protocol, to change and delete those, and to delete records.
    Manage,
    /// A right of a later version.
    #[serde(untagged)]
    Unknown(String),
}

/// The response of `GET /api/v1/clients`. Brokers also send it to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClientList {
    /// Number of connected clients.
    pub total: usize,
    /// Number of those that the mode `token` would reject.
    pub would_be_refused: usize,
    /// At most 100: first those that would be rejected, then those with the largest lag.
    pub clients: Vec<ClientInfo>,
    /// Who has lost records within the last day, connected or not. `None` from a broker of 0.7.0, which does not know.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses: Option<Vec<Loss>>,
    /// Number of brokers whose losses are missing, because they have not responded or are of 0.7.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_brokers: Option<usize>,
}

/// The records of one stream that a subscriber, on all its connections, or a group has lost for one reason. Escape its texts before printing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Loss {
    /// See [`ClientInfo::pod`].
    pub pod: Option<String>,
    /// The identity in its token.
    pub who: Option<String>,
    /// Its address at its last loss. `None` for a group, and in the sum of those for which a broker had no more room.
    pub address: Option<SocketAddr>,
    /// Its user agent.
    pub agent: String,
    /// The name of the group or of the named subscription.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The pods of some of the group's members at its last loss, or their IP addresses. `who` is then the identity of one of them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub members: BTreeSet<String>,
    /// The name of the stream. Such a sum may also have `_others`.
    pub stream: String,
    /// `drop_new`, `drop_old`, `not_kept` or `damaged`.
    pub reason: String,
    /// How many. For `not_kept` and `damaged`, this is an upper limit.
    pub lost_records: u64,
    /// Seconds since the first of them was found lost.
    pub first_seconds_ago: u64,
    /// Seconds since the last one was.
    pub last_seconds_ago: u64,
    /// Whether the subscriber has a connection now, or the group a member.
    pub connected: bool,
}

/// A connected client. It chooses some of these texts itself, so escape them before printing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClientInfo {
    /// The name of the broker that it is connected to. `None` from a broker without peers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<String>,
    /// The identity in its token.
    pub who: Option<String>,
    /// The pod that its token was issued to, or else the one that its agent names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// Its address.
    pub address: Option<SocketAddr>,
    /// What its connection travels over. `None` where another broker forwards the client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transport: Option<Transport>,
    /// Its user agent.
    pub agent: String,
    /// Seconds since it connected.
    pub connected_seconds: u64,
    /// Up to 16 streams that it publishes to.
    pub publishes: BTreeSet<String>,
    /// Up to 16 streams that it subscribes to.
    pub subscribes: BTreeSet<String>,
    /// Up to 16 groups that it is a member of, as `STREAM/GROUP`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub groups: BTreeSet<String>,
    /// Up to 16 streams that it sends requests to.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub requests: BTreeSet<String>,
    /// The sum of the lags of its subscriptions.
    pub lag_records: u64,
    /// The records that it has lost on this connection, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_records: Option<u64>,
    /// Why the mode `token` would reject it.
    pub would_be_refused: Option<String>,
}

/// What carries a client's QUIC packets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Transport {
    /// UDP datagrams.
    Udp,
    /// A TCP connection.
    Tcp,
    /// A transport of a later version.
    #[serde(untagged)]
    Unknown(String),
}

impl Transport {
    /// The name that the JSON has.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Udp => "udp",
            Self::Tcp => "tcp",
            Self::Unknown(name) => name,
        }
    }
}

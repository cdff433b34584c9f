//! The reasons to refuse a token, with the messages that the client gets.

/// Why a token is refused. Text from the token is already truncated and escaped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenRefusal {
    /// The client sent none.
    #[error("this broker asks for a token; give the client one{}", audience.as_ref().map(|audience| format!(" with the audience {audience}")).unwrap_or_default())]
    Missing {
        /// The audience of the broker's first issuer.
        audience: Option<String>,
    },
    /// It cannot be read.
    #[error(
        "the token is not a signed JSON Web Token; send it as its issuer gave it, with nothing before it"
    )]
    Malformed,
    /// It is signed in a way that is not allowed, or not with this key.
    #[error(
        "the algorithm of the token is not allowed; have it signed with RSA, ECDSA P-256 or P-384, or Ed25519, as its key says"
    )]
    Algorithm,
    /// It names this issuer, which is not trusted.
    #[error(
        "this broker does not trust the issuer `{0}`; use a token of another issuer, or add this one to the broker's issuers"
    )]
    Issuer(String),
    /// The broker has no keys of its issuer.
    #[error(
        "the broker has no keys of the token's issuer yet; try again, and look at the broker's log if this lasts"
    )]
    NoKeys,
    /// Its issuer is trusted, but has not named its key.
    #[error(
        "the broker does not know the key that signed the token; try again, and get a new token if this lasts"
    )]
    UnknownKey {
        /// The identity provider that may have a new key; `None` for Kubernetes.
        provider: Option<String>,
    },
    /// It was not signed by the key that it names.
    #[error("the signature of the token is wrong; get a new token and send it unchanged")]
    Signature,
    /// It lacks this audience.
    #[error("the token is meant for another service; ask for the audience {0}")]
    Audience(String),
    /// A claim is missing or has another form.
    #[error("the claim `{name}` of the token must be {form}; have its issuer write it so")]
    Claim {
        /// The claim.
        name: String,
        /// What it has to be.
        form: &'static str,
    },
    /// It expired this number of seconds ago.
    #[error("the token expired {0} s ago; get a new one, and let the client renew it in time")]
    Expired(u64),
    /// It becomes valid in this number of seconds.
    #[error("the token becomes valid in {0} s; try again then, or correct the clocks of issuer and broker")]
    TooEarly(u64),
    /// Its expiry is too far ahead.
    #[error("the token expires more than 24 hours from now; ask for one with a shorter life")]
    TooLong,
    /// The client has sent a password that is not, or no longer, that of its user name.
    #[error(
        "the user name or the password is wrong, or has changed; send those of one of the broker's users. Kafka's clients may also send an unchanged token as the password"
    )]
    Password,
}

impl TokenRefusal {
    /// Every value of [`Self::kind`].
    pub const KINDS: [&str; 13] = [
        "missing",
        "malformed",
        "algorithm",
        "issuer",
        "no_keys",
        "unknown_key",
        "signature",
        "audience",
        "claim",
        "expired",
        "too_early",
        "too_long",
        "password",
    ];

    /// One word for logs and metrics.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Missing { .. } => "missing",
            Self::Malformed => "malformed",
            Self::Algorithm => "algorithm",
            Self::Issuer(_) => "issuer",
            Self::NoKeys => "no_keys",
            Self::UnknownKey { .. } => "unknown_key",
            Self::Signature => "signature",
            Self::Audience(_) => "audience",
            Self::Claim { .. } => "claim",
            Self::Expired(_) => "expired",
            Self::TooEarly(_) => "too_early",
            Self::TooLong => "too_long",
            Self::Password => "password",
        }
    }

    /// Whether the same token may soon be good.
    pub const fn is_temporary(&self) -> bool {
        matches!(self, Self::NoKeys | Self::UnknownKey { .. } | Self::TooEarly(_))
    }
}

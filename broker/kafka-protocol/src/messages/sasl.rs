//! SaslHandshake and SaslAuthenticate, and the two mechanisms that carry a token.

use bytes::Bytes;

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Refusal, Writer};

/// How a client sends its token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// RFC 4616. It carries a user's password, or a token with any user name.
    Plain,
    /// RFC 7628.
    OAuthBearer,
}

impl Mechanism {
    const ALL: [Self; 2] = [Self::Plain, Self::OAuthBearer];

    const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The user name in a client's first message, if the mechanism has one. A request to act as somebody else is ignored.
    pub fn user_name(self, message: &[u8]) -> Option<&[u8]> {
        match self {
            Self::Plain => message.split(|byte| *byte == 0).nth(1),
            Self::OAuthBearer => None,
        }
    }

    /// The token or password in a client's first message; `None` if the message is malformed.
    pub fn token(self, message: &[u8]) -> Option<&[u8]> {
        match self {
            Self::Plain => message.splitn(3, |byte| *byte == 0).nth(2),
            Self::OAuthBearer => {
                let mut pairs = message.split(|byte| *byte == 1).skip(1);
                let value = pairs.find_map(|pair| pair.strip_prefix(b"auth="))?;
                let (scheme, token) = value.split_at_checked("Bearer ".len())?;
                scheme
                    .eq_ignore_ascii_case(b"Bearer ")
                    .then(|| token.trim_ascii())
            }
        }
    }
}

/// Chooses a mechanism. After version 0 the next message is the mechanism's own, without a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SaslHandshakeRequest {
    /// `None` for one that the broker does not have.
    pub mechanism: Option<Mechanism>,
}

impl Decode for SaslHandshakeRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        let name = body.string("mechanism")?;
        let mechanism = Mechanism::ALL.into_iter().find(|known| known.name() == name);
        Ok(Self { mechanism })
    }
}

/// Lists the mechanisms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SaslHandshakeResponse {
    /// Whether the chosen one is among them.
    pub error: ErrorCode,
}

impl Encode for SaslHandshakeResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.error(self.error);
        out.array(Mechanism::ALL.map(Mechanism::name), Writer::string);
    }
}

/// Carries the mechanism's message. It has no `Debug`, so that no token reaches a log.
pub struct SaslAuthenticateRequest {
    /// See [`Mechanism::token`].
    pub message: Bytes,
}

impl Decode for SaslAuthenticateRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            message: body.bytes("auth_bytes")?,
        })
    }
}

/// Accepts or refuses a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaslAuthenticateResponse {
    /// The time within which the client has to authenticate again; 0 for never.
    pub session_lifetime_ms: Result<i64, Refusal>,
}

impl Encode for SaslAuthenticateResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        let refusal = self.session_lifetime_ms.as_ref().err();
        out.error(refusal.map_or(ErrorCode::None, |refusal| refusal.code));
        out.nullable_string(refusal.map(|refusal| &*refusal.message));
        out.bytes(&Bytes::new());
        if version >= 1 {
            out.i64(*self.session_lifetime_ms.as_ref().unwrap_or(&0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_mechanisms_yield_their_token() {
        let token = Some(&b"a.b.c"[..]);
        assert_eq!(Mechanism::Plain.token(b"\0user\0a.b.c"), token);
        assert_eq!(Mechanism::Plain.token(b"user\0a.b.c"), None);
        assert_eq!(
            Mechanism::Plain.user_name(b"other\0user\0a.b.c"),
            Some(&b"user"[..])
        );
        let bearer = |message| Mechanism::OAuthBearer.token(message);
        assert_eq!(bearer(b"n,,\x01auth=Bearer a.b.c\x01\x01"), token);
        assert_eq!(
            bearer(b"n,a=me,\x01host=h\x01auth=bearer a.b.c\x01x=y\x01\x01"),
            token
        );
        assert_eq!(bearer(b"n,,\x01auth=Basic a.b.c\x01\x01"), None);
    }
}

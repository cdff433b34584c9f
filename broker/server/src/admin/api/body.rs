//! The JSON body of a request to the admin API.

use axum::{
    Json,
    body::Bytes,
    extract::{FromRequest, Request},
    http::request::Parts,
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::ApiError;

/// Maximum memory for the values of a body. The longest list of rules that the catalogue takes needs two thirds of that.
const MAX_PARSED_BYTES: usize = 32 << 20;
/// Maximum length of a name or a text. The longest one is a bundle of CAs.
const MAX_TEXT_BYTES: usize = 1 << 20;
/// About how much memory a parsed object takes, and any other value.
const OBJECT_BYTES: usize = 192;
const VALUE_BYTES: usize = 64;

/// Like [`Json`], but it accepts a byte order mark, and rejects with an error of the API.
pub(super) struct JsonBody<T>(pub(super) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let (head, sent) = read(request).await?;
        parse(head, sent).await.map(Self)
    }
}

/// Like [`JsonBody`], with the JSON as it was sent. That tells an absent field from one that has its default.
pub(super) struct BodyAndJson<T>(pub(super) T, pub(super) Value);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequest<S> for BodyAndJson<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let (head, sent) = read(request).await?;
        let body: T = parse(head.clone(), sent.clone()).await?;
        let json: Value = parse(head, sent).await?;
        Ok(Self(body, json))
    }
}

async fn read(request: Request) -> Result<(Parts, Bytes), ApiError> {
    let (head, body) = request.into_parts();
    let sent = Bytes::from_request(Request::from_parts(head.clone(), body), &()).await;
    let sent = sent.map_err(|rejection| ApiError::invalid("body", rejection.body_text()))?;
    if parsed_bytes(&sent) > MAX_PARSED_BYTES {
        let message = "has too many values; shorten its lists, or send them in several requests";
        return Err(ApiError::invalid("body", message.to_owned()));
    }
    // The parser's errors quote a whole text, several times over.
    if sent
        .split(|byte| *byte == b'"')
        .any(|text| text.len() > MAX_TEXT_BYTES)
    {
        let message = format!("has a text of more than {MAX_TEXT_BYTES} bytes; shorten it");
        return Err(ApiError::invalid("body", message));
    }
    Ok((head, sent))
}

/// An estimate from above. The limits of lists are checked only after parsing, and `{},` takes 50 times its size then.
fn parsed_bytes(json: &[u8]) -> usize {
    let bytes_of = |byte: &u8| match byte {
        b'{' => OBJECT_BYTES,
        b'[' | b',' => VALUE_BYTES,
        _ => 0,
    };
    json.iter().map(bytes_of).sum()
}

async fn parse<T: DeserializeOwned>(head: Parts, sent: Bytes) -> Result<T, ApiError> {
    let (text, _, false) = encoding_rs::UTF_8.decode(&sent) else {
        return Err(ApiError::invalid(
            "body",
            "is not text in UTF-8; convert it with iconv".to_owned(),
        ));
    };
    let decoded: Request = Request::from_parts(head, text.into_owned().into());
    match Json::from_request(decoded, &()).await {
        Ok(Json(value)) => Ok(value),
        Err(rejection) => Err(ApiError::invalid("body", rejection.body_text())),
    }
}

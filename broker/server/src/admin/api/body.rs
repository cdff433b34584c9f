//! The JSON body of a request to the admin API.

use axum::{
    Json,
    body::Bytes,
    extract::{FromRequest, Request},
};
use serde::de::DeserializeOwned;

use super::error::ApiError;

/// Like [`Json`], but it accepts a byte order mark, and rejects with an error of the API.
pub(super) struct JsonBody<T>(pub(super) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let (head, body) = request.into_parts();
        let sent = Bytes::from_request(Request::from_parts(head.clone(), body), state).await;
        let sent = sent.map_err(|rejection| ApiError::invalid("body", rejection.body_text()))?;
        let decoded = Request::from_parts(head, felix_text::decode(&sent).into());
        match Json::from_request(decoded, state).await {
            Ok(Json(value)) => Ok(Self(value)),
            Err(rejection) => Err(ApiError::invalid("body", rejection.body_text())),
        }
    }
}

//! Gives each request to the handler of its API.

use felix_kafka::{ApiKey, ErrorCode, messages::api_versions::ApiVersionsResponse};

use super::{
    closed::Closed, fetch, list_offsets, metadata, output::Response, produce, request::Request, sasl::Login,
};

/// Handles a request. The future is dropped if the connection ends meanwhile.
pub(super) async fn dispatch(
    login: &mut Login,
    api: ApiKey,
    mut request: Request,
) -> Result<Response, Closed> {
    // The body is decoded only for a client that is let in.
    macro_rules! handle {
        ($handler:expr) => {{
            let client = login.client(&request.header)?;
            let response = $handler(client, request.decode()?).await;
            Ok(request.respond(&response))
        }};
    }
    match api {
        ApiKey::ApiVersions => Ok(request.respond(&ApiVersionsResponse {
            error: ErrorCode::None,
        })),
        ApiKey::SaslHandshake => login.handshake(request),
        ApiKey::SaslAuthenticate => login.authenticate(request).await,
        ApiKey::Produce => produce::produce(login.client(&request.header)?, request).await,
        ApiKey::Fetch => handle!(fetch::fetch),
        ApiKey::ListOffsets => handle!(list_offsets::list_offsets),
        ApiKey::Metadata => handle!(metadata::metadata),
        ApiKey::InitProducerId => handle!(produce::init_producer_id),
    }
}

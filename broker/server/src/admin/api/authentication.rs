//! Who may call the admin API. The admin token opens all of it. A client's token shows only the groups and jobs of a stream that it may read.

use axum::{
    extract::{Request, State},
    http::{Method, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use felix_wire::StreamName;

use super::{Api, error::ApiError};

pub(super) async fn authenticate(State(api): State<Api>, request: Request, next: Next) -> Response {
    if api.node.admin_token().is_carried_by(request.headers()) || is_of_reader(&api, &request) {
        next.run(request).await
    } else {
        ApiError::unauthenticated().into_response()
    }
}

fn is_of_reader(api: &Api, request: &Request) -> bool {
    let (Some(stream), Some(token)) = (stream_for_readers(request), bearer_token(request)) else {
        return false;
    };
    api.broker.sessions().may_read(token, &stream)
}

/// The stream of a request that its readers may send. No name has a `%`, so the route's handler gets the same one.
fn stream_for_readers(request: &Request) -> Option<StreamName> {
    let path = request.uri().path().strip_prefix("/api/v1/streams/")?;
    match Vec::from_iter(path.splitn(5, '/'))[..] {
        [stream, "groups"] | [stream, "groups", _, "jobs"] if request.method() == Method::GET => {
            StreamName::new(stream).ok()
        }
        _ => None,
    }
}

fn bearer_token(request: &Request) -> Option<&[u8]> {
    let value = request.headers().get(header::AUTHORIZATION)?;
    let (scheme, token) = value.as_bytes().split_first_chunk::<7>()?;
    scheme.eq_ignore_ascii_case(b"bearer ").then_some(token)
}

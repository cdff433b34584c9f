//! Client middleware: a timeout for the start of the API server's response. The controllers' lists and watches have no other
//! timeout, and one that hangs would stop the reconciling of its kind forever.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use futures::future::{BoxFuture, FutureExt as _};
use hyper::Request;
use kube::client::Body;
use tower::{BoxError, Layer, Service};

/// The API server's own request timeout. The response to a watch starts at once, and its events come later.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The error for a request that has timed out.
#[derive(Debug, thiserror::Error)]
#[error("the API server did not answer within {TIMEOUT:?}")]
pub(crate) struct TimedOut;

/// Adds the timeout to a client's requests.
pub(crate) struct TimeoutLayer;

impl<S> Layer<S> for TimeoutLayer {
    type Service = WithTimeout<S>;

    fn layer(&self, inner: S) -> WithTimeout<S> {
        WithTimeout(inner)
    }
}

/// The service that enforces the timeout.
pub(crate) struct WithTimeout<S>(S);

impl<S> Service<Request<Body>> for WithTimeout<S>
where
    S: Service<Request<Body>>,
    S::Response: Send,
    S::Future: Send + 'static,
    S::Error: Into<BoxError> + Send,
{
    type Response = S::Response;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<S::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = tokio::time::timeout(TIMEOUT, self.0.call(request));
        async { response.await.map_err(|_| TimedOut)?.map_err(Into::into) }.boxed()
    }
}

#[cfg(test)]
mod tests {
    use felix_crds::FelixStream;
    use futures::StreamExt as _;
    use kube::{
        Api,
        client::ClientBuilder,
        runtime::{WatchStreamExt as _, watcher},
    };
    use serde_json::json;
    use tower::service_fn;

    use super::*;
    use crate::testing::fake_api::FakeApi;

    #[tokio::test(start_paused = true)]
    async fn a_list_and_a_watch_that_are_never_answered_are_tried_again() {
        const STREAMS: &str = "/apis/felix.dev/v1alpha1/namespaces/ns/felixstreams";
        let server = FakeApi::default();
        let inner = server.client();
        let service = service_fn(move |request: Request<Body>| {
            let inner = inner.clone();
            async move { inner.send(request).await }
        });
        let client = ClientBuilder::new(service, "ns")
            .with_layer(&TimeoutLayer)
            .build();
        server.leave_unanswered(Some(&format!("GET {STREAMS}")));
        let streams: Api<FelixStream> = Api::namespaced(client, "ns");
        let mut events = std::pin::pin!(watcher(streams, watcher::Config::default()).default_backoff());
        while !matches!(events.next().await, Some(Err(_))) {}
        server.leave_unanswered(None);
        let stream = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream", "metadata": { "name": "orders", "namespace": "ns" },
            "spec": { "clusterRef": { "name": "demo" } },
        });
        server.put(&format!("{STREAMS}/orders"), stream);
        while !matches!(events.next().await, Some(Ok(watcher::Event::InitApply(_)))) {}
    }
}

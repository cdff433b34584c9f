//! The timeout of a request to a store. It measures a lack of progress, so an object may take any time on a slow link.

use std::{
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use tokio::time::{self, Instant, Sleep};

use super::send_queues::{self, SendQueues};

/// How often the progress of an upload is checked within one timeout.
const CHECKS: u32 = 8;
/// Where the system does not show an upload's progress, it is assumed to have this rate, in bytes a second.
const ASSUMED_RATE: u64 = 8 << 10;

#[derive(Debug)]
pub(super) struct StallTimeout {
    pub(super) client: HttpClient,
    pub(super) timeout: Duration,
}

#[async_trait]
impl HttpService for StallTimeout {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let timeout = self.timeout;
        let bytes = request.body().content_length() as u64;
        let response = tokio::select! {
            biased;
            response = self.client.execute(request) => response?,
            () = request_stalled(bytes, timeout, send_queues::read) => return Err(stalled(timeout)),
        };
        Ok(response.map(|body| {
            HttpResponseBody::new(Download {
                body,
                timeout,
                timer: None,
            })
        }))
    }
}

/// Completes when a request with a body of `bytes` has made no progress for `timeout`. The library does not tell which socket it uses,
/// so the progress of any upload counts. One that hangs therefore ends after the others.
async fn request_stalled(bytes: u64, timeout: Duration, mut read_queues: impl FnMut() -> Option<SendQueues>) {
    if bytes < send_queues::MIN_BYTES {
        return time::sleep(timeout).await;
    }
    let mut last_progress = Instant::now();
    let mut before = SendQueues::new();
    while last_progress.elapsed() < timeout {
        time::sleep(timeout / CHECKS).await;
        let Some(queues) = read_queues() else {
            return time::sleep(timeout.saturating_add(Duration::from_secs(bytes / ASSUMED_RATE))).await;
        };
        // A socket that has appeared or vanished may belong to another attempt that hangs too.
        if before
            .iter()
            .any(|(socket, bytes)| queues.get(socket).is_some_and(|now| now != bytes))
        {
            last_progress = Instant::now();
        }
        before = queues;
    }
}

struct Download {
    body: HttpResponseBody,
    timeout: Duration,
    /// Runs while the reader waits.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Body for Download {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let Self { body, timeout, timer } = self.get_mut();
        if let Poll::Ready(frame) = pin!(body).poll_frame(cx) {
            *timer = None;
            return Poll::Ready(frame);
        }
        let timer = timer.get_or_insert_with(|| Box::pin(time::sleep(*timeout)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Some(Err(stalled(*timeout))))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn stalled(timeout: Duration) -> HttpError {
    let reason = format!("timed out after {timeout:?} without progress (--timeout)");
    HttpError::new(HttpErrorKind::Timeout, io::Error::other(reason))
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use tokio::sync::mpsc;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(8);

    struct Arriving(mpsc::Receiver<Bytes>);

    impl Body for Arriving {
        type Data = Bytes;
        type Error = HttpError;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
            self.0.poll_recv(cx).map(|bytes| Some(Ok(Frame::data(bytes?))))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_times_out_only_after_its_last_progress() {
        for (bytes, seconds) in [(8 << 20, 108), (0, 8)] {
            let start = Instant::now();
            let queued = || 1_000_000 - start.elapsed().as_secs().min(100);
            request_stalled(bytes, TIMEOUT, || Some(SendQueues::from([(1, queued())]))).await;
            assert_eq!(start.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_download_times_out_only_after_its_last_progress() {
        let (store, arriving) = mpsc::channel(1);
        let body = HttpResponseBody::new(Arriving(arriving));
        let mut download = HttpResponseBody::new(Download {
            body,
            timeout: TIMEOUT,
            timer: None,
        })
        .bytes_stream();
        for _ in 0..10 {
            assert!(time::timeout(TIMEOUT / 2, download.next()).await.is_err());
            store.send(Bytes::from("more")).await.unwrap();
            assert_eq!(download.next().await.unwrap().unwrap(), "more");
        }
        assert_eq!(
            download.next().await.unwrap().unwrap_err().kind(),
            HttpErrorKind::Timeout
        );
    }
}

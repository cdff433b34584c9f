//! Requests the metadata of the quorum streams in use from one broker. A broker pushes updates about leaders and live brokers
//! only after such a request.

use std::collections::HashSet;
use std::time::Duration;

use felix_wire::StreamName;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use super::control::Request;
use crate::backoff::Backoff;
use crate::route::FollowedStreams;

/// The pauses between requests are the usual backoff times this factor: at most 0.2 s at first, and 20 s in the end.
const BACKOFF_FACTOR: u32 = 10;
/// The backoff is reset when the connection has not been suspected for this long.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(2);

/// Runs until the control stream ends.
pub(super) async fn run(
    followed: watch::Receiver<FollowedStreams>,
    suspected: watch::Receiver<bool>,
    requests: mpsc::Sender<Request>,
) {
    tokio::select! {
        () = requests.closed() => {}
        _ = request_all(followed.clone(), &requests) => {}
        _ = request_while_suspected(followed, suspected, &requests) => {}
    }
}

async fn request_all(
    mut followed: watch::Receiver<FollowedStreams>,
    requests: &mpsc::Sender<Request>,
) -> Option<()> {
    let mut asked = 0;
    let mut refused = HashSet::new();
    let mut pauses = Backoff::default();
    loop {
        let due: HashSet<_> = {
            let followed = followed.borrow_and_update();
            let again = followed.after(0).filter(|stream| refused.contains(*stream));
            again
                .chain(followed.after(std::mem::replace(&mut asked, followed.latest)))
                .cloned()
                .collect()
        };
        refused.clear();
        for stream in due {
            if !ask(stream.clone(), requests).await? {
                refused.insert(stream);
            }
        }
        if refused.is_empty() {
            pauses.reset();
            followed.changed().await.ok()?;
        } else if let Ok(changed) = timeout(pauses.next_pause() * BACKOFF_FACTOR, followed.changed()).await {
            changed.ok()?;
        }
    }
}

/// Probes a suspected broker. A live one responds with the brokers that it reaches. If it is dead, the unanswered request makes
/// `liveness` close the connection.
async fn request_while_suspected(
    followed: watch::Receiver<FollowedStreams>,
    mut suspected: watch::Receiver<bool>,
    requests: &mpsc::Sender<Request>,
) -> Option<()> {
    let mut pauses = Backoff::default();
    loop {
        let since = Instant::now();
        suspected.wait_for(|suspected| *suspected).await.ok()?;
        if since.elapsed() >= BACKOFF_RESET_AFTER {
            pauses.reset();
        }
        let pause = sleep(pauses.next_pause() * BACKOFF_FACTOR);
        tokio::select! {
            () = pause => {}
            _ = suspected.wait_for(|suspected| !suspected) => continue,
        }
        let stream = followed.borrow().after(0).next().cloned();
        if let Some(stream) = stream {
            ask(stream, requests).await?;
        }
    }
}

/// Requests a stream's metadata. Returns whether the broker has sent it, or `None` if the connection is lost.
async fn ask(stream: StreamName, requests: &mpsc::Sender<Request>) -> Option<bool> {
    let (request, answered) = Request::for_metadata(stream);
    requests.send(request).await.ok()?;
    Some(answered.await.ok()?.is_ok())
}

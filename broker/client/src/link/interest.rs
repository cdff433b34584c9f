//! Asks one broker about the quorum streams in use, since it tells of leaders and of living brokers only after such a question.

use std::collections::HashSet;
use std::time::Duration;

use felix_wire::StreamName;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use super::control::Request;
use crate::backoff::Backoff;
use crate::route::Followed;

/// Pauses between questions are so many times the usual ones: at most 0.2 s at first, and 20 s in the end.
const SLOWER: u32 = 10;
/// After so long without a doubt, the pauses begin anew.
const CALM: Duration = Duration::from_secs(2);

/// Runs until the control stream ends.
pub(super) async fn run(
    followed: watch::Receiver<Followed>,
    doubted: watch::Receiver<bool>,
    requests: mpsc::Sender<Request>,
) {
    tokio::select! {
        () = requests.closed() => {}
        _ = ask_about_all(followed.clone(), &requests) => {}
        _ = ask_while_doubted(followed, doubted, &requests) => {}
    }
}

async fn ask_about_all(
    mut followed: watch::Receiver<Followed>,
    requests: &mpsc::Sender<Request>,
) -> Option<()> {
    let (mut asked, mut refused, mut pauses) = (0, HashSet::new(), Backoff::default());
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
        } else if let Ok(changed) =
            timeout(pauses.next_pause(rand::random()) * SLOWER, followed.changed()).await
        {
            changed.ok()?;
        }
    }
}

/// A living broker answers with whom it hears. If it is dead, the open question makes the watch close the connection.
async fn ask_while_doubted(
    followed: watch::Receiver<Followed>,
    mut doubted: watch::Receiver<bool>,
    requests: &mpsc::Sender<Request>,
) -> Option<()> {
    let mut pauses = Backoff::default();
    loop {
        let since = Instant::now();
        doubted.wait_for(|doubted| *doubted).await.ok()?;
        if since.elapsed() >= CALM {
            pauses.reset();
        }
        let pause = sleep(pauses.next_pause(rand::random()) * SLOWER);
        tokio::select! {
            () = pause => {}
            _ = doubted.wait_for(|doubted| !doubted) => continue,
        }
        let stream = followed.borrow().after(0).next().cloned();
        if let Some(stream) = stream {
            ask(stream, requests).await?;
        }
    }
}

/// Whether the broker has given the metadata; `None` if the connection is lost.
async fn ask(stream: StreamName, requests: &mpsc::Sender<Request>) -> Option<bool> {
    let (request, answered) = Request::for_metadata(stream);
    requests.send(request).await.ok()?;
    Some(answered.await.ok()?.is_ok())
}

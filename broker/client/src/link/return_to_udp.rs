//! Replaces a connection that `auto` has made over TCP with one over UDP, as soon as UDP works. Otherwise a moment without UDP
//! would leave a broker with clients that take three times the memory.
//!
//! Shards move to the new connection as they move to their leader, so nothing is lost. The former one is closed when it is unused.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::{Connector, Link};
use crate::backoff::Backoff;
use crate::connect::Dialer;
use crate::transport::Transport;

/// The pause between two attempts grows with the connection's age, up to this.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

impl Connector {
    /// Runs until the connection is replaced or lost. The future is boxed, because the attempts that it makes may start it.
    pub(super) fn return_to_udp(self: Arc<Self>, link: Weak<Link>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Some(Some(former)) = self.closed.run_until_cancelled(self.replace(link)).await else {
                return;
            };
            tracing::debug!(broker = former.dialer.address, "UDP works again; leaving TCP");
            former.replaced.cancel();
            self.closed.run_until_cancelled(until_unused(&former)).await;
            former.close();
        })
    }

    /// Tries UDP until it leads to the same broker, and returns the connection that was replaced.
    async fn replace(self: &Arc<Self>, link: Weak<Link>) -> Option<Arc<Link>> {
        let since = Instant::now();
        loop {
            sleep(pause(since.elapsed(), rand::random())).await;
            let former = link.upgrade().filter(|link| link.is_usable())?;
            let dialers = [Dialer {
                transport: Transport::Udp,
                replaces_tcp: true,
                ..former.dialer.clone()
            }];
            let peer = former.connection.remote_address();
            let Ok(new) = self.attempt(&dialers, |address| address == peer).await else {
                continue;
            };
            // A load balancer may lead to another broker.
            let is_same_broker = new.welcome.cluster_id == former.welcome.cluster_id
                && new.welcome.broker_id == former.welcome.broker_id;
            if is_same_broker && self.swap(&former, &new) {
                return Some(former);
            }
            new.close();
        }
    }

    /// Puts `new` in the place of `former`. Returns false if the client no longer has that.
    fn swap(&self, former: &Arc<Link>, new: &Arc<Link>) -> bool {
        let slot = &mut *self.lock();
        let mut links = slot.link.iter_mut().chain(slot.leaders.links_mut());
        let Some(place) = links.find(|link| Arc::ptr_eq(link, former)) else {
            return false;
        };
        *place = new.clone();
        self.changed.notify_waiters();
        true
    }
}

/// The pause before the next attempt. A short loss of UDP is the usual case, so the first attempts follow each other closely.
fn pause(age: Duration, random: f64) -> Duration {
    const SHORTEST: Duration = Duration::from_millis(50);
    (age / 4)
        .clamp(SHORTEST, LONGEST_PAUSE)
        .mul_f64(0.5 + random / 2.0)
}

/// Waits until no request is in flight on the connection, and only its control stream is open.
async fn until_unused(link: &Arc<Link>) {
    let mut pauses = Backoff::default();
    while link.connection.close_reason().is_none()
        && (Arc::strong_count(link) > 1 || link.connection.open_streams() > 1)
    {
        sleep(pauses.next_pause(rand::random())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn udp_is_tried_often_at_first_and_then_each_minute() {
        let pauses = [0, 2, 40, 86_400].map(|age| pause(Duration::from_secs(age), 1.0).as_millis());
        assert_eq!(pauses, [50, 500, 10_000, 60_000]);
    }
}

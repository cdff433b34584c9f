//! [`Transport`]: whether QUIC's packets travel over UDP or TCP, and how `auto` decides.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use felix_quic::Purpose;
use felix_wire::ErrorKind;
use tokio::time::{Instant, sleep, sleep_until};

use crate::error::ConnectError;

/// How long `auto` waits for an answer over UDP before it tries TCP as well. It allows for one lost packet inside a data centre.
const UDP_HEAD_START: Duration = Duration::from_millis(300);
/// The head start of UDP once it has worked. It is then more likely that a restarted broker is busy with many
/// handshakes than that UDP is blocked, and a client over UDP takes a third of that broker's memory for one over TCP.
const KNOWN_UDP_HEAD_START: Duration = Duration::from_secs(2);
/// The longest keep-alive of a connection for bulk over TCP. There are few of them, and they end after a quiet minute.
const BULK_KEEP_ALIVE: Duration = Duration::from_secs(1);
/// That of a fallback to TCP, of which a broker may have thousands.
const FALLBACK_KEEP_ALIVE: Duration = Duration::from_secs(4);

/// What carries the QUIC packets of a client. Encryption, authentication and all guarantees are the same.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Transport {
    /// UDP, and TCP as well if UDP has not answered within 300 ms. The first handshake to finish wins. Each connection decides
    /// anew, but UDP gets 2 s if the client's last connection used it. Such a connection over TCP is replaced as soon as UDP works.
    ///
    /// A connection that carries 10 MB/s in small packets to or from a nearby broker moves to TCP, which is faster there. It returns
    /// after a quiet minute, or for a trial if its packets queue up. It stays on UDP if TCP turns out [slower](SlowTcp).
    #[default]
    Auto,
    /// UDP only. A lost packet delays only the shards whose data it carried, and a connection survives a change of its address.
    Udp,
    /// TCP only. It needs less processor time for each byte, and passes `kubectl port-forward` and networks without UDP.
    Tcp,
}

impl Transport {
    const fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Udp => "udp",
            Self::Tcp => "tcp",
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The rates with which [`Transport::Auto`] has found that TCP is slower than UDP on the way to a broker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct SlowTcp {
    /// The rate after the return to UDP.
    pub udp_bytes_per_second: u64,
    /// The highest rate of the TCP connection before it.
    pub tcp_bytes_per_second: u64,
}

/// A text that names no [`Transport`].
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0:?} is not a transport; use auto, udp or tcp")]
pub struct ParseTransportError(String);

impl FromStr for Transport {
    type Err = ParseTransportError;

    /// Takes `auto`, `udp` and `tcp` in any letter case.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        [Self::Auto, Self::Udp, Self::Tcp]
            .into_iter()
            .find(|transport| text.trim().eq_ignore_ascii_case(transport.name()))
            .ok_or_else(|| ParseTransportError(text.to_owned()))
    }
}

/// The keep-alive of a connection over TCP. A user who has not chosen TCP has had no reason to fit the `configured` one to a proxy.
pub(crate) fn tcp_keep_alive(configured: Duration, transport: Transport, purpose: Purpose) -> Duration {
    if purpose.is_bulk() {
        configured.min(BULK_KEEP_ALIVE)
    } else if transport == Transport::Auto {
        configured.min(FALLBACK_KEEP_ALIVE)
    } else {
        configured
    }
}

/// How long `auto` tries UDP alone.
pub(crate) const fn udp_head_start(last_used_udp: bool) -> Duration {
    if last_used_udp {
        KNOWN_UDP_HEAD_START
    } else {
        UDP_HEAD_START
    }
}

/// Runs the handshakes of `auto`. `tcp` begins only if `udp` is still unanswered after its head start. It has timeouts of its own,
/// and yields `None` if nothing accepts its connection. The result is `None` if neither has got an answer.
///
/// `udp` goes on until the `deadline`, and beyond it for as long as `tcp` does. A failure over TCP that is not final does not end
/// that wait, because the broker may have room only over UDP, or the TCP port may belong to another program.
pub(crate) async fn udp_or_tcp<T>(
    udp: impl Future<Output = Result<T, ConnectError>>,
    is_answered: impl FnOnce() -> bool,
    tcp: impl Future<Output = Option<Result<T, ConnectError>>>,
    head_start: Duration,
    deadline: Instant,
) -> Option<Result<T, ConnectError>> {
    let fallback = async {
        sleep(head_start).await;
        let outcome = if is_answered() { None } else { tcp.await };
        let may_pass = |error: &ConnectError| error.kind() != ErrorKind::DoNotRetry;
        if outcome
            .as_ref()
            .is_none_or(|outcome| outcome.as_ref().is_err_and(may_pass))
        {
            sleep_until(deadline).await;
        }
        outcome
    };
    tokio::select! {
        biased;
        outcome = udp => Some(outcome),
        outcome = fallback => outcome,
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[test]
    fn transports_are_read_in_any_letter_case() {
        for transport in [Transport::Auto, Transport::Udp, Transport::Tcp] {
            assert_eq!(transport.to_string().parse(), Ok(transport));
            assert_eq!(format!(" {transport}").to_uppercase().parse(), Ok(transport));
        }
        let refused = "quic".parse::<Transport>().unwrap_err().to_string();
        assert!(refused.contains("auto, udp or tcp"), "{refused}");
    }

    #[test]
    fn tcp_that_the_user_has_not_chosen_is_never_idle_for_long() {
        for (configured, transport, purpose, seconds) in [
            (15, Transport::Tcp, Purpose::BulkOverTcp, 1),
            (15, Transport::Auto, Purpose::Ordinary, 4),
            (2, Transport::Auto, Purpose::Ordinary, 2),
            (15, Transport::Tcp, Purpose::Ordinary, 15),
        ] {
            assert_eq!(
                tcp_keep_alive(Duration::from_secs(configured), transport, purpose).as_secs(),
                seconds
            );
        }
    }

    type Outcome = Result<Transport, ConnectError>;

    async fn slow_udp() -> Outcome {
        sleep(UDP_HEAD_START).await;
        sleep(UDP_HEAD_START).await;
        Ok(Transport::Udp)
    }

    fn lost() -> Option<Outcome> {
        let (address, reason) = Default::default();
        Some(Err(ConnectError::Lost { address, reason }))
    }

    #[tokio::test]
    async fn tcp_wins_only_while_udp_is_silent() {
        let first = udp_head_start(false);
        let never = Instant::now() + Duration::from_secs(3600);
        let tcp = || ready(Some(Ok(Transport::Tcp)));
        let outcomes = tokio::join!(
            udp_or_tcp(ready(Ok(Transport::Udp)), || false, tcp(), first, never),
            udp_or_tcp(slow_udp(), || true, tcp(), first, never),
            udp_or_tcp(slow_udp(), || false, ready(None), first, never),
            udp_or_tcp(slow_udp(), || false, ready(lost()), first, never),
            udp_or_tcp(slow_udp(), || false, tcp(), udp_head_start(true), never),
            udp_or_tcp(pending(), || false, tcp(), first, never),
        );
        let udp = Transport::Udp;
        let outcomes = <[_; 6]>::from(outcomes).map(|outcome| outcome.unwrap().unwrap());
        assert_eq!(outcomes, [udp, udp, udp, udp, udp, Transport::Tcp]);
    }

    #[tokio::test]
    async fn the_deadline_of_udp_does_not_cut_tcp_short() {
        let first = udp_head_start(false);
        let passed = Instant::now();
        let slow_tcp = async {
            sleep(UDP_HEAD_START).await;
            Some(Ok(Transport::Tcp))
        };
        let outcomes = tokio::join!(
            udp_or_tcp(pending(), || false, slow_tcp, first, passed),
            udp_or_tcp(slow_udp(), || false, pending(), first, passed),
            udp_or_tcp(pending::<Outcome>(), || false, ready(None), first, passed),
        );
        assert!(matches!(
            outcomes,
            (Some(Ok(Transport::Tcp)), Some(Ok(Transport::Udp)), None)
        ));
    }

    #[tokio::test]
    async fn a_failure_over_tcp_is_reported_at_the_deadline_or_if_it_is_final() {
        let (address, reason) = Default::default();
        let untrusted: Option<Outcome> = Some(Err(ConnectError::Tls { address, reason }));
        let first = udp_head_start(false);
        let never = Instant::now() + Duration::from_secs(3600);
        let outcomes = tokio::join!(
            udp_or_tcp(pending(), || false, ready(lost()), first, Instant::now()),
            udp_or_tcp(pending(), || false, ready(untrusted), first, never),
        );
        assert!(matches!(
            outcomes,
            (
                Some(Err(ConnectError::Lost { .. })),
                Some(Err(ConnectError::Tls { .. }))
            )
        ));
    }
}

//! Which transport has carried the bytes of a case with `--transport auto`.

use felix_latency::engine::meter::Window;
use serde_json::{Value, json};

use super::usage::sleep_until;
use crate::servers::felix::{BrokerProcess, transport_bytes};

/// A transport with less than this share of the bytes is not named. Control frames and idle clients stay on UDP.
const NEGLIGIBLE_SHARE: f64 = 0.01;

/// The share of the bytes between clients and brokers that TCP carries during the window. `None` without brokers.
pub(super) async fn tcp_share(brokers: &[BrokerProcess], window: Window) -> anyhow::Result<Option<f64>> {
    if brokers.is_empty() {
        return Ok(None);
    }
    sleep_until(window.begin_ns).await;
    let before = transport_bytes(brokers).await?;
    sleep_until(window.end_ns).await;
    let after = transport_bytes(brokers).await?;
    let [udp, tcp] = [0, 1].map(|index| after[index] - before[index]);
    Ok(Some(tcp / (udp + tcp).max(1.0)))
}

/// The fields that a case prints for such a share.
pub(super) fn fields(tcp_share: f64) -> Value {
    let carried_by = if tcp_share < NEGLIGIBLE_SHARE {
        "udp"
    } else if tcp_share > 1.0 - NEGLIGIBLE_SHARE {
        "tcp"
    } else {
        "both"
    };
    json!({"carriedBy": carried_by, "tcpShare": tcp_share})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_within_the_window_names_both_transports() {
        let named = [0.0, 0.9, 0.999].map(|share| fields(share)["carriedBy"].clone());
        assert_eq!(named, ["udp", "both", "tcp"]);
    }
}

//! Compares the UDP buffers of the brokers with those that the user has asked for. Pure.

use felix_crds::{BrokerStatus, BufferStatus, ByteQuantity, Finding, Reason};

use crate::cluster::{admin::reports::Reports, validated::ValidatedCluster};

/// Whether the nodes grant the requested UDP buffers.
const UDP_BUFFERS_GRANTED: &str = "UdpBuffersGranted";

/// The smallest sizes that a broker was granted.
pub(super) fn column(brokers: &[BrokerStatus]) -> Option<String> {
    let smallest = |direction: usize| {
        let bytes = brokers
            .iter()
            .map(|broker| buffers(broker)[direction].granted_bytes)
            .min()?;
        ByteQuantity::new(bytes.to_string()).canonical().ok()
    };
    let (receive, send) = (smallest(0)?, smallest(1)?);
    Some(if receive == send {
        receive
    } else {
        format!("{receive}/{send}")
    })
}

/// The condition UdpBuffersGranted. Only the sizes that the spec names can make it False.
pub(super) fn finding(cluster: &ValidatedCluster, reports: &Reports) -> Finding {
    let brokers = &reports.brokers;
    if brokers.is_empty()
        && let Some(failure) = &reports.failure
    {
        return Finding::unknown(UDP_BUFFERS_GRANTED, Reason::NoAnswer, failure);
    }
    if brokers.is_empty() {
        return Finding::unknown(
            UDP_BUFFERS_GRANTED,
            Reason::NoBroker,
            "no broker has reported its buffers yet",
        );
    }
    let asked = cluster.udp_buffers.asked();
    let find = |is_lacking: fn(BufferStatus, i64) -> bool| {
        brokers.iter().find(|broker| {
            let mut both = buffers(broker).into_iter().zip(asked);
            both.any(|(buffer, asked)| asked.is_some_and(|asked| is_lacking(buffer, asked)))
        })
    };
    if let Some(broker) = find(|buffer, asked| buffer.granted_bytes < asked && buffer.is_clamped()) {
        return clamped(cluster, broker);
    }
    if let Some(broker) = find(|buffer, asked| buffer.granted_bytes < asked) {
        let message = format!(
            "pod {} asks for the sizes of spec.udpBuffers once it has restarted",
            broker.pod
        );
        return Finding::no(UDP_BUFFERS_GRANTED, Reason::Restarting, message);
    }
    match reports.clamped().filter(|_| asked == [None, None]) {
        Some(broker) => {
            let [receive, send] = buffers(broker);
            let message = format!(
                "spec.udpBuffers asks for no size, so the brokers use what the node grants: {} bytes to receive and {} to send in pod {}. \
                 If bursts cost throughput, set spec.udpBuffers and raise the node's limits",
                receive.granted_bytes, send.granted_bytes, broker.pod,
            );
            Finding::yes(UDP_BUFFERS_GRANTED, Reason::NodeDefault, message)
        }
        None => Finding::yes(
            UDP_BUFFERS_GRANTED,
            Reason::Granted,
            "every broker has the UDP buffers that the spec asks for",
        ),
    }
}

/// The buffers to receive and to send.
const fn buffers(broker: &BrokerStatus) -> [BufferStatus; 2] {
    [broker.udp_buffers.receive, broker.udp_buffers.send]
}

fn clamped(cluster: &ValidatedCluster, broker: &BrokerStatus) -> Finding {
    let sizes = ["rmem_max", "wmem_max"].into_iter().zip(buffers(broker));
    let wanted: Vec<_> = sizes
        .zip(cluster.udp_buffers.asked())
        .filter_map(|((limit, buffer), asked)| asked.map(|_| (limit, buffer.asked_bytes)))
        .collect();
    let limits = Vec::from_iter(
        wanted
            .iter()
            .map(|(limit, bytes)| format!("net.core.{limit} to {bytes}")),
    );
    let asked = wanted.iter().map(|(_, bytes)| *bytes).max().unwrap_or_default();
    let buffers = &broker.udp_buffers;
    let tuner = match cluster.tuner_max_bytes.filter(|max| *max < asked) {
        Some(max) => {
            format!("the node tuner stops at {max}: raise the chart's nodeTuner.maxBytes, or ask for less")
        }
        None => "the chart's nodeTuner can do that".to_owned(),
    };
    let message = format!(
        "pod {} asked for {} bytes to receive and was granted {}. It asked for {} bytes to send and was granted {}. Raise \
         {} on its node ({tuner}). The brokers then get the larger buffers without a restart",
        broker.pod,
        buffers.receive.asked_bytes,
        buffers.receive.granted_bytes,
        buffers.send.asked_bytes,
        buffers.send.granted_bytes,
        limits.join(" and "),
    );
    Finding::no(UDP_BUFFERS_GRANTED, Reason::Clamped, message)
}

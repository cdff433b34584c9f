//! `GET /api/v1/broker`: this broker's identity, version, socket buffers and the health of its logs.

use axum::{Json, extract::State, http::header, response::IntoResponse};
use felix_access::Mode;
use felix_admin::{BrokerInfo, UdpBuffer, UdpBuffers};
use jiff::{Timestamp, fmt::rfc2822::DateTimePrinter};

use super::{Api, limits};
use crate::{net::udp::Buffer, service::log_health};

pub(super) async fn show(State(Api { broker, .. }): State<Api>) -> impl IntoResponse {
    let catalogue = broker.catalogue.current();
    let buffers = broker.buffers.load();
    let buffer = |buffer: Buffer| UdpBuffer {
        asked_bytes: buffer.asked,
        granted_bytes: buffer.granted,
    };
    let streams = broker.catalogue.streams();
    let storage = log_health::of_broker(streams);
    let is_full = storage.as_ref().is_some_and(|storage| storage.full);
    let info = Json(BrokerInfo {
        cluster_id: broker.identity.cluster_id.clone(),
        broker_id: broker.identity.broker_id.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_seconds: broker.clock.uptime().as_secs(),
        catalogue_version: catalogue.version(),
        authentication: Some(match catalogue.mode() {
            Mode::None => felix_admin::Mode::None,
            Mode::Audit => felix_admin::Mode::Audit,
            Mode::Token => felix_admin::Mode::Token,
        }),
        limits: Some(limits::describe(&catalogue)),
        udp_buffers: UdpBuffers {
            receive: buffer(buffers.receive),
            send: buffer(buffers.send),
        },
        storage,
        largest_stream: is_full.then(|| log_health::largest_stream(streams)).flatten(),
        finalized_release: Some(catalogue.finalized_release().to_string()),
        peer_cas: broker.cluster.as_ref().map(|cluster| cluster.port.trusted_cas()),
        peers_over_udp: broker
            .cluster
            .iter()
            .flat_map(|cluster| cluster.replication.peers_over_udp())
            .collect(),
    });
    // Backups take their time from this header. The HTTP library's own `Date` header stands still after the clock was set back.
    let now = Timestamp::from_nanosecond(broker.clock.now().0.into()).unwrap_or_default();
    let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&now);
    ([(header::DATE, date.unwrap_or_default())], info)
}

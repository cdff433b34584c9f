//! A lane's door: who may come in, how many at once, with which configuration.

use std::{sync::Arc, time::Duration};

use felix_access::Mode;
use felix_quic::{Endpoint, Incoming};
use tokio::time;
use tracing::{Instrument as _, debug_span};

use crate::{
    app::broker::Broker,
    auth::unauthenticated::Seat,
    base::{limiter::Permit, metrics::Limit, shutdown::Phase},
    clients::connection,
    net::{
        lanes::{self, Lane},
        reset_table::Entry,
        transport::ServerConfigs,
    },
};

/// Part of the handshakes that may be under way, on all lanes together, above which a client has to show first that it receives
/// at its address.
const RETRY_ABOVE: usize = 8;
/// Longest handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Lets clients in on one lane. The limits hold over all lanes: they count together.
pub(super) struct Listener {
    pub(super) lane: Lane,
    pub(super) endpoint: Endpoint,
    pub(super) configs: ServerConfigs,
    pub(super) broker: Arc<Broker>,
}

impl Listener {
    /// Admits clients until the endpoint is closed. Who comes while the broker stops is refused, and so knows at once.
    pub(super) async fn run(self) {
        // However this ends, by a panic too.
        let _lost = self.broker.lane_lost.clone().drop_guard();
        while let Some(incoming) = self.endpoint.accept().await {
            self.admit(incoming);
        }
        if !self.broker.stopping.has_reached(Phase::Leaving) {
            tracing::error!(
                lane = self.lane.index,
                "the endpoint of a lane has ended: nobody reads the datagrams that the kernel steers there"
            );
        }
    }

    fn admit(&self, incoming: Incoming) {
        if self.broker.stopping.has_reached(Phase::Leaving) || !self.broker.readiness.may_serve() {
            self.broker.metrics.observe_connection_refused();
            return incoming.refuse();
        }
        let handshakes = &self.broker.handshakes;
        let are_many = handshakes.count() >= handshakes.limit() / RETRY_ABOVE;
        if self.broker.connections.is_half_full() {
            // Long before there is no place left: clients that ended without a word keep theirs for a while.
            self.broker.limits.want_room();
        }
        if (are_many || self.broker.lobby.is_half_full() || self.broker.connections.places_are_few())
            && !incoming.remote_address_validated()
        {
            self.broker.metrics.observe_limit(Limit::Retry);
            return incoming.retry();
        }
        let Some(handshake) = handshakes.enter() else {
            // Clients send first packets again.
            self.broker.limits.note_refusal(Limit::Handshakes);
            return incoming.ignore();
        };
        let (address, place) = (
            incoming.remote_address().ip(),
            self.broker.connections.take_place(),
        );
        let seat = match self.broker.catalogue.current().mode() {
            Mode::Token => self.broker.lobby.enter(address, place),
            Mode::None | Mode::Audit => place.map(|place| self.broker.lobby.pass(address, place)),
        };
        let Some(seat) = seat else {
            self.broker.metrics.observe_connection_refused();
            self.broker.limits.note_refusal(Limit::Connections);
            return incoming.refuse();
        };
        let config = self.configs.for_peer(incoming.remote_address().ip());
        tokio::spawn(shake_hands(
            Arc::clone(&self.broker),
            incoming,
            config,
            Places {
                lane: self.lane,
                handshake,
                seat,
            },
        ));
    }
}

/// The places that a connection takes while it begins.
struct Places {
    lane: Lane,
    handshake: Permit,
    seat: Seat,
}

async fn shake_hands(
    broker: Arc<Broker>,
    incoming: Incoming,
    config: Arc<felix_quic::ServerConfig>,
    places: Places,
) {
    let peer = incoming.remote_address();
    let (accepted, id) = lanes::with_generated_id(|| incoming.accept(Some(config)));
    let connected = match accepted {
        Ok(connecting) => tokio::select! {
            biased;
            connected = time::timeout(HANDSHAKE_TIMEOUT, connecting.established()) => connected,
            () = places.seat.displaced() => return broker.limits.note_refusal(Limit::Unauthenticated),
        },
        Err(error) => return tracing::debug!(%peer, %error, "a handshake did not begin"),
    };
    let connection = match connected {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => return tracing::debug!(%peer, %error, "a handshake failed"),
        Err(_) => return tracing::debug!(%peer, "a handshake took too long"),
    };
    drop(places.handshake);
    let entered = broker
        .connections
        .enter(&connection, places.lane, places.seat.place());
    let _remembered = id.map(|id| {
        broker.reset_table.remember(Entry {
            id,
            remote: connection.remote_address(),
            local: connection.local_ip(),
        })
    });
    // Spans are made where the level is debug; else one is a look at a static, and entering it another.
    let span = debug_span!("connection", %peer, lane = places.lane.index);
    connection::serve(
        Arc::clone(&broker.clients),
        connection,
        entered,
        places.seat,
        None,
    )
    .instrument(span)
    .await;
}

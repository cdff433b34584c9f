//! The port for clients: one UDP socket and one QUIC endpoint for each lane, on the runtime of that lane, and one TCP listener.

use std::{
    io,
    net::{SocketAddr, TcpListener, UdpSocket},
    sync::Arc,
};

use felix_broker_service::{
    fatal::essential,
    sockets::Lane,
    wiring::{QuicKeys, transport, transport::ServerConfigs},
};
use felix_quic::{Endpoint, VarInt};
use tokio::{
    runtime::Handle,
    task::{JoinHandle, JoinSet},
    time,
};

use crate::app::{
    broker::Broker,
    client_listener::{CLOSE_TIMEOUT, Listener},
    tcp_listener::TcpClients,
};

/// An open port. All its sockets stay open until the last endpoint is done, because the kernel picks a socket by its index.
pub(super) struct QuicPort {
    lanes: Vec<OpenLane>,
    configs: ServerConfigs,
    address: SocketAddr,
    /// `None` without TCP, and once a task accepts on it.
    tcp_listener: Option<tokio::net::TcpListener>,
    tcp_clients: TcpClients,
}

struct OpenLane {
    lane: Lane,
    runtime: Handle,
    endpoint: Endpoint,
}

impl QuicPort {
    /// Makes an endpoint of each socket, on the runtime with the same index.
    pub(super) fn open(
        sockets: Vec<UdpSocket>,
        tcp_listener: Option<TcpListener>,
        runtimes: &[Handle],
        configs: ServerConfigs,
        keys: &QuicKeys,
    ) -> io::Result<Self> {
        let address = match sockets.first() {
            Some(first) => first.local_addr()?,
            None => return Err(io::ErrorKind::NotConnected.into()),
        };
        let of = u8::try_from(sockets.len()).unwrap_or(u8::MAX);
        let lanes = Lane::all(of).zip(sockets).zip(runtimes);
        let lanes = lanes.map(|((lane, socket), runtime)| {
            // The endpoint's task has to run where its socket is registered, which is the lane's runtime.
            let _on_the_lane = runtime.enter();
            let endpoint = Endpoint::new(
                transport::endpoint_config(keys, lane),
                Some(configs.any()),
                socket,
            )?;
            Ok(OpenLane {
                lane,
                runtime: runtime.clone(),
                endpoint,
            })
        });
        let tcp_listener = tcp_listener.zip(runtimes.first()).map(|(listener, runtime)| {
            let _on_the_first_lane = runtime.enter();
            tokio::net::TcpListener::from_std(listener)
        });
        Ok(Self {
            tcp_listener: tcp_listener.transpose()?,
            tcp_clients: TcpClients::new(configs.over_tcp()),
            lanes: lanes.collect::<io::Result<_>>()?,
            configs,
            address,
        })
    }

    /// The address, with the port that the system has chosen if the setting was 0.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// How many lanes there are.
    pub(super) fn lanes(&self) -> usize {
        self.lanes.len()
    }

    /// Accepts clients on all lanes until the port is closed.
    pub(super) fn listen(&mut self, broker: &Arc<Broker>) -> Vec<JoinHandle<()>> {
        let listeners = self.lanes.iter().map(|open| {
            let listener = Listener {
                lane: open.lane,
                endpoint: open.endpoint.clone(),
                configs: self.configs.clone(),
                broker: Arc::clone(broker),
            };
            open.runtime.spawn(listener.run())
        });
        let tcp = self
            .tcp_listener
            .take()
            .zip(self.lanes.first())
            .map(|(listener, first)| {
                let accepting = self.tcp_clients.clone().accept(listener, Arc::clone(broker));
                first.runtime.spawn(essential("TCP listener", accepting))
            });
        listeners.chain(tcp).collect()
    }

    /// Closes all connections with a code and a reason, and waits a little for the last packets.
    pub(super) async fn close(&self, code: VarInt, reason: &str) {
        let mut idle = JoinSet::new();
        for OpenLane { endpoint, .. } in &self.lanes {
            endpoint.close(code, reason.as_bytes());
            let endpoint = endpoint.clone();
            idle.spawn(async move { endpoint.wait_idle().await });
        }
        let over_udp = time::timeout(CLOSE_TIMEOUT, idle.join_all());
        tokio::join!(over_udp, self.tcp_clients.close(code, reason))
            .0
            .ok();
    }
}

//! Feeds the link's window. quinn-proto shows acknowledgements only to a congestion controller, so this wraps one.

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use quinn_proto::RttEstimator;
use quinn_proto::congestion::{Controller, ControllerFactory, ControllerMetrics};

use super::{LinkWindow, Sample};

/// Builds controllers that decide as those of the inner factory do. Their metrics, which quinn-proto does not act on, have the link's
/// window.
pub(crate) struct Measuring<F>(pub(crate) Arc<F>);

impl<F: ControllerFactory> ControllerFactory for Measuring<F> {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(MeasuringController {
            inner: Arc::clone(&self.0).build(now, mtu),
            link: LinkWindow::new(now),
            acknowledged: None,
        })
    }
}

struct MeasuringController {
    inner: Box<dyn Controller>,
    link: LinkWindow,
    /// The bytes of the current acknowledgement, and when the last of them was sent.
    acknowledged: Option<(u64, Instant)>,
}

impl Controller for MeasuringController {
    fn on_sent(&mut self, now: Instant, bytes: u64, packet_number: u64) {
        self.inner.on_sent(now, bytes, packet_number);
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, is_app_limited: bool, rtt: &RttEstimator) {
        self.inner.on_ack(now, sent, bytes, is_app_limited, rtt);
        let before = self.acknowledged.map_or(0, |(bytes, _)| bytes);
        self.acknowledged = Some((before + bytes, sent));
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, is_app_limited: bool, largest: Option<u64>) {
        self.inner.on_end_acks(now, in_flight, is_app_limited, largest);
        if let Some((bytes, sent)) = self.acknowledged.take() {
            let sample = Sample {
                bytes,
                round_trip: now.saturating_duration_since(sent),
                is_app_limited,
            };
            self.link.record(now, sample);
        }
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.inner
            .on_congestion_event(now, sent, is_persistent, lost_bytes);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.inner.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        self.inner.window()
    }

    fn initial_window(&self) -> u64 {
        self.inner.initial_window()
    }

    fn metrics(&self) -> ControllerMetrics {
        let mut metrics = ControllerMetrics::default();
        metrics.congestion_window = self.link.bytes;
        metrics
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self {
            inner: self.inner.clone_box(),
            link: self.link.clone(),
            acknowledged: self.acknowledged,
        })
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

//! A runtime that busy polls stays awake after traffic, and sleeps again when the time is over.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use felix_quic::busy_poll;

use super::{Server, endpoint, stream};

/// Connects, pauses, sends a byte, and returns how often the runtime went to sleep meanwhile.
fn sleeps_after_a_handshake(duration: Duration) -> u64 {
    let sleeps = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&sleeps);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .on_thread_park(move || {
            counted.fetch_add(1, Relaxed);
        })
        .build()
        .unwrap();
    runtime.spawn(busy_poll(duration));
    runtime.block_on(async {
        let server = Server::start(|config| config);
        let (near, far) = server.connect(endpoint(None)).await;
        sleeps.store(0, Relaxed);
        for _ in 0..10 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        stream(&near, &far).await;
        sleeps.load(Relaxed)
    })
}

#[test]
fn a_runtime_sleeps_only_after_a_pause_that_is_longer_than_the_busy_polling() {
    assert_eq!(sleeps_after_a_handshake(Duration::from_secs(3600)), 0);
    assert!(sleeps_after_a_handshake(Duration::from_micros(200)) > 0);
}

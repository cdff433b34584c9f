//! Frames that flow control blocks are queued, and arrive whole or end their stream.

use std::future::poll_fn;

use felix_quic::FrameClass;

use super::*;

const WINDOW: u32 = 10_000;
static LARGE: Bytes = Bytes::from_static(&[7; 10 * WINDOW as usize]);

async fn narrow_connection() -> (Connection, Connection) {
    let server = Server::start(|config| config.receive_window(WINDOW.into()));
    server.connect(endpoint(None)).await
}

async fn read_large(recv: &mut RecvStream) {
    let mut received = Vec::new();
    while received.len() < LARGE.len() {
        let chunk = within(recv.read_chunk(LARGE.len() - received.len())).await;
        received.extend_from_slice(&chunk.unwrap().unwrap());
    }
    assert!(received == LARGE);
}

#[tokio::test]
async fn bulk_frames_arrive_one_after_the_other_without_their_writers() {
    let (near, far) = narrow_connection().await;
    let mut streams = Vec::new();
    for _ in 0..20 {
        streams.push(stream(&near, &far).await);
    }
    for (send, _) in streams.iter_mut().rev() {
        within(poll_fn(|cx| send.poll_write_frame(cx, &LARGE, FrameClass::Bulk)))
            .await
            .unwrap();
    }
    // In any other order, unread frames would fill the window.
    for (_, recv) in streams.iter_mut().rev() {
        read_large(recv).await;
    }
}

#[tokio::test]
async fn a_blocked_stream_queues_many_small_frames_in_order() {
    let (near, far) = narrow_connection().await;
    let (mut send, mut recv) = stream(&near, &far).await;
    let sent: Bytes = (0..WINDOW).flat_map(u32::to_le_bytes).collect();
    for frame in sent.chunks(300) {
        within(send.write_frame(&sent.slice_ref(frame))).await.unwrap();
    }
    let mut received = Vec::new();
    while received.len() < sent.len() {
        within(recv.read(&mut received)).await.unwrap().unwrap();
    }
    assert!(received == sent);
}

#[tokio::test]
async fn a_frame_that_its_own_stream_blocks_delays_no_other() {
    let server = Server::start(|config| config.stream_receive_window(WINDOW.into()));
    let (near, far) = server.connect(endpoint(None)).await;
    near.set_send_window(2 * u64::from(WINDOW));
    let (mut first, mut read_last) = stream(&near, &far).await;
    let (mut second, mut read_first) = stream(&near, &far).await;
    within(first.write_frame(&LARGE)).await.unwrap();
    within(second.write_frame(&LARGE)).await.unwrap();
    read_large(&mut read_first).await;
    read_large(&mut read_last).await;
}

#[tokio::test]
async fn a_stream_is_never_finished_within_a_frame() {
    let (near, far) = narrow_connection().await;
    let (mut begun, mut reset) = stream(&near, &far).await;
    let (mut queued, mut finished) = stream(&near, &far).await;
    within(begun.write_frame(&LARGE)).await.unwrap();
    within(queued.write_frame(&LARGE)).await.unwrap();
    drop((queued, begun));
    assert_eq!(within(finished.read_chunk(1)).await, Ok(None));
    assert_eq!(
        within(reset.read_chunk(1)).await,
        Err(ReadError::Reset(0_u32.into()))
    );
}

#[tokio::test]
async fn a_writer_behind_a_queued_frame_sees_a_stop() {
    let (near, far) = narrow_connection().await;
    let (mut filling, _unread) = stream(&near, &far).await;
    let (mut send, mut recv) = stream(&near, &far).await;
    within(filling.write_frame(&LARGE)).await.unwrap();
    within(send.write_frame(&LARGE)).await.unwrap();
    recv.stop(CODE);
    assert_eq!(
        within(send.write_frame(&LARGE)).await,
        Err(WriteError::Stopped(CODE))
    );
}

#[tokio::test]
async fn a_write_reports_its_progress_and_leaves_nothing_queued_when_it_is_dropped() {
    let (near, far) = narrow_connection().await;
    near.set_send_window(1 << 20);
    let (mut send, mut recv) = stream(&near, &far).await;
    let mut taken = 0;
    let mut chunks = [LARGE.clone(), Bytes::new(), LARGE.clone()];
    tokio::select! {
        biased;
        _ = send.write_chunks(&mut chunks, FrameClass::Interleaved, |bytes| taken += bytes) => panic!("only half was read"),
        () = read_large(&mut recv) => {}
    }
    send.finish();
    assert_eq!(
        send.write_chunk("late".into()).await,
        Err(WriteError::ClosedStream)
    );
    let mut rest = Vec::new();
    while within(recv.read(&mut rest)).await.unwrap().is_some() {}
    assert_eq!(LARGE.len() + rest.len(), taken);
}

#[tokio::test]
async fn a_peer_that_acknowledges_nothing_is_handed_little_but_a_heartbeat_still_passes() {
    let server =
        Server::start(|config| config.congestion_controller_factory(felix_quic::congestion_control(1200)));
    let (near, far) = server.connect(endpoint(None)).await;
    far.set_send_window(8 << 20);
    let (mut bulk, _unread) = stream(&far, &near).await;
    let (mut urgent, _unread) = stream(&far, &near).await;
    let mut taken = 0;
    let mut chunks = [vec![0; 1 << 20].into()];
    // The drivers share this thread, so they do not run in between.
    tokio::select! {
        biased;
        _ = bulk.write_chunks(&mut chunks, FrameClass::Bulk, |bytes| taken += bytes) => panic!("QUIC has taken all"),
        written = urgent.write_chunk("heartbeat".into()) => written.unwrap(),
        () = std::future::ready(()) => panic!("the heartbeat waits"),
    }
    assert!(taken <= 512 << 10, "{taken}");
    assert!(far.unanswered_since().is_some());
    urgent.finish();
    within(urgent.stopped()).await;
    assert_eq!(far.unanswered_since(), None);
}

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

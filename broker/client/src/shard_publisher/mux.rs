//! Prototype: the batches of many shards on one QUIC stream.
#![allow(warnings)]
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, Weak};
use bytes::{Buf, BufMut, BytesMut};
use felix_wire::{FRAME_HEAD_LEN, Frame, FrameHead, MAX_FRAME_BYTES, OpenPublish, ProducerId, ShardId};
use tokio::sync::Notify;
use super::ShardPublisher;
use crate::link::Link;
use crate::lock::lock;

pub(super) static IS_ON: LazyLock<bool> = LazyLock::new(|| std::env::var_os("FX_FRAMES").is_some());
static ALL: Mutex<Vec<(ProducerId, usize, Arc<Mux>)>> = Mutex::new(Vec::new());
pub(super) static SHARDS: Mutex<Vec<Weak<ShardPublisher>>> = Mutex::new(Vec::new());

#[derive(Default)]
pub(super) struct Mux {
    dirty: Mutex<Vec<u32>>,
    wake: Notify,
    shards: Mutex<HashMap<u32, Arc<ShardPublisher>>>,
}

impl Mux {
    pub(super) fn mark(&self, shard: u32) {
        let mut dirty = lock(&self.dirty);
        dirty.push(shard);
        if dirty.len() == 1 {
            self.wake.notify_one();
        }
    }

    pub(super) fn join(link: &Arc<Link>, mut open: OpenPublish, shard: &ShardPublisher) -> Arc<Self> {
        let own = lock(&SHARDS).iter().find(|one| one.as_ptr() == shard as *const _).unwrap().upgrade().unwrap();
        let mut all = lock(&ALL);
        let at = Arc::as_ptr(link) as usize;
        let mux = match all.iter().find(|one| one.0 == open.producer && one.1 == at) {
            Some(one) => one.2.clone(),
            None => {
                let mux = Arc::new(Self::default());
                all.push((open.producer, at, mux.clone()));
                open.shard = ShardId(u32::MAX);
                tokio::spawn(mux.clone().run(link.clone(), open));
                mux
            }
        };
        lock(&mux.shards).insert(shard.shard().0, own);
        mux
    }

    async fn run(self: Arc<Self>, link: Arc<Link>, open: OpenPublish) {
        let Ok((mut send, mut recv)) = link.open(&Frame::OpenPublish(open)).await else { panic!("no stream") };
        let writing = async {
            loop {
                self.wake.notified().await;
                tokio::task::yield_now().await;
                let dirty = std::mem::take(&mut *lock(&self.dirty));
                let mut frames = Vec::new();
                {
                    let shards = lock(&self.shards);
                    for number in dirty {
                        let mut state = shards[&number].lock();
                        state.is_dirty = false;
                        loop {
                            while let Some(frame) = state.outbox.next_frame() {
                                frames.push((number, frame.clone()));
                                state.outbox.written();
                            }
                            if !state.outbox.seal_due() {
                                break;
                            }
                        }
                    }
                }
                let mut out = BytesMut::with_capacity(frames.iter().map(|one| 4 + one.1.len()).sum());
                for (number, frame) in frames {
                    out.put_u32(number);
                    out.put_slice(&frame);
                }
                if !out.is_empty() && send.write_chunk(out.freeze()).await.is_err() {
                    return;
                }
            }
        };
        let reading = async {
            let mut unread = BytesMut::new();
            while let Ok(Some(chunk)) = recv.read_chunk(1 << 20).await {
                unread.put_slice(&chunk);
                while unread.len() >= 4 + FRAME_HEAD_LEN {
                    let head = FrameHead::decode(unread[4..4 + FRAME_HEAD_LEN].try_into().unwrap(), MAX_FRAME_BYTES).unwrap();
                    if unread.len() < 4 + FRAME_HEAD_LEN + head.length as usize {
                        break;
                    }
                    let number = unread.get_u32();
                    unread.advance(FRAME_HEAD_LEN);
                    let shard = lock(&self.shards)[&number].clone();
                    let next = shard.handle_frame(head.kind, unread.split_to(head.length as usize).freeze());
                    assert!(matches!(next, crate::outbox::Next::Continue));
                    let mut state = shard.lock();
                    if state.outbox.is_due() || state.closing {
                        state.wake_task();
                    }
                }
            }
        };
        tokio::select! { () = reading => {}, () = writing => {} }
    }
}

//! Prototype: the batches of many shards on one QUIC stream.
#![allow(warnings)]
use std::{collections::HashMap, sync::Arc};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use felix_broker_service::{BrokerContext, memory::Permit, publish::{Added, ShardPublisher}};
use felix_quic::FrameClass;
use felix_wire::{AckEntry, Acks, FRAME_HEAD_LEN, Frame, FrameHead, MAX_FRAME_BYTES, OpenPublish, Received, ShardId};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use crate::{connections::Role, frames::ClientStream, open::{Caller, open_shard}};

struct One {
    inner: Arc<ShardPublisher>,
    expected: std::collections::VecDeque<Added>,
    _held: (Permit, crate::connections::RoleGuard, felix_broker_service::access::Grant),
}

async fn woken(shard: u32, inner: Arc<ShardPublisher>) -> u32 {
    inner.woken().await;
    shard
}

fn put(out: &mut BytesMut, shard: u32, one: &mut One, acks: &mut Vec<AckEntry>) {
    for ack in acks.iter() {
        one.inner.count(ack, one.expected.pop_front().unwrap());
    }
    while !acks.is_empty() {
        out.put_u32(shard);
        Frame::Acks(Acks::take_from(acks)).encode(out);
    }
}

pub(crate) async fn serve(context: Arc<BrokerContext>, caller: Caller, mut open: OpenPublish, mut stream: ClientStream, _permit: Permit) {
    let mut shards: HashMap<u32, One> = HashMap::new();
    let mut waking = FuturesUnordered::new();
    let (mut head, mut body) = (BytesMut::new(), None::<(u32, usize, BytesMut)>);
    let (mut acks, mut out) = (Vec::new(), BytesMut::new());
    loop {
        let mut chunk = tokio::select! {
            biased;
            Some(shard) = waking.next() => {
                let one = shards.get_mut(&shard).unwrap();
                waking.push(woken(shard, one.inner.clone()));
                one.inner.take_acks(&mut acks);
                put(&mut out, shard, one, &mut acks);
                continue;
            }
            chunk = stream.reader.stream().read_chunk(1 << 20), if out.len() < 8192 => match chunk { Ok(Some(chunk)) => chunk, _ => return },
            () = async {}, if !out.is_empty() => {
                let mut chunks = [out.split().freeze()];
                if caller.connection.write(&mut stream.send, &mut chunks, FrameClass::Urgent, |_| {}).await.is_err() { return }
                continue;
            }
        };
        caller.connection.read(chunk.len() as u64);
        while !chunk.is_empty() {
            let Some((shard, length, bytes)) = &mut body else {
                let more = (4 + FRAME_HEAD_LEN - head.len()).min(chunk.len());
                head.put_slice(&chunk[..more]);
                chunk.advance(more);
                if head.len() == 4 + FRAME_HEAD_LEN {
                    let length = FrameHead::decode(head[4..].try_into().unwrap(), MAX_FRAME_BYTES).unwrap().length as usize;
                    body = Some(((&head[..]).get_u32(), length, BytesMut::with_capacity(length)));
                    head.clear();
                }
                continue;
            };
            let more = (*length - bytes.len()).min(chunk.len());
            bytes.put_slice(&chunk[..more]);
            chunk.advance(more);
            if bytes.len() < *length {
                continue;
            }
            let (shard, _, bytes) = body.take().unwrap();
            if !shards.contains_key(&shard) {
                open.shard = ShardId(shard);
                let Ok(opened) = open_shard(&context, &caller, &open.stream, open.shard, open.shards, Role::Publish).await else { panic!("open") };
                let Ok((inner, permit)) = ShardPublisher::open(&context, opened.stream, opened.shard, &open, caller.connection.lane.index) else { panic!("register") };
                inner.wake_with(caller.connection.wake_group());
                let inner = Arc::new(inner);
                waking.push(woken(shard, inner.clone()));
                shards.insert(shard, One { inner, expected: Default::default(), _held: (permit, opened.role_guard, opened.grant) });
            }
            let one = shards.get_mut(&shard).unwrap();
            if context.memory().is_full() || one.inner.admit() != felix_core::Admission::Open {
                one.inner.until_admitted().await;
            }
            let Ok(Received::Plain(batch)) = Received::check(bytes, context.max_record_bytes()) else { panic!("invalid") };
            let Ok(added) = one.inner.offer(batch, open.shards, &mut acks).await else { panic!("undecided") };
            one.expected.push_back(added);
            put(&mut out, shard, one, &mut acks);
        }
        tokio::task::consume_budget().await;
    }
}

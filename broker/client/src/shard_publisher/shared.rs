//! Shared QUIC streams. A publisher of many shards has one to each leader, with a *channel* for each shard. One task then writes the
//! small batches of all these shards together, and reads their acks. A shard's own task only keeps its deadlines and its route.
//!
//! The broker evicts a shard that would hold up the others. That shard continues on a QUIC stream of its own.
//!
//! The lock of a shared stream is taken under that of a shard, and never the other way round.

mod policy;
mod shard;
mod task;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use felix_quic::{FrameClass, SendStream, WeakSendStream};
use felix_wire::{ChannelId, FRAME_HEAD_LEN, Frame, OpenChannel, OpenPublish, PublishOpened};
use tokio::sync::oneshot;

use super::{ShardPublisher, task::StreamEnd};
use crate::link::Link;
use crate::lock::lock;
pub(super) use policy::Sharing;

/// The size of the frame that selects a channel.
const SELECTION_BYTES: usize = FRAME_HEAD_LEN + size_of::<ChannelId>();

/// The shared streams of one publisher.
#[derive(Default)]
pub(crate) struct SharedStreams(Mutex<Vec<Arc<SharedStream>>>);

struct SharedStream {
    link: Weak<Link>,
    channels: Mutex<Channels>,
}

#[derive(Default)]
struct Channels {
    by_id: HashMap<ChannelId, Entry>,
    next_id: u32,
    /// The channels whose shards may have a batch to write, each at most once.
    due: VecDeque<ChannelId>,
    /// The frames that open and close channels, until they are written.
    control: BytesMut,
    /// `None` until the QUIC stream is open, and after its end.
    send: Option<SendStream>,
    has_ended: bool,
    /// Wakes the task, if it sleeps.
    task: Option<Waker>,
}

struct Entry {
    shard: Weak<ShardPublisher>,
    /// It is dropped if the broker does not open the channel.
    opened: Option<oneshot::Sender<(PublishOpened, WeakSendStream)>>,
    /// It is dropped without a reason if the shard needs a QUIC stream of its own.
    ended: oneshot::Sender<StreamEnd>,
}

/// A shard's place on a shared stream. Dropping it closes the channel.
pub(super) struct Channel {
    stream: Arc<SharedStream>,
    id: ChannelId,
    /// Whether it is in [`Channels::due`].
    is_due: bool,
}

/// A channel that the broker has opened.
pub(super) struct OpenedChannel {
    pub(super) opened: PublishOpened,
    pub(super) channel: Channel,
    pub(super) send: WeakSendStream,
    pub(super) ended: oneshot::Receiver<StreamEnd>,
}

impl SharedStreams {
    /// Opens a shard's publisher on the shared stream of this link. `None` if it has to ask on a QUIC stream of its own, where it also
    /// learns of any error.
    pub(super) async fn open(
        &self,
        link: &Arc<Link>,
        shard: &Arc<ShardPublisher>,
        publish: OpenPublish,
    ) -> Option<OpenedChannel> {
        let (on_opened, opened) = oneshot::channel();
        let (on_ended, ended) = oneshot::channel();
        let entry = Entry {
            shard: Arc::downgrade(shard),
            opened: Some(on_opened),
            ended: on_ended,
        };
        let channel = self.add(link, entry, publish);
        let (opened, send) = opened.await.ok()?;
        Some(OpenedChannel {
            opened,
            channel,
            send,
            ended,
        })
    }

    fn add(&self, link: &Arc<Link>, entry: Entry, publish: OpenPublish) -> Channel {
        let mut streams = lock(&self.0);
        streams.retain(|stream| !stream.lock().has_ended);
        let weak_link = Arc::downgrade(link);
        for stream in streams.iter().filter(|stream| stream.link.ptr_eq(&weak_link)) {
            let mut channels = stream.lock();
            if !channels.has_ended && channels.next_id < u32::MAX {
                let (id, open) = channels.add(entry, publish);
                open.encode(&mut channels.control);
                channels.wake_task();
                return Channel::new(stream, id);
            }
        }
        let mut channels = Channels::default();
        let (id, first) = channels.add(entry, publish);
        let stream = Arc::new(SharedStream {
            link: weak_link,
            channels: Mutex::new(channels),
        });
        tokio::spawn(stream.clone().run(link.clone(), first));
        let channel = Channel::new(&stream, id);
        streams.push(stream);
        channel
    }
}

impl SharedStream {
    fn lock(&self) -> MutexGuard<'_, Channels> {
        lock(&self.channels)
    }
}

impl Channels {
    /// Returns the new channel, and the frame that opens it.
    fn add(&mut self, entry: Entry, publish: OpenPublish) -> (ChannelId, Frame) {
        let channel = ChannelId(self.next_id);
        self.next_id += 1;
        self.by_id.insert(channel, entry);
        (channel, Frame::OpenChannel(OpenChannel { channel, publish }))
    }

    /// Tells the broker, and returns the channel's entry if it had one.
    fn close(&mut self, id: ChannelId) -> Option<Entry> {
        let entry = self.by_id.remove(&id)?;
        Frame::CloseChannel(id).encode(&mut self.control);
        self.wake_task();
        Some(entry)
    }

    /// Closes a channel, and tells its shard why.
    fn end(&mut self, id: ChannelId, end: StreamEnd) {
        if let Some(entry) = self.close(id) {
            // The shard may just be leaving.
            entry.ended.send(end).ok();
        }
    }

    /// Takes the bytes, or nothing while flow control blocks the QUIC stream. If that has ended, its reader reports why.
    fn poll_write(&mut self, cx: &Context<'_>, bytes: &Bytes) -> Poll<()> {
        let send = self.send.as_mut();
        match send.map(|send| send.poll_write_frame(cx, bytes, FrameClass::Bulk)) {
            Some(Poll::Ready(Ok(()))) => Poll::Ready(()),
            Some(Poll::Ready(Err(_)) | Poll::Pending) | None => Poll::Pending,
        }
    }

    fn wake_task(&mut self) {
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }
}

impl Channel {
    fn new(stream: &Arc<SharedStream>, id: ChannelId) -> Self {
        Self {
            stream: stream.clone(),
            id,
            is_due: false,
        }
    }

    /// Lets the task of the shared stream ask the shard for its batches.
    pub(super) fn set_due(&mut self) {
        if !std::mem::replace(&mut self.is_due, true) {
            let mut channels = self.stream.lock();
            channels.due.push_back(self.id);
            channels.wake_task();
        }
    }

    fn is_link_full(&self) -> bool {
        let channels = self.stream.lock();
        channels
            .send
            .as_ref()
            .is_some_and(|send| send.connection().is_link_full())
    }

    /// Writes a batch without the task, and returns whether QUIC has taken it. The task must hold no earlier batch of the shard.
    fn try_write(&self, frame: &Bytes) -> bool {
        let bytes = encode(BytesMut::new(), &[(self.id, frame.clone())]);
        let mut channels = self.stream.lock();
        let written = channels.poll_write(&Context::from_waker(Waker::noop()), &bytes);
        if written.is_pending() {
            // That call has replaced the waker with which the task may wait for flow control.
            channels.wake_task();
        }
        written.is_ready()
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.stream.lock().close(self.id);
    }
}

/// Appends the frames of batches to `bytes`, each behind the selection of its channel.
fn encode(mut bytes: BytesMut, batches: &[(ChannelId, Bytes)]) -> Bytes {
    let lengths = batches.iter().map(|(_, frame)| SELECTION_BYTES + frame.len());
    bytes.reserve(lengths.sum());
    for (id, frame) in batches {
        Frame::Channel(*id).encode(&mut bytes);
        bytes.extend_from_slice(frame);
    }
    bytes.freeze()
}

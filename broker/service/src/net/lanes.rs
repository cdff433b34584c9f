//! Lanes: how many there are, how their connection IDs are made, and the threads that they run on. A lane is the broker's unit of
//! thread-per-core: one socket of its UDP port, a QUIC endpoint, and the tasks of the connections that arrive there.

use std::{cell::Cell, io, num::NonZero, thread, time::Duration};

use felix_quic::{ConnectionId, ConnectionIdGenerator, InvalidCid, busy_poll, wake_affinity};
use ring::hmac;
use tokio::runtime::{self, Handle};
use tokio_util::sync::CancellationToken;

use crate::{
    base::{
        memory,
        memory::shares,
        settings::{MAX_LANES, Settings},
    },
    net::{steering, udp},
};

/// Maximum number of lanes if the setting `lanes` is unset.
const MAX_DEFAULT_LANES: u8 = 16;
/// Bytes that the kernel may charge for each byte of a socket buffer that it grants, because its bookkeeping counts too.
const CHARGED: u64 = 2;
/// After how many polls a busy lane runs a task that another thread has woken, and checks its timers. Tokio's defaults of 31 and 61
/// are meant for short polls, but an iteration of the QUIC driver may take a millisecond.
const OTHER_THREADS_EVERY: u32 = 3;
const TIMERS_EVERY: u32 = 23;
/// Length of a connection id in bytes.
pub const ID_BYTES: usize = 8;
/// The random bytes of a connection ID. The remaining bytes are a MAC over them.
const NONCE_BYTES: usize = 4;

/// How many lanes to open: as many as the settings ask for, or else one for each core that the process may use, as far as memory
/// allows. The limits of control groups and affinity masks count.
pub fn count(settings: &Settings) -> u8 {
    let by_default = || {
        // Further lanes would be idle threads, and a warning at each start.
        if !steering::IS_POSSIBLE {
            return 1;
        }
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let receive = settings.udp_recv_buffer.0;
        let send = settings.udp_send_buffer.0;
        // Many nodes grant only a small part of the requested buffers.
        let buffers = udp::granted(settings.quic_bind, receive, send).unwrap_or(receive + send);
        by_default(cores, memory::limit(), buffers)
    };
    settings.lanes.map_or_else(by_default, |asked| {
        bounded(usize::try_from(asked).unwrap_or(usize::MAX))
    })
}

/// One lane for each core, as long as there is memory for their socket buffers. `limit` is the process's memory limit and `buffers`
/// the size of one lane's socket buffers, both in bytes.
fn by_default(cores: usize, limit: Option<u64>, buffers: u64) -> u8 {
    let fit = limit.map_or(u64::MAX, |limit| {
        shares::UDP_BUFFERS.of(limit) / (CHARGED * buffers).max(1)
    });
    let lanes = (cores as u64).min(fit);
    u8::try_from(lanes).unwrap_or(u8::MAX).clamp(1, MAX_DEFAULT_LANES)
}

/// The most memory that the sockets of this many lanes take, in bytes.
pub(crate) const fn buffer_memory(lanes: usize, buffers: udp::Buffers) -> u64 {
    lanes as u64 * CHARGED * (buffers.receive.granted + buffers.send.granted)
}

/// Clamps a number of lanes to the allowed range.
pub fn bounded(lanes: usize) -> u8 {
    u8::try_from(lanes).unwrap_or(u8::MAX).clamp(1, MAX_LANES)
}

/// One of the lanes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lane {
    /// Its number, from 0.
    pub index: u8,
    /// The number of lanes, at least one.
    pub of: u8,
}

impl Lane {
    /// All lanes in order.
    pub fn all(of: u8) -> impl Iterator<Item = Self> {
        (0..of).map(move |index| Self { index, of })
    }

    /// The lane that a client asks for with the first byte of its connection ID.
    pub const fn requested(first: u8, of: u8) -> Self {
        Self {
            index: first % of,
            of,
        }
    }

    /// Whether the kernel steers a datagram to this lane if its connection ID begins with this byte.
    fn takes(self, first: u8) -> bool {
        Self::requested(first, self.of) == self
    }

    /// Turns a random byte into a first byte that is steered to this lane.
    fn first_byte(self, random: u8) -> u8 {
        let even = random - random % self.of;
        even.checked_add(self.index).unwrap_or(self.index)
    }
}

thread_local! {
    /// The connection ID that was generated last on this thread.
    static LATEST: Cell<Option<ConnectionId>> = const { Cell::new(None) };
}

/// Runs `act`, and also returns the last connection ID that it generated. QUIC generates one while it accepts a connection, and
/// offers no other way to learn it. The client sends to that ID, unless it migrates on purpose.
pub fn with_generated_id<T>(act: impl FnOnce() -> T) -> (T, Option<ConnectionId>) {
    LATEST.take();
    let result = act();
    (result, LATEST.take())
}

/// Generates the connection IDs of a lane: four random bytes, of which the first selects the lane, and a MAC of four bytes that
/// proves that a broker with the same key generated them.
pub(crate) struct LaneIds {
    key: hmac::Key,
    lane: Lane,
}

impl LaneIds {
    /// All lanes of a broker share the key, and it stays the same across restarts.
    pub(crate) fn new(key: hmac::Key, lane: Lane) -> Self {
        Self { key, lane }
    }

    fn mac(&self, nonce: &[u8]) -> [u8; ID_BYTES - NONCE_BYTES] {
        let mut mac = [0; ID_BYTES - NONCE_BYTES];
        mac.copy_from_slice(&hmac::sign(&self.key, nonce).as_ref()[..ID_BYTES - NONCE_BYTES]);
        mac
    }
}

impl ConnectionIdGenerator for LaneIds {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut nonce: [u8; NONCE_BYTES] = rand::random();
        nonce[0] = self.lane.first_byte(nonce[0]);
        let mut id = [0; ID_BYTES];
        id[..NONCE_BYTES].copy_from_slice(&nonce);
        id[NONCE_BYTES..].copy_from_slice(&self.mac(&nonce));
        let id = ConnectionId::new(&id);
        LATEST.set(Some(id));
        id
    }

    /// QUIC calls this for an ID that has no connection. An ID of this lane that any process with the key has generated is valid, so its
    /// client gets a stateless reset. An ID of another lane is not: its connection may be alive there, and a reset for a misrouted datagram
    /// would end it.
    fn validate(&self, id: &ConnectionId) -> Result<(), InvalidCid> {
        let Some((nonce, mac)) = id.split_at_checked(NONCE_BYTES) else {
            return Err(InvalidCid);
        };
        if self.lane.takes(nonce[0]) && self.mac(nonce) == mac {
            Ok(())
        } else {
            Err(InvalidCid)
        }
    }

    fn cid_len(&self) -> usize {
        ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// One thread for each lane, each with its own single-threaded runtime.
pub struct LaneThreads {
    handles: Vec<Handle>,
    stop: CancellationToken,
}

impl LaneThreads {
    /// [`LaneThreads::start_for`] with `lanes` as given and all other settings as by default.
    ///
    /// # Errors
    /// The system refuses a thread or a runtime.
    pub fn start(lanes: Option<u32>) -> io::Result<Self> {
        Self::start_for(&Settings {
            lanes,
            ..Settings::defaults()
        })
    }

    /// Starts as many threads as the setting `lanes` asks for. If it is unset, it starts one for each core that the process may
    /// use, or fewer if their socket buffers would not fit into the memory limit.
    ///
    /// # Errors
    /// The system refuses a thread or a runtime.
    pub fn start_for(settings: &Settings) -> io::Result<Self> {
        let lanes = count(settings);
        let names = (0..lanes).map(|index| format!("felix-lane-{index}"));
        let threads = Self::start_threads(names, lanes > 1)?;
        if let Some(micros @ 1..) = settings.busy_poll_us {
            for lane in &threads.handles {
                lane.spawn(busy_poll(Duration::from_micros(micros.into())));
            }
        }
        Ok(threads)
    }

    /// Starts one thread for each name, which runs only its own tasks.
    pub(crate) fn start_named(names: impl IntoIterator<Item = String>) -> io::Result<Self> {
        Self::start_threads(names, false)
    }

    fn start_threads(names: impl IntoIterator<Item = String>, lend_tasks: bool) -> io::Result<Self> {
        let mut threads = Self {
            handles: Vec::new(),
            stop: CancellationToken::new(),
        };
        for name in names {
            let runtime = wake_affinity::enable(&mut runtime::Builder::new_current_thread())
                .global_queue_interval(OTHER_THREADS_EVERY)
                .event_interval(TIMERS_EVERY)
                .enable_all()
                .build()?;
            threads.handles.push(runtime.handle().clone());
            let stop = threads.stop.clone();
            thread::Builder::new().name(name).spawn(move || {
                if lend_tasks {
                    wake_affinity::enter(runtime.handle());
                }
                runtime.block_on(stop.cancelled());
            })?;
        }
        Ok(threads)
    }

    /// The runtimes, one for each lane.
    pub fn handles(&self) -> &[Handle] {
        &self.handles
    }
}

impl Drop for LaneThreads {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &[7; 32])
    }

    #[test]
    fn each_lane_busy_polls_only_if_that_is_asked_for() {
        for (busy_poll_us, tasks) in [(None, 0), (Some(0), 0), (Some(200), 1)] {
            let settings = Settings {
                lanes: Some(2),
                busy_poll_us,
                ..Settings::defaults()
            };
            let threads = LaneThreads::start_for(&settings).unwrap();
            let alive = threads
                .handles()
                .iter()
                .map(|lane| lane.metrics().num_alive_tasks());
            assert_eq!(alive.collect::<Vec<_>>(), [tasks; 2]);
        }
    }

    #[test]
    fn ids_lead_to_their_lane_whatever_the_number_of_lanes() {
        for of in [1, 2, 3, 5, 16, MAX_LANES] {
            for lane in Lane::all(of) {
                for random in 0..=u8::MAX {
                    assert_eq!(lane.first_byte(random) % of, lane.index, "{lane:?} {random}");
                }
                let mut ids = LaneIds::new(key(), lane);
                let id = ids.generate_cid();
                assert_eq!(id[0] % of, lane.index);
                assert!(ids.validate(&id).is_ok());
            }
        }
    }

    #[test]
    fn an_id_is_taken_by_its_lane_alone() {
        let lanes: Vec<_> = Lane::all(3).collect();
        let id = LaneIds::new(key(), lanes[1]).generate_cid();
        let taken = lanes
            .iter()
            .map(|lane| LaneIds::new(key(), *lane).validate(&id).is_ok());
        assert_eq!(taken.collect::<Vec<_>>(), [false, true, false]);
    }

    #[test]
    fn a_process_with_other_lanes_takes_the_ids_of_a_former_one_where_they_arrive() {
        let id = LaneIds::new(key(), Lane { index: 6, of: 8 }).generate_cid();
        let index = id[0] % 3;
        assert!(LaneIds::new(key(), Lane { index, of: 3 }).validate(&id).is_ok());
        assert!(
            LaneIds::new(key(), Lane { index: 0, of: 1 })
                .validate(&id)
                .is_ok()
        );
    }

    #[test]
    fn ids_of_others_are_refused() {
        let lane = Lane { index: 0, of: 1 };
        let other = hmac::Key::new(hmac::HMAC_SHA256, &[8; 32]);
        let id = LaneIds::new(other, lane).generate_cid();
        let ids = LaneIds::new(key(), lane);
        assert!(ids.validate(&id).is_err());
        assert!(ids.validate(&ConnectionId::new(&[])).is_err());
        assert!(ids.validate(&ConnectionId::new(&[0; 3])).is_err());
    }

    #[test]
    fn the_caller_learns_which_id_was_generated() {
        let mut ids = LaneIds::new(key(), Lane { index: 0, of: 1 });
        ids.generate_cid();
        assert_eq!(with_generated_id(|| ()), ((), None));
        let (id, generated) = with_generated_id(|| ids.generate_cid());
        assert_eq!(generated, Some(id));
    }

    #[test]
    fn lanes_follow_cores_and_memory_unless_somebody_asks_for_a_number() {
        const MIB: u64 = 1 << 20;
        let usual = 16 * MIB;
        assert_eq!(by_default(4, None, usual), 4);
        assert_eq!(by_default(64, None, usual), MAX_DEFAULT_LANES);
        assert_eq!(by_default(4, Some(1024 * MIB), usual), 4);
        assert_eq!(by_default(64, Some(512 * MIB), usual), 4);
        assert_eq!(by_default(64, Some(512 * MIB), usual / 8), MAX_DEFAULT_LANES);
        assert_eq!(by_default(64, Some(64 * MIB), usual), 1);
        let asked = Settings {
            lanes: Some(40),
            ..Settings::defaults()
        };
        assert_eq!(count(&asked), 40);
    }
}

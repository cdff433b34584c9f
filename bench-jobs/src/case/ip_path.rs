//! A network path that loses and delays IP packets, so that TCP and UDP meet the same faults. It needs no netem in the kernel.
//!
//! A TUN device has the server's address, and clients connect to a second address behind it. This process reads each packet, swaps its
//! two addresses, and writes it back. So one network namespace holds both ends, and no checksum changes.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};
use serde_json::{Value, json};

use crate::host::loopback::{PATH_ENTRY, USUAL_MTU};

/// Where the server listens. RFC 5737 keeps these addresses out of real networks.
pub(super) const SERVER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// TCP gets the congestion control that QUIC has, whatever this machine's default is.
const TCP_CONGESTION_CONTROL: &str = "cubic";

const DEVICE: &str = "felix-path";

/// Packets that may wait in the device, and as many for their delay. A case has fewer in flight, so the queues lose none.
const QUEUE_PACKETS: usize = 20_000;

/// What the path does to each packet, in both directions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Impairment {
    /// The probability that it is dropped, from 0 to 1.
    pub(super) loss: f64,
    pub(super) delay: Duration,
}

/// The counters of a path. Its threads run until the process ends.
#[derive(Default)]
pub(super) struct IpPath {
    packets: AtomicU64,
    lost: AtomicU64,
}

/// A packet, and when it is due.
type Delayed = (Instant, Vec<u8>);

impl IpPath {
    /// Creates the device. This process must be in a network namespace of its own.
    pub(super) fn start(impairment: Impairment, mtu: u32) -> anyhow::Result<Arc<Self>> {
        let device = Arc::new(open_device().context("creating a TUN device through /dev/net/tun")?);
        ip(&format!("address add {SERVER}/32 dev {DEVICE}"))?;
        ip(&format!(
            "link set {DEVICE} mtu {mtu} txqueuelen {QUEUE_PACKETS} up"
        ))?;
        ip(&format!(
            "route add {PATH_ENTRY}/32 dev {DEVICE} congctl {TCP_CONGESTION_CONTROL}"
        ))?;

        let path = Arc::new(Self::default());
        let (queue, queued) = mpsc::sync_channel(QUEUE_PACKETS);
        let counters = path.clone();
        let output = device.clone();
        spawn(move || counters.forward(&device, impairment, &queue));
        spawn(move || write_when_due(&output, queued));
        Ok(path)
    }

    /// The counters as a case prints them.
    pub(super) fn counts(&self) -> Value {
        json!({
            "packets": self.packets.load(Ordering::Relaxed),
            "lost": self.lost.load(Ordering::Relaxed),
            "tcpCongestionControl": TCP_CONGESTION_CONTROL,
        })
    }

    fn forward(
        &self,
        mut device: &File,
        impairment: Impairment,
        queue: &SyncSender<Delayed>,
    ) -> io::Result<()> {
        let mut buffer = vec![0; USUAL_MTU as usize];
        loop {
            let length = device.read(&mut buffer)?;
            let Some(packet) = swap_addresses(&mut buffer[..length]) else {
                continue;
            };
            self.packets.fetch_add(1, Ordering::Relaxed);
            if rand::random_bool(impairment.loss) {
                self.lost.fetch_add(1, Ordering::Relaxed);
            } else if impairment.delay.is_zero() {
                device.write_all(packet)?;
            } else {
                let delayed = (Instant::now() + impairment.delay, packet.to_vec());
                queue.send(delayed).map_err(io::Error::other)?;
            }
        }
    }
}

fn write_when_due(mut device: &File, queued: Receiver<Delayed>) -> io::Result<()> {
    for (due, packet) in queued {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        device.write_all(&packet)?;
    }
    Ok(())
}

/// If a thread fails, nothing arrives any more, and the case fails too.
fn spawn(work: impl FnOnce() -> io::Result<()> + Send + 'static) {
    thread::spawn(|| work().inspect_err(|error| tracing::error!(%error, "the path has failed")));
}

/// Swaps source and destination of an IPv4 packet. `None` for others, such as the kernel's own IPv6 messages.
fn swap_addresses(packet: &mut [u8]) -> Option<&[u8]> {
    if packet.first()? >> 4 != 4 {
        return None;
    }
    packet.get_mut(12..20)?.rotate_left(4);
    Some(packet)
}

fn ip(arguments: &str) -> anyhow::Result<()> {
    let output = Command::new("ip").args(arguments.split(' ')).output();
    let output = output.context("running ip of iproute2")?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip {arguments}: {}", complaint.trim());
    Ok(())
}

/// The device has no offloads, so the kernel cuts everything into packets of the MTU first. It is removed with its file.
#[allow(unsafe_code, reason = "rustix has no safe form of this ioctl")]
fn open_device() -> io::Result<File> {
    /// The `ifreq` of Linux.
    #[repr(C)]
    struct Request {
        name: [u8; 16],
        flags: u16,
        rest: [u8; 22],
    }
    const TUNSETIFF: Opcode = opcode::write::<i32>(b'T', 202);
    const IFF_TUN: u16 = 0x0001;
    const IFF_NO_PI: u16 = 0x1000;

    let mut request = Request {
        name: [0; 16],
        flags: IFF_TUN | IFF_NO_PI,
        rest: [0; 22],
    };
    request.name[..DEVICE.len()].copy_from_slice(DEVICE.as_bytes());
    let device = File::options().read(true).write(true).open("/dev/net/tun")?;
    // SAFETY: TUNSETIFF reads and writes one `ifreq`, which has at most the 40 bytes of `Request`.
    unsafe { ioctl(&device, Updater::<TUNSETIFF, Request>::new(&mut request)) }?;
    Ok(device)
}

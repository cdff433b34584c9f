//! Measuring on a loopback whose packets are as small as those of a pod's network. The machine's own loopback has packets of
//! 65,536 bytes and stays as it is: this program starts itself again in a network namespace, which only Linux has.

use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};

use crate::host::child::this_program;

/// Where clients reach a server through the path of `--packet-loss` and `--packet-delay`.
pub(crate) const PATH_ENTRY: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));

/// Bytes of a packet on the loopback of a Linux machine.
pub(crate) const USUAL_MTU: u32 = 65_536;

/// Bytes of a packet on most networks, those of pods included.
pub(crate) const ETHERNET_MTU: u32 = 1_500;

/// Set for the program that was started in the namespace, so that it does not start itself again.
const INSIDE: &str = "FELIX_BENCH_INSIDE_NAMESPACE";

/// Run by a shell in the new namespace; `$0` is the MTU, and the rest is the program. It remounts `/sys`, so that programs read this
/// namespace's MTU there, as in a pod. If that fails, they have to discover the MTU by themselves.
const SET_UP: &str = r#"mount -t sysfs sysfs /sys 2>/dev/null; ip link set lo mtu "$0" up && exec "$@""#;

/// Options of the program `unshare`: for root, and for other users where the system lets them have namespaces.
const OPTIONS: [&[&str]; 2] = [&["--net", "--mount"], &["--net", "--mount", "--map-root-user"]];

/// Executes this program again, with the same arguments, on a loopback with this MTU. In the parent it returns only on an error; in the
/// new program it returns at once.
pub(crate) fn move_to(mtu: u32) -> anyhow::Result<()> {
    if std::env::var_os(INSIDE).is_some() {
        return Ok(());
    }
    let options = usable_options(mtu)?;
    let program = this_program()?;
    let error = in_namespace(options, mtu)
        .arg(program)
        .args(std::env::args_os().skip(1))
        .env(INSIDE, "yes")
        .exec();
    Err(error).context("starting this program in a network namespace")
}

/// The options with which `unshare` can create a loopback with this MTU. Fails with the reason if there are none.
pub(crate) fn usable_options(mtu: u32) -> anyhow::Result<&'static [&'static str]> {
    let mut why = String::new();
    for options in OPTIONS {
        let tried = in_namespace(options, mtu)
            .arg("true")
            .stdin(Stdio::null())
            .output()
            .context("packets of another size need a network namespace, which the program unshare of util-linux makes")?;
        if tried.status.success() {
            return Ok(options);
        }
        why = String::from_utf8_lossy(&tried.stderr).trim().to_owned();
    }
    bail!(
        "packets of {mtu} bytes need a network namespace, so run this as root, with iproute2 installed ({why})"
    )
}

fn in_namespace(options: &[&str], mtu: u32) -> Command {
    let mut command = Command::new("unshare");
    command
        .args(options)
        .args(["--", "sh", "-c", SET_UP, &mtu.to_string()]);
    command
}

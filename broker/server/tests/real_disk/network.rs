//! A network namespace for one test. Links between its loopback addresses can be cut, and it can be linked to another namespace.

use std::{io, marker::PhantomData, net::IpAddr, process::Command};

use crate::test_cluster::PEER_PORT;

/// It cannot leave its thread, because on any other one it would change the rules of the machine.
pub(crate) struct Network(PhantomData<*const ()>);

impl Network {
    /// Moves this thread into a new namespace, and with it all threads and processes that it starts from now on.
    #[allow(unsafe_code, reason = "no library has a safe form of this call")]
    pub(crate) fn enter() -> Self {
        // SAFETY: this flag changes neither memory nor descriptors.
        let result = unsafe { libc::unshare(libc::CLONE_NEWNET) };
        assert_eq!(result, 0, "{}", io::Error::last_os_error());
        let network = Self(PhantomData);
        network.run("ip", "link set lo up");
        network
    }

    pub(crate) fn add_address(&self, address: IpAddr) {
        self.run("ip", &format!("address add {address} dev lo"));
    }

    /// Gives this namespace the address `own`, and a link to the namespace of a `process`, which has the address `other`.
    pub(crate) fn link(&self, own: IpAddr, process: u32, other: IpAddr) {
        self.run(
            "ip",
            &format!("link add near type veth peer name far netns {process}"),
        );
        self.run("ip", &format!("address add {own} peer {other} dev near"));
        self.run("ip", "link set near up");
        for command in ["link set far up".to_owned(), format!("route add {own} dev far")] {
            self.run("nsenter", &format!("--target {process} --net ip {command}"));
        }
    }

    /// Drops the packets of one direction without an ICMP error. The admin API goes on.
    pub(crate) fn cut(&self, from: IpAddr, to: IpAddr) {
        self.cut_udp(from, to);
        self.cut_tcp(from, to);
    }

    pub(crate) fn cut_udp(&self, from: IpAddr, to: IpAddr) {
        self.drop_packets(from, to, "udp");
    }

    /// Cuts only the connections of peer ports.
    pub(crate) fn cut_tcp(&self, from: IpAddr, to: IpAddr) {
        for end in ["sport", "dport"] {
            self.drop_packets(from, to, &format!("tcp --{end} {PEER_PORT}"));
        }
    }

    fn drop_packets(&self, from: IpAddr, to: IpAddr, protocol: &str) {
        self.run(
            "iptables",
            &format!("-w -A INPUT -s {from} -d {to} -p {protocol} -j DROP"),
        );
    }

    pub(crate) fn heal(&self) {
        self.run("iptables", "-w -F INPUT");
    }

    fn run(&self, program: &str, arguments: &str) {
        let status = Command::new(program).args(arguments.split(' ')).status();
        assert!(
            status.as_ref().is_ok_and(|status| status.success()),
            "{program} {arguments}: {status:?}"
        );
    }
}

//! A network made for the test: each server has a namespace of its own. A bridge joins them, and the clients are on
//! the bridge.
//!
//! To cut the way from one server to another, the sender gets a wrong hardware address for the receiver. Its
//! packets are sent and lost without an error, as in a real network. The way back is cut separately. This needs no
//! tool but `ip`.

use std::net::Ipv4Addr;
use std::process::Command;

use super::Failure;

/// A hardware address that no device has.
const UNUSED_MAC: &str = "02:00:00:00:00:fe";
/// The last number of the bridge's address, from which the clients connect.
const CLIENTS: u8 = 254;

/// The network. Dropping it removes it.
#[derive(Debug)]
pub(super) struct Network {
    /// The first part of the names of its devices. A device's name has 15 characters at most.
    prefix: String,
    third: u8,
    nodes: usize,
}

impl Network {
    /// Makes a network for `nodes` servers.
    pub(super) fn make(nodes: usize) -> Result<Self, Failure> {
        let number = std::process::id();
        let third = u8::try_from(number % 250).expect("it is below 250");
        // From here on, dropping `network` removes the parts that were made.
        let network = Self { prefix: format!("lbt{}", number % 100_000), third, nodes };
        let bridge = network.bridge();
        ip(&["link", "add", &bridge, "type", "bridge"])?;
        ip(&["addr", "add", &format!("{}/24", network.address_of(CLIENTS)), "dev", &bridge])?;
        ip(&["link", "set", &bridge, "up"])?;
        for node in 0..nodes {
            let (namespace, cable) = (network.namespace(node), network.cable(node));
            ip(&["netns", "add", &namespace])?;
            ip(&["link", "add", &cable, "type", "veth", "peer", "name", "eth0", "netns", &namespace])?;
            ip(&["link", "set", &cable, "master", &bridge, "up"])?;
            let address = format!("{}/24", network.address(node));
            ip(&["-n", &namespace, "addr", "add", &address, "dev", "eth0"])?;
            ip(&["-n", &namespace, "link", "set", "eth0", "up"])?;
            ip(&["-n", &namespace, "link", "set", "lo", "up"])?;
        }
        Ok(network)
    }

    /// The namespace that a server runs in.
    pub(super) fn namespace(&self, node: usize) -> String {
        format!("{}n{node}", self.prefix)
    }

    /// The address that a server listens on.
    pub(super) fn address(&self, node: usize) -> Ipv4Addr {
        self.address_of(u8::try_from(node + 1).expect("there are few servers"))
    }

    /// Drops all packets from one server to another.
    pub(super) fn cut(&self, from: usize, to: usize) -> Result<(), Failure> {
        let to = self.address(to).to_string();
        let namespace = self.namespace(from);
        ip(&["-n", &namespace, "neigh", "replace", &to, "lladdr", UNUSED_MAC, "nud", "permanent", "dev", "eth0"])
    }

    /// Ends a cut made with [`cut`](Self::cut).
    pub(super) fn heal(&self, from: usize, to: usize) -> Result<(), Failure> {
        ip(&["-n", &self.namespace(from), "neigh", "del", &self.address(to).to_string(), "dev", "eth0"])
    }

    /// Takes a server off the network.
    pub(super) fn unplug(&self, node: usize) -> Result<(), Failure> {
        ip(&["link", "set", &self.cable(node), "down"])
    }

    /// Puts a server back on the network.
    pub(super) fn plug_in(&self, node: usize) -> Result<(), Failure> {
        ip(&["link", "set", &self.cable(node), "up"])
    }

    fn bridge(&self) -> String {
        format!("{}br", self.prefix)
    }

    fn cable(&self, node: usize) -> String {
        format!("{}v{node}", self.prefix)
    }

    fn address_of(&self, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, self.third, last)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Errors are ignored: some parts may never have been made. Remove the cable first, because a namespace and
        // its cable stay for as long as connections of killed servers are being closed.
        for node in 0..self.nodes {
            let _ = ip(&["link", "del", &self.cable(node)]);
            let _ = ip(&["netns", "del", &self.namespace(node)]);
        }
        let _ = ip(&["link", "del", &self.bridge()]);
    }
}

/// Runs `ip`.
fn ip(arguments: &[&str]) -> Result<(), Failure> {
    let what = || format!("ip {}", arguments.join(" "));
    let output = Command::new("ip").args(arguments).output().map_err(|error| Failure::new(what(), error))?;
    if output.status.success() {
        return Ok(());
    }
    Err(Failure::new(what(), String::from_utf8_lossy(&output.stderr).trim()))
}

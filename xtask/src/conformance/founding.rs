//! Runs the Go client against a cluster of three that is just starting. The client begins as soon as one of the
//! servers answers.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command};

use crate::conformance::{go_program, run_go};
use crate::workspace::Failure;

/// The servers. They are stopped at the end of the run.
struct Servers(Vec<Child>);

impl Drop for Servers {
    fn drop(&mut self) {
        for server in &mut self.0 {
            // Both calls fail only if the process has already ended.
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

/// Starts the servers at the same time, as `docs/clustering.md` describes, and uses them before they are ready.
pub(super) fn run_from_the_first_moment(program: &Path, data: &Path) -> Result<(), Failure> {
    let addresses = free_addresses(6)?;
    let (clients, peers) = addresses.split_at(3);
    let mut servers = Servers(Vec::new());
    for (number, (client, peer)) in clients.iter().zip(peers).enumerate() {
        let mut command = Command::new(program);
        command.args(["--http-listen", "off", "--id", &format!("server-{number}"), "--listen", client]);
        command.args(["--cluster-listen", peer, "--data-dir"]).arg(data.join(format!("founding-{number}")));
        // The first server creates the cluster, after it has asked the second one whether there already is one. The
        // others join through the first.
        match number {
            0 => command.args(["--raft-bootstrap-seed", "--join", &peers[1]]),
            _ => command.args(["--join", &peers[0]]),
        };
        let started = command.spawn().map_err(|error| Failure(format!("cannot start liftbridged: {error}")))?;
        servers.0.push(started);
    }
    run_go(go_program("./founding").env("LIFTBRIDGE_ADDRESSES", clients.join(",")))
}

/// Returns addresses whose ports were free a moment ago.
fn free_addresses(count: usize) -> Result<Vec<String>, Failure> {
    let failed = |error: std::io::Error| Failure(format!("there is no free port: {error}"));
    // All listeners are open at the same time, so that their ports differ.
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>();
    let address = |listener: &TcpListener| Ok(listener.local_addr().map_err(failed)?.to_string());
    listeners.map_err(failed)?.iter().map(address).collect()
}

//! Opens and closes the connections between servers as the network allows.

use super::World;
use crate::cluster::process::Process;
use crate::cluster::server::Server;

impl World {
    /// Tells servers, with some delay, whether they can reach the others.
    pub(super) fn notice_links(&mut self) -> Result<(), String> {
        let numbers: Vec<u64> = self.servers.keys().copied().collect();
        for from in self.numbers(Server::is_moving) {
            for to in numbers.iter().copied().filter(|to| *to != from) {
                let peers = |number| self.servers[number].process.as_ref().map(Process::peers);
                let Some(own) = peers(&from) else { continue };
                let listens = self.servers[&to].is_moving() && peers(&to).is_some_and(|peers| peers.is_open());
                let is_up = own.is_up(to);
                let is_stale = is_up && self.network.is_broken(from, to);
                let open = listens && own.dials(to) && self.network.joins(from, to) && !is_stale;
                if is_up != open && self.dice.percent(if self.healing { 50 } else { 7 }) {
                    self.network.reconnect(from, to);
                    self.with(from, |process| process.set_link(to, open))?;
                }
            }
        }
        Ok(())
    }
}

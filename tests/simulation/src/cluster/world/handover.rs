//! One server stops cleanly and comes back, in a cluster that works otherwise. Rule: its leaderships move away and back
//! without a failed publish.

use std::time::Duration;

use super::World;
use crate::cluster::network::Weather;
use crate::cluster::server::Server;

/// How long clients publish after the stop, and after the start. In the second time the leaderships are given back.
const AWAY: Duration = Duration::from_millis(300);
const BACK: Duration = Duration::from_secs(3);
/// How long the last answers may take.
const ANSWERING_MAX: Duration = Duration::from_secs(10);

impl World {
    /// Restarts one server while clients publish. Returns `false` if this world does not allow the test.
    pub(super) fn try_handover(&mut self) -> Result<bool, String> {
        let keys = self.replicated_enough();
        // With a damaged disk, the remaining replica may be the unreadable one.
        if self.rotten.is_some() || keys.is_empty() {
            return Ok(false);
        }
        let Some(number) = self.one_of(Server::serves) else { return Ok(false) };
        self.trace.tell(format!("{:?} server {number} hands over", self.now));
        // A batch that is overtaken is sent again only after as much time as a handover waits for its commit.
        self.network.weather = Weather::IN_ORDER;
        let publish = |world: &mut Self| {
            world.short_beat()?;
            world.keep_clients_busy()?;
            let key = keys[world.dice.index(keys.len())];
            let Some(entry) = world.some_serving() else { return Ok(()) };
            world.publish_to(entry, key, true)
        };
        (0..10).try_for_each(|_| publish(self))?;
        // These are on their way when the stop begins.
        for key in &keys {
            self.publish_to(number, *key, true)?;
        }
        self.with(number, |process| process.stop())?;
        let end = self.now + ANSWERING_MAX;
        while self.servers[&number].process.is_some() {
            publish(self)?;
            if self.now > end {
                return Err(format!("server {number} does not stop"));
            }
        }
        for (time, starts) in [(AWAY, true), (BACK, false)] {
            let end = self.now + time;
            while self.now < end {
                self.short_beat()?;
                publish(self)?;
            }
            if starts {
                self.start(number)?;
            }
        }
        let end = self.now + ANSWERING_MAX;
        while let Some(request) = self.producers.requests.values().find(|request| request.must_succeed) {
            if self.now > end {
                return Err(format!("a message to {} gets no answer in a handover", request.partition));
            }
            self.short_beat()?;
        }
        self.network.weather = Weather::FAIR;
        self.count("handovers");
        Ok(true)
    }
}

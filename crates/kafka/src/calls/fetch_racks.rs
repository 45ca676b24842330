//! Sends consumers to a follower in their own rack (KIP-392), so that their bytes do not cross between zones.

use std::time::Duration;

use liftbridge_broker::{KafkaNode, LedPartition};
use liftbridge_types::{Offset, PartitionId};
use tokio::time::Instant;

use crate::session::Client;
use crate::topics::Nodes;

/// For this long after it has sent a consumer away, a leader serves that connection itself. So a consumer that the
/// follower refuses is not sent back and forth.
const PAUSE: Duration = Duration::from_secs(10);

/// What the rack of a consumer means for one request.
#[derive(Default)]
pub(super) struct Rack {
    /// Whether this server is in it, and so answers as a follower, too.
    pub(super) is_here: bool,
    /// The servers there to which the consumer may be sent.
    servers: Vec<KafkaNode>,
    /// All servers. `None` if the consumer has no rack.
    nodes: Option<Nodes>,
}

impl Rack {
    /// `name` is the consumer's `client.rack`, or empty.
    pub(super) fn of(client: &Client, name: &str) -> Self {
        if name.is_empty() {
            return Self::default();
        }
        let nodes = client.nodes();
        let in_rack = nodes.reachable().map(|(node, _)| node).filter(|node| node.rack.as_deref() == Some(name));
        let servers = Vec::from_iter(in_rack.cloned());
        let is_here = servers.iter().any(|node| node.id == *client.broker().id());
        let stays = is_here || client.sent_away_at.is_some_and(|then| then.elapsed() < PAUSE);
        Self { is_here, servers: if stays { Vec::new() } else { servers }, nodes: Some(nodes) }
    }

    /// The number of the server at which the consumer should read from `offset` on, if that is not this one.
    pub(super) fn follower(&self, client: &mut Client, led: &LedPartition, offset: Offset) -> Option<i32> {
        if self.servers.is_empty() {
            return None;
        }
        let number = |id| self.servers.iter().find(|node| node.id == id).map(|node| node.number);
        let follower = led.followers_for(offset).into_iter().find_map(number)?;
        client.sent_away_at = Some(Instant::now());
        Some(follower)
    }

    /// The leader to which a refused consumer with a rack is sent back. An error alone does not move franz-go: it stays
    /// with a follower for half an hour, unless the leader changes.
    pub(super) fn leader_elsewhere(&self, client: &Client, topic: &str, partition: i32) -> Option<i32> {
        let (nodes, stream) = (self.nodes.as_ref()?, client.topic(topic).ok()?);
        let leader = stream.partition(PartitionId::new(partition.try_into().ok()?)?)?.leader.as_ref();
        nodes.reachable_one(leader.filter(|id| *id != client.broker().id())).map(|(node, _)| node.number)
    }
}

//! Finds out whether a publish stream goes to a broker that only forwards its messages to their leaders. Forwarding
//! takes several times as long.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_types::PartitionId;
use tokio::time::Instant;

use crate::cluster::{Address, ClusterMetadata};
use crate::publish::publish_stream::Way;

/// How often a stream in use asks for the leaders. Leaderships also move while all brokers work, for example when a
/// server returns after a failure.
const INTERVAL: Duration = Duration::from_secs(5);
/// How many partitions are asked about in one request.
const PARTITIONS_MAX: usize = 100;

#[derive(Debug, PartialEq, Eq)]
enum Leaders {
    /// The stream goes to the leaders.
    Here,
    /// Other brokers lead, and cannot be reached.
    OutOfReach,
    /// Some of the partitions have no known leader. The stream goes on even if another broker leads the others: if it
    /// ended, they would have to wait until the messages without a leader are answered.
    Unknown,
    /// All partitions have a leader. Another broker leads some of them and can be reached.
    Elsewhere,
}

impl Way {
    /// Waits until another broker leads some of the partitions whose messages are outstanding on this stream. A
    /// stream that stands in for a lane only waits until the leader can be reached, after at least one interval.
    pub(super) async fn until_led_elsewhere(&self) {
        let interval_without_leader = self.router.limits().retries.pause_max;
        let first_interval_ends = Instant::now() + INTERVAL;
        let mut next = first_interval_ends;
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(next) => {}
                () = self.leader_unknown.notified() => {
                    next = next.min(Instant::now() + interval_without_leader);
                    continue;
                }
            }
            let interval = match self.find_leaders().await {
                Leaders::Here if self.is_stand_in && first_interval_ends <= Instant::now() => return,
                Leaders::Here | Leaders::OutOfReach => INTERVAL,
                Leaders::Unknown => interval_without_leader,
                Leaders::Elsewhere => return,
            };
            next = Instant::now() + interval;
        }
    }

    async fn find_leaders(&self) -> Leaders {
        let partitions: Vec<_> = self.pending.partitions().into_iter().take(PARTITIONS_MAX).collect();
        let streams: BTreeSet<&String> = partitions.iter().map(|(stream, _)| stream).collect();
        if streams.is_empty() {
            return Leaders::Here;
        }
        let Ok(metadata) = self.router.fetch_metadata(streams.into_iter().cloned().collect()).await else {
            return Leaders::Unknown;
        };
        let (here, mut others) = (self.address(), Vec::new());
        for (stream, partition) in &partitions {
            match self.leader(&metadata, stream, *partition) {
                None => return Leaders::Unknown,
                Some(leader) if leader != here && !others.contains(&leader) => others.push(leader),
                Some(_) => {}
            }
        }
        for leader in &others {
            if self.router.sign_of_life(leader, 0).await.is_ok() {
                return Leaders::Elsewhere;
            }
        }
        if others.is_empty() { Leaders::Here } else { Leaders::OutOfReach }
    }

    /// The address of a partition's leader. A broker that is not listed is down, and its partitions wait for a new
    /// leader.
    fn leader(&self, metadata: &ClusterMetadata, stream: &str, partition: i32) -> Option<Address> {
        let stream = metadata.streams.iter().find(|known| known.name == stream)?;
        let leader = stream.partition(PartitionId::from_wire(partition)?)?.leader.as_ref()?;
        metadata.brokers.iter().find(|broker| broker.id == *leader)?;
        self.router.cache().broker(leader)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::convert;
    use crate::publish::publish_stream::{PublishStream, Unsent};
    use crate::publish::route::Route;
    use crate::publish::window::Window;
    use crate::publish::{Outgoing, ProducerWindow};
    use crate::testing::{MockBroker, ScriptedAck};

    #[tokio::test]
    async fn a_stream_takes_messages_while_one_of_its_partitions_has_no_leader() {
        let broker = MockBroker::start().await;
        let other = broker.start_another().await;
        broker.has_stream("here", 1);
        broker.has_stream_led_by("foo", 2, &other);
        broker.script().acks.extend([ScriptedAck::Ignore, ScriptedAck::Ignore]);
        let client = broker.client().await;
        let (router, window) = (client.router(), Window::new(ProducerWindow::default()));
        let here = router.publish_address("here", PartitionId::default()).await.unwrap();
        let stream = PublishStream::open(here, Arc::clone(router));
        for number in 0..2 {
            let partition = PartitionId::new(number).unwrap();
            let request = convert::publish_request("foo", partition, Outgoing::new(""));
            let place = window.enter(0).await.unwrap();
            let unsent = Unsent { request, place, repeats: false, sequencer: None, sequence: None };
            let _ack = stream.send(unsent, Route::default()).await.unwrap();
        }
        broker.edit_partition("foo", 1, |partition| partition.leader.clear());
        assert_eq!(stream.way.find_leaders().await, Leaders::Unknown);
        broker.has_stream_led_by("foo", 2, &other);
        assert_eq!(stream.way.find_leaders().await, Leaders::Elsewhere);
    }
}

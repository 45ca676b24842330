//! Throttled moves of one partition, in a cluster that works otherwise. Rules: a move that is cancelled, or whose
//! target is full or dead, ends and leaves the old replicas. Any other move ends on the new ones, within the throttle.

use std::num::NonZero;
use std::time::Duration;

use liftbridge_broker::{Balancing, ReplicaChange};
use liftbridge_commitlog::LogView;
use liftbridge_metadata_raft::{ClusterState, Command, CreateStream, Partition, ReplicaCount};
use liftbridge_types::{BrokerId, PartitionId, StreamName, Subject};

use super::World;
use super::balancing::{MANUAL, REQUEST_MAX, check_no_moves};
use super::retention::without_limits;
use crate::cluster::checkers::{Verdict, rack_count};
use crate::cluster::parcel::Parcel;
use crate::cluster::replica::Replica;
use crate::cluster::settings::{BALANCING_DELAY, FENCING_MAX};
use crate::cluster::words::{PartitionKey, broker, server};

/// The stream of the partition. The others are so small that a move would end before anything could interrupt it.
const MOVED: &str = "moved";
const MESSAGE_COUNT: u64 = 12;
const VALUE_BYTES: usize = 1000;
/// Far below one batch for each round trip, which is all that a small window allows even without a throttle.
const BYTES_PER_SECOND: u64 = 2000;
/// By how much time a move may be ahead of its throttle.
const BURST: Duration = Duration::from_secs(1);
/// How long the move may take. Its messages need 6 s.
const MOVING_MAX: Duration = Duration::from_secs(15);
/// How long a move may go on after the cluster can know that it has to end.
const ENDING_MAX: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug)]
enum Interruption {
    Cancellation,
    FullTarget,
    DeadTarget,
}

impl Interruption {
    /// The name under which it is counted.
    fn name(self) -> &'static str {
        match self {
            Self::Cancellation => "moves ended by a cancellation",
            Self::FullTarget => "moves ended by a full disk",
            Self::DeadTarget => "moves ended by a dead server",
        }
    }
}

/// A move of one replica to the server `target`.
#[derive(Debug)]
struct RequestedMove {
    from: Vec<BrokerId>,
    to: Vec<BrokerId>,
    target: u64,
}

impl World {
    pub(super) fn try_moves(&mut self) -> Verdict {
        let key = self.create_moved_partition()?;
        self.set_balancing(Balancing { bytes_per_second: NonZero::new(BYTES_PER_SECOND), ..MANUAL })?;
        self.finish_move(key)?;
        for interruption in [Interruption::Cancellation, Interruption::FullTarget, Interruption::DeadTarget] {
            self.interrupt_move(key, interruption).map_err(|broken| format!("{interruption:?}: {broken}"))?;
            self.count(interruption.name());
            self.await_all_in_sync()?;
        }
        self.set_balancing(MANUAL)
    }

    fn create_moved_partition(&mut self) -> Result<PartitionKey, String> {
        let command = Command::CreateStream(CreateStream {
            name: StreamName::new(MOVED).expect("a legal name"),
            subject: Subject::new(MOVED).expect("a legal subject"),
            group: None,
            partitions: 1,
            replicas: ReplicaCount::Exactly(if self.dice.percent(30) { 2 } else { 3 }),
            overrides: without_limits(),
            at: self.servers[&1].wall(self.now),
        });
        self.ask(command, None)?;
        self.wait_until(REQUEST_MAX, |_, state| moved_partition(state).map(drop))?;
        let state = self.agreed()?;
        let stream = state.streams().get(MOVED).expect("it was created").id;
        let key = PartitionKey { stream, partition: PartitionId::default() };
        let first = server(&moved_partition(&state)?.replicas[0]);
        let end = self.now + REQUEST_MAX;
        while self.stored_bytes(first, key) < MESSAGE_COUNT * VALUE_BYTES as u64 {
            if self.now > end {
                return Err(format!("the new partition {key} takes nothing"));
            }
            // One message at a time. `first` may be a follower, which gets one for each round trip if its window is
            // small. The leader would meanwhile store more than the throttle lets through in `MOVING_MAX`.
            let is_answered = self.producers.requests.values().all(|request| request.partition != key);
            if is_answered && let Some((leader, _)) = self.some_replica(|it| it.sight.leads && it.target().key == key) {
                let mut value = self.new_value();
                value.resize(VALUE_BYTES, b'.');
                self.send_parcels(leader, key, vec![Parcel::new(vec![(value, None)])], false)?;
            }
            self.short_beat()?;
        }
        Ok(key)
    }

    /// A move to as few racks as possible, so that automatic balancing has something to repair later.
    fn choose_move(&mut self) -> Result<RequestedMove, String> {
        let state = self.agreed()?;
        let from = moved_partition(&state)?.replicas.to_vec();
        let mut moves = Vec::new();
        for target in self.numbers(|it| !from.contains(&broker(it.number))) {
            for index in 0..from.len() {
                let mut to = from.clone();
                to[index] = broker(target);
                moves.push(RequestedMove { from: from.clone(), to, target });
            }
        }
        let fewest = moves.iter().map(|it| rack_count(&state, &it.to)).min();
        moves.retain(|it| Some(rack_count(&state, &it.to)) == fewest);
        Ok(moves.swap_remove(self.dice.index(moves.len())))
    }

    /// Returns when the move runs.
    fn begin_move(&mut self, key: PartitionKey) -> Result<RequestedMove, String> {
        let RequestedMove { from, to, target } = self.choose_move()?;
        self.trace.tell(format!("{:?} {key} moves from {from:?} to {to:?}", self.now));
        // A server that has not heard of the end of the last move would refuse this one.
        self.wait_until(REQUEST_MAX, |world, _| world.each_state(check_no_moves))?;
        let replicas = to.iter().map(BrokerId::to_string).collect();
        let change = ReplicaChange::OfPartition { stream: MOVED.to_owned(), partition: 0, replicas };
        self.serve_anywhere(|client| client.move_replicas(change))?;
        let has_begun = |state: &ClusterState| match moved_partition(state)? {
            agreed if agreed.replicas.contains(&broker(target)) => Ok(()),
            agreed => Err(format!("the move to server {target} has not begun: {agreed:?}")),
        };
        self.wait_until(REQUEST_MAX, |world, _| world.each_state(has_begun))?;
        Ok(RequestedMove { from, to, target })
    }

    fn finish_move(&mut self, key: PartitionKey) -> Verdict {
        let began = self.now;
        let RequestedMove { to, target, .. } = self.begin_move(key)?;
        let shortest = Duration::from_secs(MESSAGE_COUNT * VALUE_BYTES as u64 / BYTES_PER_SECOND);
        self.hold_for(shortest, |world, _| {
            let time = world.now - began;
            let copied = world.stored_bytes(target, key);
            if u128::from(copied) * 1000 <= (time + BURST).as_millis() * u128::from(BYTES_PER_SECOND) {
                return Ok(());
            }
            Err(format!("a move is faster than its throttle: {copied} bytes in {time:?}"))
        })?;
        self.wait_until(MOVING_MAX - shortest, |_, state| check_kept_by(state, &to))?;
        self.count("throttled moves finished");
        Ok(())
    }

    fn interrupt_move(&mut self, key: PartitionKey, interruption: Interruption) -> Verdict {
        let RequestedMove { from, target, .. } = self.begin_move(key)?;
        let copying = Duration::from_millis(self.dice.below(1500));
        self.hold_for(copying, |_, _| Ok(()))?;
        self.trace.tell(format!("{:?} the move to server {target} meets {interruption:?}", self.now));
        let mut limit = ENDING_MAX;
        match interruption {
            Interruption::Cancellation => {
                let request = self.some_cancellation().ok_or("the move is not listed")?;
                self.cancel_moves(request)?;
            }
            Interruption::FullTarget => self.servers[&target].fill_volume(0),
            Interruption::DeadTarget => {
                self.end(target);
                limit += FENCING_MAX + BALANCING_DELAY;
            }
        }
        self.wait_until(limit, |_, state| check_kept_by(state, &from))?;
        self.mend_volume(target);
        if self.servers[&target].process.is_none() { self.start(target) } else { Ok(()) }
    }

    fn stored_bytes(&self, number: u64, key: PartitionKey) -> u64 {
        self.replica(number, key).and_then(Replica::view).map_or(0, LogView::size_bytes)
    }

    fn each_state(&self, rule: impl Fn(&ClusterState) -> Verdict) -> Verdict {
        self.servers.values().filter_map(|server| server.state()).try_for_each(|state| rule(&state))
    }
}

fn moved_partition(state: &ClusterState) -> Result<&Partition, String> {
    let partition = state.streams().get(MOVED).and_then(|stream| stream.partitions.first());
    partition.ok_or_else(|| format!("there is no stream `{MOVED}`"))
}

/// Checks that the move has ended with just these replicas, and that all of them are in sync.
fn check_kept_by(state: &ClusterState, replicas: &[BrokerId]) -> Verdict {
    check_no_moves(state)?;
    match moved_partition(state)? {
        agreed if *agreed.replicas == *replicas && agreed.isr.len() == replicas.len() => Ok(()),
        agreed => Err(format!("the move has left other replicas than {replicas:?}: {agreed:?}")),
    }
}

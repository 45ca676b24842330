//! Assigns the partitions of streams to the members of a consumer group. The functions are pure: the result depends
//! only on which member reads which streams, how many partitions those have, and the assignment so far.
//!
//! - *Even* over all streams: no partition could move to a member that reads its stream and has at least two
//!   partitions less, neither directly nor through a chain of members that each pass on one partition.
//! - *Sticky*: a member keeps its partitions unless they must move to make the assignment even (Kafka KIP-54).
//!   Partitions without a reader are given out first. The others then move along the shortest chains. If all members
//!   read the same streams, this is the smallest possible number of moves.
//!
//! This is an optimal semi-matching of members and partitions (Harvey et al., 2006). It is optimal when no
//! *cost-reducing path* is left: a chain from a member to another one that has at least two partitions less. Worked
//! example: `a` reads `s` and has four partitions of it. `b` reads `s` and `t` and has two partitions of `t`. `c`
//! reads `t` and has none. `c` cannot read `s`, so it gets a partition of `t` from `b`, and `b` gets one of `s` from
//! `a`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use liftbridge_types::{ConsumerId, PartitionId, StreamName};

/// The reader of each partition. Streams without a reader are not included. `M` names a member, and `S` a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment<M = ConsumerId, S = StreamName> {
    /// The readers of each stream, indexed by partition number.
    readers: BTreeMap<S, Vec<M>>,
}

impl<M, S> Default for Assignment<M, S> {
    fn default() -> Self {
        Self { readers: BTreeMap::new() }
    }
}

impl Assignment {
    /// The member that reads the partition.
    pub fn reader(&self, stream: &str, partition: PartitionId) -> Option<&ConsumerId> {
        self.readers.get(stream)?.get(usize::try_from(partition.get()).ok()?)
    }

    /// The partitions the consumer reads, ascending, by stream name.
    pub fn of(&self, consumer: &ConsumerId) -> impl Iterator<Item = (&StreamName, Vec<PartitionId>)> {
        self.readers.iter().filter_map(move |(stream, readers)| {
            let numbered = (0..).filter_map(PartitionId::new).zip(readers);
            let own: Vec<PartitionId> = numbered.filter(|(_, reader)| *reader == consumer).map(|(id, _)| id).collect();
            (!own.is_empty()).then_some((stream, own))
        })
    }

    /// The names of the streams that are read.
    pub fn stream_names(&self) -> impl Iterator<Item = &StreamName> {
        self.readers.keys()
    }
}

impl<M, S: Ord> Assignment<M, S> {
    /// Every stream that is read, by name, with the reader of each of its partitions.
    pub fn streams(&self) -> impl ExactSizeIterator<Item = (&S, &[M])> {
        self.readers.iter().map(|(stream, readers)| (stream, &**readers))
    }

    /// Sets the readers of a stream's partitions.
    pub fn insert(&mut self, stream: S, readers: Vec<M>) {
        self.readers.insert(stream, readers);
    }
}

/// Assigns every partition of the streams that `members` read. A partition count of 0 means that the stream does not
/// exist.
pub fn assign<'a, M: Ord + Clone + 'a, S: Ord + Clone + 'a>(
    members: impl IntoIterator<Item = (&'a M, &'a BTreeSet<S>)>,
    partition_count: impl Fn(&S) -> u32,
    so_far: &Assignment<M, S>,
) -> Assignment<M, S> {
    let mut balance = Balance::new(members, partition_count);
    let orphans = balance.keep(so_far);
    balance.give_out(&orphans);
    balance.even_out();
    balance.into_assignment()
}

/// An assignment in progress.
///
/// Invariant: members and streams refer to each other by their positions in these two lists. The lists never change
/// their length.
struct Balance<'a, M, S> {
    /// Sorted by id.
    members: Vec<Reader<'a, M>>,
    /// Sorted by name.
    streams: Vec<Shared<'a, S>>,
}

struct Reader<'a, M> {
    id: &'a M,
    streams: Vec<usize>,
    /// How many partitions it has, over all streams.
    load: usize,
}

struct Shared<'a, S> {
    name: &'a S,
    partition_count: u32,
    members: Vec<usize>,
    /// The partitions of each member that has any. The partition a member got last is the first to be given away.
    held: BTreeMap<usize, Vec<u32>>,
}

/// Moves one partition of a stream from one member to another.
#[derive(Clone, Copy)]
struct Transfer {
    stream: usize,
    from: usize,
    to: usize,
}

impl<'a, M: Ord + Clone, S: Ord + Clone> Balance<'a, M, S> {
    fn new(members: impl IntoIterator<Item = (&'a M, &'a BTreeSet<S>)>, partition_count: impl Fn(&S) -> u32) -> Self {
        let mut subscriptions: Vec<_> = members.into_iter().collect();
        subscriptions.sort_unstable_by_key(|(id, _)| *id);
        let mut read_by: BTreeMap<&S, Vec<usize>> = BTreeMap::new();
        for (member, (_, streams)) in subscriptions.iter().enumerate() {
            for stream in *streams {
                read_by.entry(stream).or_default().push(member);
            }
        }
        let mut members: Vec<Reader<M>> =
            subscriptions.iter().map(|&(id, _)| Reader { id, streams: Vec::new(), load: 0 }).collect();
        let streams = read_by.into_iter().map(|(name, readers)| {
            let partition_count = partition_count(name);
            Shared { name, partition_count, members: readers, held: BTreeMap::new() }
        });
        let streams: Vec<Shared<S>> = streams.filter(|stream| stream.partition_count > 0).collect();
        for (position, stream) in streams.iter().enumerate() {
            for member in &stream.members {
                members[*member].streams.push(position);
            }
        }
        Self { members, streams }
    }

    /// Leaves every partition with its reader if that member still reads the stream. Returns the other partitions, by
    /// stream.
    fn keep(&mut self, so_far: &Assignment<M, S>) -> Vec<Vec<u32>> {
        let positions: BTreeMap<&M, usize> =
            self.members.iter().enumerate().map(|(position, member)| (member.id, position)).collect();
        let mut orphans = Vec::with_capacity(self.streams.len());
        for stream in &mut self.streams {
            let mut left = Vec::new();
            let known = so_far.readers.get(stream.name).map_or(&[][..], Vec::as_slice);
            let known = known.iter().map(Some).chain(std::iter::repeat(None));
            for (partition, reader) in (0..stream.partition_count).zip(known) {
                let reader = reader.and_then(|id| positions.get(id).copied());
                match reader.filter(|member| stream.members.binary_search(member).is_ok()) {
                    Some(member) => {
                        stream.held.entry(member).or_default().push(partition);
                        self.members[member].load += 1;
                    }
                    None => left.push(partition),
                }
            }
            orphans.push(left);
        }
        orphans
    }

    /// Gives each of these partitions to the member with the fewest partitions among those that read its stream.
    fn give_out(&mut self, orphans: &[Vec<u32>]) {
        for (stream, orphans) in self.streams.iter_mut().zip(orphans).filter(|(_, orphans)| !orphans.is_empty()) {
            let loads = stream.members.iter().map(|member| Reverse((self.members[*member].load, *member)));
            let mut poorest_first: BinaryHeap<_> = loads.collect();
            for partition in orphans {
                let Some(mut poorest) = poorest_first.peek_mut() else { break };
                let Reverse((load, member)) = &mut *poorest;
                *load += 1;
                self.members[*member].load = *load;
                stream.held.entry(*member).or_default().push(*partition);
            }
        }
    }

    /// Moves partitions until no member could give one to a member that has at least two less.
    ///
    /// Each round looks for a partition for the member with the fewest. If none can reach it, every member that could
    /// give it one, directly or through others, has at most one partition more. All of these members are then done
    /// and need no further look.
    fn even_out(&mut self) {
        let mut open: BTreeSet<(usize, usize)> =
            self.members.iter().enumerate().map(|(position, member)| (member.load, position)).collect();
        let mut done = vec![false; self.members.len()];
        while let Some(&(_, poorest)) = open.first() {
            match self.shortest_way_to(poorest, &done) {
                Ok(way) => {
                    for handover in way {
                        open.remove(&(self.members[handover.from].load, handover.from));
                        open.remove(&(self.members[handover.to].load, handover.to));
                        self.transfer(handover);
                        open.insert((self.members[handover.from].load, handover.from));
                        open.insert((self.members[handover.to].load, handover.to));
                    }
                }
                Err(reached) => {
                    for member in reached {
                        open.remove(&(self.members[member].load, member));
                        done[member] = true;
                    }
                }
            }
        }
    }

    fn transfer(&mut self, Transfer { stream, from, to }: Transfer) {
        let held = &mut self.streams[stream].held;
        let Some(given) = held.get_mut(&from) else { return };
        let Some(partition) = given.pop() else { return };
        if given.is_empty() {
            held.remove(&from);
        }
        held.entry(to).or_default().push(partition);
        self.members[from].load -= 1;
        self.members[to].load += 1;
    }

    /// The shortest chain of moves that brings a partition to `poorest` from a member with at least two more. Among
    /// equally short chains, the one from the member with the most partitions. If there is none, returns all members
    /// that could give `poorest` a partition, directly or through others.
    fn shortest_way_to(&self, poorest: usize, done: &[bool]) -> Result<Vec<Transfer>, Vec<usize>> {
        let rich = self.members[poorest].load + 2;
        let mut next_on_way: Vec<Option<Transfer>> = vec![None; self.members.len()];
        let mut seen = vec![false; self.streams.len()];
        let mut reached = vec![poorest];
        let mut takers = vec![poorest];
        while !takers.is_empty() {
            let mut givers = Vec::new();
            for to in takers {
                for &stream in &self.members[to].streams {
                    if std::mem::replace(&mut seen[stream], true) {
                        continue;
                    }
                    for &from in self.streams[stream].held.keys() {
                        if from != poorest && !done[from] && next_on_way[from].is_none() {
                            next_on_way[from] = Some(Transfer { stream, from, to });
                            givers.push(from);
                        }
                    }
                }
            }
            let richest = givers.iter().copied().max_by_key(|giver| (self.members[*giver].load, Reverse(*giver)));
            if let Some(richest) = richest.filter(|giver| self.members[*giver].load >= rich) {
                let first = next_on_way[richest];
                return Ok(std::iter::successors(first, |handover| next_on_way[handover.to]).collect());
            }
            reached.extend(&givers);
            takers = givers;
        }
        Err(reached)
    }

    fn into_assignment(self) -> Assignment<M, S> {
        let mut assignment = Assignment::default();
        for stream in self.streams {
            let mut readers: Vec<(u32, &M)> = Vec::new();
            for (member, partitions) in stream.held {
                let id = self.members[member].id;
                readers.extend(partitions.into_iter().map(|partition| (partition, id)));
            }
            readers.sort_unstable();
            assignment.insert(stream.name.clone(), readers.into_iter().map(|(_, id)| id.clone()).collect());
        }
        assignment
    }
}

#[cfg(test)]
mod tests;

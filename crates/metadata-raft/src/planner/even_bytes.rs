//! Makes the bytes of the servers even. A heavy server swaps a large replica for a small one of a light server, so the
//! numbers of replicas stay as even as they are.

use std::collections::{BTreeMap, BTreeSet};

use super::Goal;
use super::layout::Layout;
use super::servers::ServerNumber;
use crate::state::MoveReason;

/// Swaps begin when two servers differ by this share of the mean, and go on to half of that. So the messages that
/// arrive after a plan do not cause the next one.
const TOLERANCE_PERCENT: u64 = 20;
/// A smaller difference is never worth a move.
const TOLERANCE_BYTES_MIN: u64 = 16 << 20;
/// The same without an operator. Retention removes whole segments, so sizes rise and fall by this much.
const AUTOMATIC_TOLERANCE_BYTES_MIN: u64 = 1 << 30;
/// How many large replicas are tried for two servers, and how many partners for each.
const LARGE_TRIES_MAX: usize = 32;
const PARTNER_TRIES_MAX: usize = 128;

/// A replica, ordered by size.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Replica {
    bytes: u64,
    entry: usize,
}

#[derive(Clone, Copy)]
struct Pair {
    heavy: ServerNumber,
    light: ServerNumber,
}

struct Swap {
    large: Replica,
    /// `None` if the heavy server has more replicas anyway.
    small: Option<Replica>,
}

pub(super) fn even_out(layout: &mut Layout<'_>) {
    let mut members = Vec::from_iter(layout.servers.takers().filter(|it| !layout.servers[*it].is_spared));
    members.sort_by_key(|it| layout.servers[*it].bytes);
    let [light, .., heavy] = members[..] else { return };
    let total = members.iter().fold(0, |sum, it| layout.servers[*it].bytes.saturating_add(sum));
    let mean = total / members.len() as u64;
    let floor =
        if layout.options.goal == Goal::Automatic { AUTOMATIC_TOLERANCE_BYTES_MIN } else { TOLERANCE_BYTES_MIN };
    let tolerance = floor.max(mean / 100 * TOLERANCE_PERCENT);
    if difference(layout, Pair { heavy, light }) <= tolerance {
        return;
    }
    let mut swaps = Swaps::new(layout);
    for &heavy in members.iter().rev() {
        for &light in &members {
            let pair = Pair { heavy, light };
            while difference(layout, pair) > tolerance / 2
                && let Some(swap) = swaps.find(layout, pair)
            {
                swaps.shift(layout, swap.large, heavy, light);
                swap.small.into_iter().for_each(|small| swaps.shift(layout, small, light, heavy));
                // A server that has passed the mean would have to move the same bytes on. Another pair comes first.
                if layout.servers[light].bytes >= mean && layout.servers[heavy].bytes > mean + tolerance {
                    break;
                }
            }
        }
    }
}

fn difference(layout: &Layout<'_>, pair: Pair) -> u64 {
    layout.servers[pair.heavy].bytes.saturating_sub(layout.servers[pair.light].bytes)
}

struct Swaps {
    /// How far a disk may be filled.
    percent: u8,
    movable: BTreeMap<ServerNumber, BTreeSet<Replica>>,
    /// For each stream, how many of its replicas each server has.
    counts: Vec<BTreeMap<ServerNumber, u32>>,
}

impl Swaps {
    fn new(layout: &Layout<'_>) -> Self {
        let mut movable: BTreeMap<ServerNumber, Vec<Replica>> = BTreeMap::new();
        let mut counts = vec![BTreeMap::new(); layout.streams.len()];
        for (at, entry) in layout.entries.iter().enumerate().filter(|(_, entry)| !entry.agreed.paused) {
            let is_movable = !entry.is_fixed && layout.can_move(entry);
            for server in &entry.replicas {
                *counts[entry.stream].entry(*server).or_default() += 1;
                movable
                    .entry(*server)
                    .or_default()
                    .extend(is_movable.then_some(Replica { bytes: entry.bytes, entry: at }));
            }
        }
        let movable = movable.into_iter().map(|(server, replicas)| (server, BTreeSet::from_iter(replicas))).collect();
        Self { percent: layout.evenness_percent(), movable, counts }
    }

    fn find(&self, layout: &Layout<'_>, pair: Pair) -> Option<Swap> {
        let Pair { heavy, light } = pair;
        let servers = &layout.servers;
        // Moving more than half of the difference turns it around. Up to three quarters still halve it.
        let moved_max = difference(layout, pair) / 4 * 3;
        let fits = |replica: &Replica, from, to| {
            servers.keeps_racks_apart(&layout.entries[replica.entry].replicas, from, to)
                && servers[to].stays_within(self.percent, replica.bytes)
        };
        let stream_of = |replica: &Replica| layout.entries[replica.entry].stream;
        let keeps_stream_even = |replica: &Replica, from, to| {
            let count = |server| self.counts[stream_of(replica)].get(&server).copied().unwrap_or_default();
            count(from) > count(to)
        };
        let largest = self.movable.get(&heavy)?.iter().rev().take(LARGE_TRIES_MAX * PARTNER_TRIES_MAX);
        // Many tiny moves would cost more than they gain.
        let largest = largest.take_while(|large| large.bytes > moved_max / 1000);
        largest.filter(|large| fits(large, heavy, light)).take(LARGE_TRIES_MAX).find_map(|&large| {
            let can_go_alone = keeps_stream_even(&large, heavy, light);
            if can_go_alone && servers[heavy].load.hosted > servers[light].load.hosted && large.bytes <= moved_max {
                return Some(Swap { large, small: None });
            }
            let smallest = Replica { bytes: large.bytes.saturating_sub(moved_max), entry: 0 };
            // Two replicas of nearly the same size are not worth copying.
            let partners =
                self.movable.get(&light)?.range(smallest..).take_while(|small| small.bytes < large.bytes / 4 * 3);
            let small = partners.take(PARTNER_TRIES_MAX).find(|small| {
                let is_same_stream = stream_of(small) == stream_of(&large);
                (is_same_stream || can_go_alone && keeps_stream_even(small, light, heavy)) && fits(small, light, heavy)
            })?;
            Some(Swap { large, small: Some(*small) })
        })
    }

    fn shift(&mut self, layout: &mut Layout<'_>, replica: Replica, from: ServerNumber, to: ServerNumber) {
        layout.shift(replica.entry, from, to, MoveReason::Evenness);
        self.movable.entry(from).or_default().remove(&replica);
        self.movable.entry(to).or_default().insert(replica);
        let counts = &mut self.counts[layout.entries[replica.entry].stream];
        counts.entry(from).and_modify(|count| *count -= 1);
        *counts.entry(to).or_default() += 1;
    }
}

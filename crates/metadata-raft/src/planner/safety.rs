//! The goals that protect messages: replicas are on live servers, in separate racks, and on disks with room.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::layout::{FILL_PERCENT_MAX, Layout};
use super::servers::{Server, ServerNumber};
use crate::state::MoveReason;

/// Moves the replicas of dead and drained servers to others. A replica stays if no server can take it.
pub(super) fn empty_servers(layout: &mut Layout<'_>) {
    let reasons = BTreeMap::from_iter(layout.servers.all().filter_map(|it| Some((it, layout.reason_to_empty(it)?))));
    for at in 0..layout.entries.len() {
        for position in 0..layout.entries[at].replicas.len() {
            let from = layout.entries[at].replicas[position];
            let Some(&reason) = reasons.get(&from) else { continue };
            // Without a leader there is nothing to copy from, and the dead server may have the only copy.
            if reason == MoveReason::DeadServer && layout.entries[at].agreed.leader.is_none() {
                continue;
            }
            // A replica that is about to go does not take up its rack.
            let others =
                Vec::from_iter(layout.entries[at].replicas.iter().copied().filter(|it| !reasons.contains_key(it)));
            layout.turn_to(layout.entries[at].stream);
            if let Some(to) = successor(layout, at, &others) {
                layout.shift(at, from, to, reason);
            }
        }
    }
}

/// Adds the replicas that are missing because their first server has failed them.
pub(super) fn add_missing_replicas(layout: &mut Layout<'_>) {
    for at in 0..layout.entries.len() {
        let stream = layout.entries[at].stream;
        let wanted = layout.streams[stream].agreed.replica_count as usize;
        while layout.entries[at].replicas.len() < wanted && layout.entries[at].agreed.leader.is_some() {
            // The first server may have failed because the replica was too large for it.
            if layout.awaits_size(&layout.entries[at]) {
                break;
            }
            layout.turn_to(stream);
            let Some(to) = successor(layout, at, &layout.entries[at].replicas) else { break };
            layout.add_replica(at, to);
        }
    }
}

/// Moves replicas that share a rack to a rack that has fewer replicas of their partition.
pub(super) fn separate_racks(layout: &mut Layout<'_>) {
    let racks = layout.servers.one_taker_of_each_rack();
    for at in 0..layout.entries.len() {
        while layout.servers.is_crowded(&layout.entries[at].replicas, &racks) && layout.can_move(&layout.entries[at]) {
            layout.turn_to(layout.entries[at].stream);
            let servers = &layout.servers;
            let replicas = &layout.entries[at].replicas;
            let burden = |it: &ServerNumber| {
                (servers.neighbours(*it, replicas), servers[*it].in_stream.hosted, servers[*it].load.hosted)
            };
            let Some(from) = replicas.iter().copied().max_by_key(burden) else { break };
            let others = Vec::from_iter(replicas.iter().copied().filter(|it| *it != from));
            let is_better = |to: &ServerNumber| servers.neighbours(*to, &others) < servers.neighbours(from, &others);
            let Some(to) = successor(layout, at, &others).filter(is_better) else { break };
            layout.shift(at, from, to, MoveReason::Racks);
        }
    }
}

/// The server for a replica beside `others`. A disk beyond the limit is taken only for a better rack, or if there is
/// no other.
fn successor(layout: &Layout<'_>, at: usize, others: &[ServerNumber]) -> Option<ServerNumber> {
    let servers = &layout.servers;
    let entry = &layout.entries[at];
    let present = servers.numbers(&*entry.agreed.replicas);
    let best_within = |percent| {
        let fits = |it: &ServerNumber| !entry.replicas.contains(it) && servers[*it].stays_within(percent, entry.bytes);
        servers.choose(servers.takers().filter(fits), others, &present)
    };
    let choices = [layout.roomy_percent(), FILL_PERCENT_MAX].into_iter().filter_map(best_within);
    choices.min_by_key(|it| servers.neighbours(*it, others))
}

/// Moves the largest replicas from disks that are beyond the limit to the emptiest disks with room.
pub(super) fn relieve_disks(layout: &mut Layout<'_>) {
    let roomy_percent = layout.roomy_percent();
    for from in layout.servers.all() {
        let roomy =
            Vec::from_iter(layout.servers.takers().filter(|it| layout.servers[*it].stays_within(roomy_percent, 0)));
        if roomy.is_empty() || !layout.servers[from].is_surely_beyond(layout.options.disk_percent_max) {
            continue;
        }
        let helps = |at: &usize| {
            let entry = &layout.entries[*at];
            entry.bytes > 0 && entry.replicas.contains(&from) && layout.can_move(entry)
        };
        let mut kept = Vec::from_iter((0..layout.entries.len()).filter(helps));
        kept.sort_by_key(|at| Reverse(layout.entries[*at].bytes));
        for at in kept {
            let servers = &layout.servers;
            let entry = &layout.entries[at];
            if servers[from].stays_within(roomy_percent, 0) {
                break;
            }
            let fits = |to: &ServerNumber| {
                servers[*to].stays_within(roomy_percent, entry.bytes)
                    && servers.keeps_racks_apart(&entry.replicas, from, *to)
            };
            // The bytes of replicas only break ties, because disks differ in size, and other files take space too.
            let fullness = |to: &ServerNumber| (used_permille(&servers[*to], entry.bytes), servers[*to].bytes);
            if let Some(to) = roomy.iter().copied().filter(fits).min_by_key(fullness) {
                layout.shift(at, from, to, MoveReason::DiskSpace);
            }
        }
    }
}

/// How full the server's disk is with `added_bytes` more. A disk of unknown size counts as the fullest.
fn used_permille(server: &Server, added_bytes: u64) -> u128 {
    let Some(space) = server.disk.space else { return u128::MAX };
    let used_bytes = u128::from(space.used_bytes) + u128::from(added_bytes);
    (used_bytes * 1000).checked_div(space.capacity_bytes.into()).unwrap_or(u128::MAX)
}

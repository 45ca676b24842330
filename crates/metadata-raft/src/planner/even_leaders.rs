//! Chooses the preferred leaders, so that each server leads its share of each stream and of all streams. This copies
//! no data.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::ROUNDS_MAX;
use super::even_replicas::{Givers, Share};
use super::layout::Layout;
use super::servers::{Server, ServerNumber};

/// A leadership that one server could hand to another.
#[derive(Clone, Copy)]
struct Handover {
    entry: usize,
    from: ServerNumber,
    to: ServerNumber,
}

fn can_lead(server: &Server) -> bool {
    server.takes_replicas() && !server.lacks_kafka_listener
}

fn share(server: &Server) -> Share {
    Share { of_stream: server.in_stream.led, of_all: server.load.led }
}

pub(super) fn even_out(layout: &mut Layout<'_>) {
    keep_within_reach_of_kafka(layout);
    hand_over_directly(layout, Givers::Fullest);
    hand_over_directly(layout, Givers::AboveMean);
    for _ in 0..ROUNDS_MAX {
        let steps_before = layout.step_count;
        hand_over_directly(layout, Givers::All);
        if layout.step_count == steps_before {
            let Some(chain) = find_chain(layout) else { return };
            chain.into_iter().for_each(|step| layout.prefer(step.entry, step.from, step.to));
        }
    }
}

/// A server without the Kafka listener of most others is the preferred leader only if no other replica can be.
fn keep_within_reach_of_kafka(layout: &mut Layout<'_>) {
    for at in 0..layout.entries.len() {
        let is_out_of_reach = |it: &ServerNumber| layout.servers[*it].lacks_kafka_listener;
        if is_open(layout, at) && layout.entries[at].replicas.first().is_some_and(is_out_of_reach) {
            layout.turn_to(layout.entries[at].stream);
            if let Some(step) = handovers(layout, at).min_by_key(|it| share(&layout.servers[it.to])) {
                layout.prefer(at, step.from, step.to);
            }
        }
    }
}

/// A plan for safety changes the leader only of partitions that move anyway.
fn is_open(layout: &Layout<'_>, at: usize) -> bool {
    let entry = &layout.entries[at];
    !entry.is_fixed && (layout.wants_evenness() || entry.reason.is_some())
}

/// The handovers that a partition allows.
fn handovers<'a>(layout: &'a Layout<'_>, at: usize) -> impl Iterator<Item = Handover> + 'a {
    let replicas = &layout.entries[at].replicas;
    let servers = &layout.servers;
    let followers = replicas.iter().skip(1).filter(move |to| can_lead(&servers[**to]));
    followers.map(move |to| Handover { entry: at, from: replicas[0], to: *to })
}

fn hand_over_directly(layout: &mut Layout<'_>, givers: Givers) {
    let count = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
    let server_count = count(layout.servers.all().filter(|it| can_lead(&layout.servers[*it])).count());
    let of_all = layout.servers.all().map(|it| layout.servers[it].load.led).sum();
    for at in 0..layout.entries.len() {
        if !is_open(layout, at) {
            continue;
        }
        let stream = layout.entries[at].stream;
        layout.turn_to(stream);
        let servers = &layout.servers;
        let total = Share { of_stream: count(layout.streams[stream].entries.len()), of_all };
        let Some(Handover { from, to, .. }) = handovers(layout, at).min_by_key(|it| share(&servers[it.to])) else {
            continue;
        };
        if givers.let_give(share(&servers[from]), share(&servers[to]), total, server_count) {
            layout.prefer(at, from, to);
        }
    }
}

/// Example: `a` leads 6 partitions, `b` 5 and `c` 4, and `a` shares none with `c`. Then `a` hands one to `b`, and `b`
/// another to `c`.
fn find_chain(layout: &mut Layout<'_>) -> Option<Vec<Handover>> {
    let mut starts = Vec::from_iter(layout.servers.all().filter(|it| can_lead(&layout.servers[*it])));
    let fewest = starts.iter().map(|it| layout.servers[*it].load.led).min()?;
    starts.retain(|it| layout.servers[*it].load.led > fewest + 1);
    starts.sort_by_key(|it| Reverse(layout.servers[*it].load.led));
    if starts.is_empty() || !layout.wants_evenness() {
        return None;
    }
    let mut possible: BTreeMap<ServerNumber, BTreeMap<ServerNumber, Handover>> = BTreeMap::new();
    for at in 0..layout.entries.len() {
        layout.turn_to(layout.entries[at].stream);
        let servers = &layout.servers;
        let keeps_stream_even = |it: &Handover| servers[it.from].in_stream.led > servers[it.to].in_stream.led;
        for handover in handovers(layout, at).filter(|it| is_open(layout, at) && keeps_stream_even(it)) {
            possible.entry(handover.from).or_default().entry(handover.to).or_insert(handover);
        }
    }
    starts.into_iter().find_map(|start| {
        let mut chains = BTreeMap::from([(start, Vec::new())]);
        let mut waiting = VecDeque::from([start]);
        while let Some(server) = waiting.pop_front() {
            let chain = chains.get(&server)?.clone();
            if layout.servers[server].load.led + 1 < layout.servers[start].load.led {
                return Some(chain);
            }
            for handover in possible.get(&server).into_iter().flat_map(BTreeMap::values) {
                chains.entry(handover.to).or_insert_with(|| {
                    waiting.push_back(handover.to);
                    [chain.as_slice(), &[*handover]].concat()
                });
            }
        }
        None
    })
}

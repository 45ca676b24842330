//! Makes the numbers of replicas even: first within each stream, then over all streams.
//!
//! The streams come first because one of them often has most of the traffic.

use std::collections::BTreeSet;

use super::layout::Layout;
use super::servers::{Server, ServerNumber};
use crate::state::MoveReason;

/// How many replicas, or how many leaderships, a server has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Share {
    pub(super) of_stream: u32,
    pub(super) of_all: u32,
}

impl Share {
    /// Whether giving one to `other` makes the stream more even, or leaves it as even and makes the cluster more even.
    pub(super) fn is_well_above(self, other: Self) -> bool {
        self.of_stream > other.of_stream + 1 || self.of_stream > other.of_stream && self.of_all > other.of_all + 1
    }
}

/// Which servers give something away in a pass. The fullest ones come first. Otherwise a server would give away too
/// much, and later get other partitions in return.
#[derive(Clone, Copy)]
pub(super) enum Givers {
    /// Those with more than the mean, rounded up.
    Fullest,
    AboveMean,
    All,
}

impl Givers {
    pub(super) const IN_ORDER: [Self; 3] = [Self::Fullest, Self::AboveMean, Self::All];

    /// Whether a server gives one to another, if `server_count` servers have `total` together.
    pub(super) fn let_give(self, from: Share, to: Share, total: Share, server_count: u32) -> bool {
        let is_above_mean = |count: u32, total: u32| match self {
            Self::Fullest => count > total.div_ceil(server_count.max(1)),
            Self::AboveMean => count > total / server_count.max(1),
            Self::All => true,
        };
        let is_for_stream = from.of_stream > to.of_stream + 1;
        from.is_well_above(to)
            && (is_for_stream && from.of_stream > total.of_stream.div_ceil(server_count.max(1))
                || is_above_mean(from.of_stream + 1, total.of_stream) && is_above_mean(from.of_all, total.of_all))
    }
}

fn share(server: &Server) -> Share {
    Share { of_stream: server.in_stream.hosted, of_all: server.load.hosted }
}

pub(super) fn even_out(layout: &mut Layout<'_>) {
    let percent = layout.evenness_percent();
    let servers = &layout.servers;
    let takes = |it: &ServerNumber| !servers[*it].is_impaired && servers[*it].stays_within(percent, 0);
    let takers = Vec::from_iter(servers.takers().filter(takes));
    let members = BTreeSet::from_iter(servers.all().filter(|it| !servers[*it].is_absent()));
    let mut pass = Pass {
        percent,
        takers,
        server_count: u32::try_from(members.len()).unwrap_or(u32::MAX),
        replica_count: members.iter().map(|it| servers[*it].load.hosted).sum(),
    };
    for givers in Givers::IN_ORDER {
        (0..layout.streams.len()).for_each(|stream| pass.even_out_stream(layout, stream, givers));
    }
}

struct Pass {
    /// How far a disk may be filled.
    percent: u8,
    /// The servers that may get replicas, the emptiest first.
    takers: Vec<ServerNumber>,
    server_count: u32,
    replica_count: u32,
}

impl Pass {
    fn even_out_stream(&mut self, layout: &mut Layout<'_>, stream: usize, givers: Givers) {
        layout.turn_to(stream);
        let entries = layout.streams[stream].entries.clone();
        let of_stream: usize = layout.entries[entries.clone()].iter().map(|entry| entry.replicas.len()).sum();
        let total = Share { of_stream: u32::try_from(of_stream).unwrap_or(u32::MAX), of_all: self.replica_count };
        self.sort(layout);
        for at in entries {
            while let Some(Step { from, to }) = self.next_step(layout, at, givers, total) {
                layout.shift(at, from, to, MoveReason::Evenness);
                self.sort(layout);
            }
        }
    }

    fn sort(&mut self, layout: &Layout<'_>) {
        self.takers.sort_by_key(|it| share(&layout.servers[*it]));
    }

    fn next_step(&self, layout: &Layout<'_>, at: usize, givers: Givers, total: Share) -> Option<Step> {
        let servers = &layout.servers;
        let entry = &layout.entries[at];
        if entry.is_fixed || !layout.can_move(entry) {
            return None;
        }
        let steps = entry.replicas.iter().filter_map(|&from| {
            let is_emptier = |to: &ServerNumber| {
                givers.let_give(share(&servers[from]), share(&servers[*to]), total, self.server_count)
            };
            let fits = |to: &ServerNumber| {
                servers.keeps_racks_apart(&entry.replicas, from, *to)
                    && servers[*to].stays_within(self.percent, entry.bytes)
                    && !(servers[*to].is_spared
                        && entry.replicas.iter().all(|it| *it == from || servers[*it].is_spared))
            };
            self.takers.iter().copied().take_while(is_emptier).find(fits).map(|to| Step { from, to })
        });
        steps.max_by_key(|step| share(&servers[step.from]))
    }
}

struct Step {
    from: ServerNumber,
    to: ServerNumber,
}

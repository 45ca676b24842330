//! Copies the positions of groups, cursors and queues to mirrors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use liftbridge_broker::{Fetch, FetchGoal, Isolation, PositionKind, Positions, StartPosition};
use liftbridge_commitlog::kafka_offset;
use liftbridge_proto::v1::PositionsRequest;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{Offset, PartitionId, StreamId, matches_name};
use tokio::time::Instant;

use super::{Findings, Steward};
use crate::Links;
use crate::rules::positions::{Offsets, Step, capped, has_committed, step};
use crate::source::{group_name, kind_name, positions_from_wire};
use crate::stored::Stream;
use crate::trouble::Trouble;

const INTERVAL: Duration = Duration::from_millis(900);
/// Each position of a queue is a change of the metadata.
const QUEUE_INTERVAL: Duration = Duration::from_secs(10);

/// The most groups of one stream whose commits the metadata remembers.
const OWN_GROUPS_MAX: usize = 1000;

type Logs = BTreeMap<(StreamId, PartitionId), Range<Offset>>;

/// What a steward remembers between its rounds.
#[derive(Default)]
pub(super) struct Copied {
    request: PositionsRequest,
    theirs: Vec<Positions>,
    own: Vec<Positions>,
    /// Whether all of theirs are stored as they are.
    is_settled: bool,
    at: Option<Instant>,
    queues_at: Option<Instant>,
    /// How the link has last left or found the groups of each stream.
    left: BTreeMap<StreamId, BTreeMap<String, Offsets>>,
    /// The groups that have members here, by stream.
    busy: BTreeSet<(String, String)>,
}

/// The positions of one mirror in one round.
struct Mirror<'a> {
    stream: &'a Stream,
    source: &'a str,
    own: Vec<&'a Positions>,
    logs: &'a Logs,
    takes_queues: bool,
}

fn label(positions: &Positions) -> String {
    format!("{}/{}", kind_name(positions.kind), positions.name)
}

impl Steward {
    /// Reads the positions here, and notes the groups that have committed. A later controller could not tell their
    /// positions from copied ones, so this does not wait for the source. Returns whether it was time for it.
    pub(super) async fn look_at_own(&mut self, streams: &[Stream], is_last: bool) -> Result<bool, Trouble> {
        let (links, copied) = (&self.links, &mut self.positions);
        let mirrors = Vec::from_iter(streams.iter().filter(|it| it.stored.mirrored.is_some()));
        copied.left.retain(|id, _| mirrors.iter().any(|it| it.agreed.id == *id));
        if mirrors.is_empty() || !is_last && copied.at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return Ok(false);
        }
        let own = links.all_positions(&mirrors.iter().map(|it| it.name().to_owned()).collect()).await?;
        copied.is_settled &= own == copied.own;
        copied.own = own;
        for stream in mirrors {
            let own = copied.own.iter().filter(|it| it.stream == stream.name());
            let found = || own.clone().map(|it| (label(it), it.offsets.clone())).collect();
            let (left, none) = (&*copied.left.entry(stream.agreed.id).or_insert_with(found), Offsets::new());
            let moved = own.filter(|it| has_committed(it, left.get(&label(it)).unwrap_or(&none))).map(label);
            let new = Vec::from_iter(moved.filter(|it| !stream.stored.own_groups.contains(it)));
            if !new.is_empty() && !stream.stored.was_source {
                let noted = links.change_stream(stream.name(), |it| {
                    let groups = &mut it.stored.own_groups;
                    let room = OWN_GROUPS_MAX.saturating_sub(groups.len());
                    groups.extend(Vec::from_iter(new.iter().filter(|it| !groups.contains(it)).take(room).cloned()));
                    Ok(())
                });
                noted.await?;
            }
        }
        Ok(true)
    }

    /// `looked` is the outcome of [`Self::look_at_own`]. `is_last` says that a switch ends after this.
    pub(super) async fn copy_positions(
        &mut self,
        streams: &[Stream],
        looked: Result<bool, Trouble>,
        is_last: bool,
        findings: &mut Findings,
    ) -> Result<(), Trouble> {
        let outcome = if looked? { self.copy_changed(streams, is_last).await } else { Ok(()) };
        for (stream, group) in &self.positions.busy {
            findings.of(stream).notes.push(format!("`{group}` has members here, so its position is not copied"));
        }
        outcome
    }

    async fn copy_changed(&mut self, streams: &[Stream], is_last: bool) -> Result<(), Trouble> {
        let cluster_id = self.links.broker.cluster_id();
        let has_newer = |own: &Stream, source_cluster: &str| match own.stored.handover {
            Some(Handover::SwitchesUntil(_)) => true,
            Some(_) => false,
            None => source_cluster != cluster_id && own.name() != SCHEMAS.name,
        };
        let mirrors = streams.iter().filter_map(|own| {
            Some((own, self.source_of(own).filter(|it| has_newer(own, &it.source_cluster))?.name.clone()))
        });
        let mirrors = Vec::from_iter(mirrors);

        let names = Vec::from_iter(mirrors.iter().map(|(_, source)| source.clone()));
        if names != self.positions.request.streams {
            (self.positions.request, self.positions.busy) =
                (PositionsRequest { streams: names, known_digest: None }, BTreeSet::new());
        }
        if mirrors.is_empty() {
            return Ok(());
        }
        let request = self.positions.request.clone();
        let answer = self.remote.ask(|mut it| async move { it.positions(request).await }).await?;
        let copied = &mut self.positions;
        if copied.request.known_digest.replace(answer.digest) != Some(answer.digest) {
            (copied.theirs, copied.is_settled) =
                (answer.groups.into_iter().filter_map(positions_from_wire).collect(), false);
        }
        if !copied.is_settled {
            self.store_all(&mirrors, is_last).await.inspect_err(|_| self.positions.is_settled = false)?;
        }
        self.positions.at = Some(Instant::now());
        Ok(())
    }

    async fn store_all(&mut self, mirrors: &[(&Stream, String)], is_last: bool) -> Result<(), Trouble> {
        let own = self.positions.own.clone();
        let read = mirrors.iter().filter(|(_, source)| self.positions.theirs.iter().any(|it| it.stream == *source));
        let partitions = read.flat_map(|(own, _)| own.agreed.numbered_partitions().map(|(id, _)| (own.agreed.id, id)));
        let logs = BTreeMap::from_iter(self.links.here().committed(partitions.collect()).await);
        let takes_queues = is_last || self.positions.queues_at.is_none_or(|at| at.elapsed() > QUEUE_INTERVAL);
        (self.positions.is_settled, self.positions.busy) = (true, BTreeSet::new());
        for (stream, source) in mirrors {
            let own = own.iter().filter(|it| it.stream == stream.name()).collect();
            let stored = self.store(Mirror { stream, source, own, logs: &logs, takes_queues }).await;
            // A part may be stored. That must not look like a commit of the group.
            stored.inspect_err(|_| drop(self.positions.left.remove(&stream.agreed.id)))?;
        }
        Ok(())
    }

    async fn store(&mut self, Mirror { stream, source, own, logs, takes_queues }: Mirror<'_>) -> Result<(), Trouble> {
        let (links, copied, none) = (&self.links, &mut self.positions, Offsets::new());
        let left = copied.left.entry(stream.agreed.id).or_default();
        let groups = stream.stored.mirrored.iter().flat_map(|it| &it.options).flat_map(|it| &it.groups);
        let is_chosen = |it: &Positions| {
            groups.clone().next().is_none() || groups.clone().any(|pattern| matches_name(pattern, group_name(it)))
        };
        for theirs in copied.theirs.iter().filter(|it| it.stream == source && is_chosen(it)) {
            let (label, is_queue) = (label(theirs), theirs.kind == PositionKind::Queue);
            if stream.stored.own_groups.contains(&label) {
                continue;
            }
            let wanted = capped_here(links, stream, theirs, logs).await;
            copied.is_settled &= wanted == theirs.offsets;
            if is_queue && (!takes_queues || wanted.len() < theirs.offsets.len()) {
                copied.is_settled = false;
                continue;
            }
            let own = own.iter().copied().find(|it| (it.kind, &it.name) == (theirs.kind, &theirs.name));
            let has_other_settings = own.is_some_and(|it| it.queue.settings != theirs.queue.settings);
            match step(wanted.clone(), own, Some(left.get(&label).unwrap_or(&none)), stream.stored.was_source) {
                Step::Store(offsets) if offsets.is_empty() && !has_other_settings => {}
                Step::Store(offsets) => {
                    let offsets = if is_queue { wanted } else { offsets };
                    let positions =
                        Positions { offsets: offsets.clone(), stream: stream.name().to_owned(), ..theirs.clone() };
                    links.here().store_positions(&stream.agreed, positions).await?;
                    left.entry(label).or_default().extend(offsets);
                    copied.queues_at = if is_queue { Some(Instant::now()) } else { copied.queues_at };
                }
                Step::Leave => {
                    copied.is_settled = false;
                    copied.busy.insert((stream.name().to_owned(), label));
                }
                Step::LeaveForGood => {}
            }
        }
        Ok(())
    }
}

/// `logs` end at their last messages. Kafka's groups and queues also pass the empty offsets behind those.
async fn capped_here(links: &Links, stream: &Stream, theirs: &Positions, logs: &Logs) -> Offsets {
    let mut own = BTreeMap::new();
    for (partition, offset) in theirs.offsets.iter().filter_map(|(id, offset)| Some((PartitionId::new(*id)?, *offset)))
    {
        let Some(mut log) = logs.get(&(stream.agreed.id, partition)).cloned() else { continue };
        if theirs.kind != PositionKind::Cursor && offset > kafka_offset(log.end) {
            let (stream, stream_id) = (stream.agreed.name.clone(), stream.agreed.id);
            let (start, isolation, goal) = (StartPosition::NewOnly, Isolation::ReadCommitted, FetchGoal::Position);
            let found = links.here().fetch(Fetch { stream, stream_id, partition, start, isolation, goal }).await;
            log.end = found.map_or(log.end, |it| it.high_watermark.max(log.end));
        }
        own.insert(partition.get(), log);
    }
    capped(theirs, |partition| own.get(&partition).cloned())
}

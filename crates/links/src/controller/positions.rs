//! Copies the positions of groups, cursors and queues to mirrors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use liftbridge_broker::{Fetch, FetchGoal, Isolation, PositionKind, Positions, StartPosition};
use liftbridge_commitlog::kafka_offset;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{LinkAnswer, LinkQuestion, PositionsRequest};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{Offset, PartitionId, StreamId, matches_name};
use prost::Message;
use tokio::time::Instant;

use super::{LinkController, StatusEntries};
use crate::Links;
use crate::rules::positions::{Offsets, capped, changed, copy_mode};
use crate::rules::roles::OWN_GROUPS_MAX;
use crate::source::{group_name, kind_name, positions_from_wire};
use crate::state::CopyStatus;
use crate::stored::Stream;

const INTERVAL: Duration = Duration::from_millis(900);
/// Each position of a queue is a change of the metadata.
const QUEUE_INTERVAL: Duration = Duration::from_secs(10);

type Logs = BTreeMap<(StreamId, PartitionId), Range<Offset>>;

/// What a steward remembers between its rounds.
#[derive(Default)]
pub(super) struct PositionSync {
    request: PositionsRequest,
    theirs: Vec<Positions>,
    own: Vec<Positions>,
    /// Whether all of theirs are stored as they are.
    is_synced: bool,
    at: Option<Instant>,
    queues_at: Option<Instant>,
    /// The groups that have members here, by stream.
    active_groups: BTreeSet<(String, String)>,
}

/// The positions of one mirror in one round.
struct MirrorPositions<'a> {
    stream: &'a Stream,
    source: &'a str,
    own: Vec<&'a Positions>,
    logs: &'a Logs,
    takes_queues: bool,
}

fn label(positions: &Positions) -> String {
    format!("{}/{}", kind_name(positions.kind), positions.name)
}

impl LinkController {
    /// `is_last` says that a switch ends after this.
    pub(super) async fn copy_positions(
        &mut self,
        streams: &[Stream],
        is_last: bool,
        entries: &mut StatusEntries,
    ) -> Result<(), CopyStatus> {
        let is_due = is_last || self.positions.at.is_none_or(|at| at.elapsed() >= INTERVAL);
        let outcome = if is_due { self.copy_changed(streams, is_last).await } else { Ok(()) };
        for (stream, group) in &self.positions.active_groups {
            entries.of(stream).notes.push(format!("`{group}` has members here, so its position is not copied"));
        }
        outcome
    }

    /// Notes the groups that work in a mirror. Operators see them, and the source learns of them when it is demoted.
    async fn save_own_groups(&self, stream: &Stream, own: &[&Positions]) -> Result<(), CopyStatus> {
        let groups = Vec::from_iter(own.iter().filter(|it| it.is_own).map(|it| label(it)).take(OWN_GROUPS_MAX));
        let noted = self.links.change_stream(stream.name(), |it| {
            if it.stored.was_source {
                it.stored.own_groups.retain(|known| own.iter().any(|it| it.is_own && label(it) == *known));
            } else if it.stored.mirrored.is_some() {
                it.stored.own_groups.clone_from(&groups);
            }
            Ok(())
        });
        Ok(noted.await.map(drop)?)
    }

    async fn copy_changed(&mut self, streams: &[Stream], is_last: bool) -> Result<(), CopyStatus> {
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
            (self.positions.request, self.positions.active_groups) =
                (PositionsRequest { streams: names, known_digest: None }, BTreeSet::new());
        }
        if mirrors.is_empty() {
            return Ok(());
        }
        let request = self.positions.request.clone();
        let answer = self.remote.ask(|it| it.positions(request)).await?;
        let own = self.links.all_positions(&mirrors.iter().map(|(own, _)| own.name().to_owned()).collect()).await?;
        let copied = &mut self.positions;
        copied.is_synced &= std::mem::replace(&mut copied.own, own) == copied.own;
        if copied.request.known_digest.replace(answer.digest) != Some(answer.digest) {
            (copied.theirs, copied.is_synced) =
                (answer.groups.into_iter().filter_map(positions_from_wire).collect(), false);
        }
        if !copied.is_synced {
            self.store_all(&mirrors, is_last).await.inspect_err(|_| self.positions.is_synced = false)?;
        }
        self.positions.at = Some(Instant::now());
        Ok(())
    }

    async fn store_all(&mut self, mirrors: &[(&Stream, String)], is_last: bool) -> Result<(), CopyStatus> {
        let own = self.positions.own.clone();
        let read = mirrors.iter().filter(|(_, source)| self.positions.theirs.iter().any(|it| it.stream == *source));
        let partitions = self.links.in_sync_partitions(read.map(|(own, _)| *own).collect(), is_last).await;
        let logs = BTreeMap::from_iter(self.links.local().committed(partitions).await);
        let takes_queues = is_last || self.positions.queues_at.is_none_or(|at| at.elapsed() > QUEUE_INTERVAL);
        (self.positions.is_synced, self.positions.active_groups) = (true, BTreeSet::new());
        for (stream, source) in mirrors {
            let own = Vec::from_iter(own.iter().filter(|it| it.stream == stream.name()));
            self.save_own_groups(stream, &own).await?;
            self.store(MirrorPositions { stream, source, own, logs: &logs, takes_queues }).await?;
        }
        Ok(())
    }

    async fn store(
        &mut self,
        MirrorPositions { stream, source, own, logs, takes_queues }: MirrorPositions<'_>,
    ) -> Result<(), CopyStatus> {
        let (links, copied, stored) = (&self.links, &mut self.positions, &stream.stored);
        let groups = stored.mirrored.iter().flat_map(|it| &it.options).flat_map(|it| &it.groups);
        let is_chosen = |it: &Positions| {
            groups.clone().next().is_none() || groups.clone().any(|pattern| matches_name(pattern, group_name(it)))
        };
        let own = BTreeMap::from_iter(own.into_iter().map(|it| ((it.kind, &it.name), it)));
        for theirs in copied.theirs.iter().filter(|it| it.stream == source && is_chosen(it)) {
            let (own, is_queue) = (own.get(&(theirs.kind, &theirs.name)).copied(), theirs.kind == PositionKind::Queue);
            let may_have_moved = stored.was_source && !stored.own_groups.contains(&label(theirs));
            let Some(terms) = copy_mode(theirs, own, may_have_moved) else { continue };
            if own.is_some_and(|it| it.has_members) {
                copied.active_groups.insert((stream.name().to_owned(), label(theirs)));
                continue;
            }
            let offsets = capped_to_local_logs(links, stream, theirs, logs).await;
            copied.is_synced &= offsets == theirs.offsets;
            if is_queue && (!takes_queues || offsets.len() < theirs.offsets.len()) {
                copied.is_synced = false;
            } else if let Some(changed) = changed(Positions { offsets, ..theirs.clone() }, own) {
                links.local().store_positions(&self.link.name, &stream.agreed, &changed, terms).await?;
                copied.queues_at = if is_queue { Some(Instant::now()) } else { copied.queues_at };
            }
        }
        Ok(())
    }
}

impl Links {
    /// Those whose feeds agree with the source now. In a log that has parted, its offsets would mean other messages.
    async fn in_sync_partitions(&self, mirrors: Vec<&Stream>, is_last: bool) -> BTreeSet<(StreamId, PartitionId)> {
        let leaders = mirrors.iter().flat_map(|it| &it.agreed.partitions).filter_map(|it| it.leader.clone()).collect();
        let question = LinkQuestion { mirrors: mirrors.iter().map(|it| it.agreed.id.get()).collect(), positions: None };
        let answers = self.local().ask(&leaders, question.encode_to_vec().into()).await;
        let found = answers.into_iter().filter_map(|it| LinkAnswer::decode(it?).ok()).flat_map(|it| it.in_step);
        let found = found.filter_map(|it| Some((StreamId::new(it.stream_id), PartitionId::new(it.partition)?)));
        // All partitions of a switch that is ready have agreed with the source's last offsets.
        let ready = mirrors.iter().filter(|it| is_last && self.is_ready_to_switch(it));
        found.chain(ready.flat_map(|it| it.agreed.numbered_partitions().map(|(id, _)| (it.agreed.id, id)))).collect()
    }
}

/// `logs` end at their last messages. Kafka's groups and queues also pass the empty offsets behind those.
async fn capped_to_local_logs(links: &Links, stream: &Stream, theirs: &Positions, logs: &Logs) -> Offsets {
    let mut own = BTreeMap::new();
    for (partition, offset) in theirs.offsets.iter().filter_map(|(id, offset)| Some((PartitionId::new(*id)?, *offset)))
    {
        let Some(mut log) = logs.get(&(stream.agreed.id, partition)).cloned() else { continue };
        if theirs.kind != PositionKind::Cursor && offset > kafka_offset(log.end) {
            let (stream, stream_id) = (stream.agreed.name.clone(), stream.agreed.id);
            let (start, isolation, goal) = (StartPosition::NewOnly, Isolation::ReadCommitted, FetchGoal::Position);
            let found = links.local().fetch(Fetch { stream, stream_id, partition, start, isolation, goal }).await;
            log.end = found.map_or(log.end, |it| it.high_watermark.max(log.end));
        }
        own.insert(partition.get(), log);
    }
    capped(theirs, |partition| own.get(&partition).cloned())
}

//! Finishes the deletion of keys: lets the replicas of the partitions led here remove their tombstones, when
//! `rules/tombstones` allows it, and erases from the journal what compaction has erased from the logs.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_metadata_raft::{Command, HOUSEKEEPING_LEVEL, Tombstones, TombstonesUpdate};
use liftbridge_partition::{LogKey, Partition};
use liftbridge_types::{BrokerId, Offset};
use thiserror::Error;

use crate::housekeeping_state::LinkProgress;
use crate::node::Node;
use crate::peers::calls::AskCompacted;
use crate::rules::tombstones::{
    TRACKED_LINKS_MAX, TombstoneFacts, may_advance, missed_end, next_state, still_waits_for, waits_for,
};
use crate::streams::LocalStream;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The most partitions in one question, and in one command.
const PARTITIONS_AT_ONCE_MAX: usize = 128;
/// The rest of a longer name of a link is not stored.
const LINK_NAME_CHARS_MAX: usize = 128;

/// A link that copies a partition. One of an older release leaves both texts empty.
#[derive(Clone, Copy, Debug)]
pub struct CopyingLink<'a> {
    /// The cluster that it copies to.
    pub cluster_id: &'a str,
    /// The stream that it fills there.
    pub target_stream: &'a str,
}

/// Where a link begins to copy a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyStart {
    /// It has no message before this offset.
    Empty(Offset),
    /// It has the messages before this offset.
    After(Offset),
}

/// Why a link cannot copy a partition.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TrackLinkError {
    /// Deleted keys would stay in the copy.
    #[error(
        "the source has removed tombstones before offset {0} that this copy lacks, so deleted keys would stay here"
    )]
    MissedTombstones(Offset),
    /// The next attempt may succeed.
    #[error("the source could not record yet that it has to keep its tombstones for this link")]
    NotRecorded,
}

/// A partition led here that removes its tombstones, or has done so.
struct Candidate {
    key: LogKey,
    /// With the state that the metadata has now.
    update: TombstonesUpdate,
    replicas: Arc<[BrokerId]>,
    facts: TombstoneFacts,
}

/// Runs until the node is gone or stops. It waits for no other server.
pub(crate) async fn keep_erasing_journal(node: Weak<Node>) {
    while let Some(node) = Node::after(&node, LOOK_INTERVAL).await {
        node.replicas.host.erase_if_due();
    }
}

/// Runs until the node is gone or stops.
pub(crate) async fn remove_tombstones(node: Weak<Node>) {
    while let Some(node) = Node::after(&node, LOOK_INTERVAL).await {
        node.served_links.keep_only(|key| node.led_replica(key).is_some());
        node.compacted_archives.keep_only(|key| node.led_replica(key).is_some());
        if !node.replicas.clock.is_confirmed() {
            continue;
        }
        let mut streams = node.replicas.streams.all();
        streams.sort_unstable_by_key(|stream| stream.id);
        let mut candidates = Vec::new();
        for stream in &streams {
            let led = stream.partitions.iter().filter_map(|partition| partition.leading_replica());
            candidates.extend(led.filter_map(|replica| node.candidate(stream, replica)));
        }
        while !candidates.is_empty() {
            let rest = candidates.split_off(candidates.len().min(PARTITIONS_AT_ONCE_MAX));
            node.advance_tombstones(std::mem::replace(&mut candidates, rest)).await;
        }
    }
}

impl Node {
    fn led_replica(&self, (stream, partition): LogKey) -> Option<Arc<Partition>> {
        self.replicas.streams.get_by_id(stream)?.partition(partition)?.leading_replica().cloned()
    }

    /// `None` if the stream keeps its tombstones.
    fn delete_retention_of(&self, stream: &LocalStream) -> Option<Duration> {
        let delete_retention = stream.settings.topic_configs.delete_retention();
        delete_retention.filter(|_| stream.settings.compact_enabled && !self.is_merged_into(stream))
    }

    fn candidate(&self, stream: &LocalStream, replica: &Partition) -> Option<Candidate> {
        let delete_retention = self.delete_retention_of(stream);
        let has_removed = replica.published_state().tombstones_end() > Offset::ZERO;
        if delete_retention.is_none() && !has_removed {
            return None;
        }
        let seen = replica.published_state().seen();
        if !seen.leads || replica.is_paused() {
            return None;
        }
        let partition = replica.route().partition;
        let key = (stream.id, partition);
        let now = self.replicas.clock.now();
        let compacted_end = replica.compacted_end();
        let state = self.member.metadata.state();
        let of_stream = state.streams().get(stream.name.as_str()).filter(|agreed| agreed.id == stream.id)?;
        let agreed = of_stream.partition(partition).filter(|agreed| agreed.leader.as_ref() == Some(&self.member.id))?;
        let tombstones = agreed.tombstones.as_deref().cloned().unwrap_or_default();
        // Both are indexes in the metadata log.
        let is_inherited = tombstones.version.get() < agreed.leader_epoch.get();
        let log_end = if is_inherited { seen.led_from } else { seen.log_end };
        // A leader whose files were set back gives way to a longer log until it has committed a record. If it lowered
        // the end before that, it would follow without the tombstones that it has missed.
        let may_give_way = agreed.replicas.len() > 1 && seen.high_watermark <= seen.led_from;
        if log_end < tombstones.removable_end && may_give_way {
            return None;
        }
        let can_all_answer = agreed.replicas.iter().all(|id| state.brokers().get(id).is_some_and(|it| !it.fenced));
        let facts = TombstoneFacts {
            now,
            delete_retention,
            log_end,
            compacted_end: if can_all_answer { compacted_end } else { Offset::ZERO },
            archived_end: self.compacted_archives.end(key, agreed),
            copies: self.served_links.progress(key, &tombstones, now),
        };
        let update = TombstonesUpdate { partition: of_stream.name_of(partition), epoch: agreed.epoch, tombstones };
        let replicas = Arc::clone(&agreed.replicas);
        (state.feature_level() >= HOUSEKEEPING_LEVEL).then_some(Candidate { key, update, replicas, facts })
    }

    /// In such a stream, a tombstone has to beat older values that may still come from other clusters.
    fn is_merged_into(&self, stream: &LocalStream) -> bool {
        let is_linked = self.member.metadata.state().links().streams.contains_key(stream.name.as_str());
        is_linked && self.link_service().is_none_or(|links| links.is_merged_into(stream.name.as_str()))
    }

    /// Asks the other replicas how far they are compacted, and commits what follows from that.
    async fn advance_tombstones(&self, mut candidates: Vec<Candidate>) {
        let mut questions = BTreeMap::<BrokerId, Vec<LogKey>>::new();
        for candidate in candidates.iter().filter(|it| may_advance(&it.update.tombstones, &it.facts)) {
            for server in candidate.replicas.iter().filter(|id| **id != self.member.id) {
                questions.entry(server.clone()).or_default().push(candidate.key);
            }
        }
        let ask = async |(server, partitions): (BrokerId, Vec<LogKey>)| {
            let ends = self.member.ask(&server, AskCompacted { partitions: partitions.clone() }).await;
            let ends = ends.unwrap_or_default().into_iter().chain(std::iter::repeat(Offset::ZERO));
            BTreeMap::from_iter(partitions.into_iter().zip(ends))
        };
        let answers = join_all(questions.into_iter().map(ask)).await;
        for Candidate { key, facts, .. } in &mut candidates {
            facts.compacted_end =
                answers.iter().filter_map(|it| it.get(key).copied()).fold(facts.compacted_end, Offset::min);
        }
        let changed = |Candidate { update, facts, .. }| {
            Some(TombstonesUpdate { tombstones: next_state(&update.tombstones, facts)?, ..update })
        };
        let updates = Vec::from_iter(candidates.into_iter().filter_map(changed));
        if !updates.is_empty()
            && let Err(error) = self.member.agreement.reach(Command::UpdateTombstones(updates)).await
        {
            tracing::debug!(%error, "tombstones stay, because the metadata could not be changed");
        }
    }

    /// The answer to [`AskCompacted`].
    pub(crate) fn compacted_ends(&self, question: &AskCompacted) -> Vec<Offset> {
        let end_of = |&(stream, partition): &LogKey| {
            Some(self.replicas.streams.get_by_id(stream)?.partition(partition)?.replica()?.compacted_end())
        };
        question.partitions.iter().map(|key| end_of(key).unwrap_or_default()).collect()
    }

    /// Keeps the tombstones of a partition led here until this link has copied them.
    pub(crate) async fn track_link(
        &self,
        key: LogKey,
        link: CopyingLink<'_>,
        start: CopyStart,
        inherited_end: Offset,
    ) -> Result<LinkProgress, TrackLinkError> {
        let CopyingLink { cluster_id, target_stream } = link;
        let name = String::from_iter(format!("{cluster_id}/{target_stream}").chars().take(LINK_NAME_CHARS_MAX));
        let (stream_id, partition) = key;
        let stream = self.replicas.streams.get_by_id(stream_id).ok_or(TrackLinkError::NotRecorded)?;
        let replica = self.led_replica(key).ok_or(TrackLinkError::NotRecorded)?;
        let recorded = || {
            let state = self.member.metadata.state();
            let agreed = state.streams().get(stream.name.as_str()).and_then(|agreed| agreed.partition(partition));
            agreed.and_then(|agreed| agreed.tombstones.clone()).unwrap_or_default()
        };
        let before: Arc<Tombstones> = recorded();
        let (CopyStart::Empty(next) | CopyStart::After(next)) = start;
        // A stream that keeps its tombstones records no links, so it would refuse a first copy that was interrupted.
        let inherited_end = if self.delete_retention_of(&stream).is_some() { inherited_end } else { Offset::ZERO };
        let missed = missed_end(&before, inherited_end, next.max(replica.status().log_start));
        // All links of older releases have one name, so the record may be that of another one.
        let is_first_copy = !cluster_id.is_empty() && waits_for(&before, &name, next);
        if let Some(end) = missed.filter(|_| !is_first_copy && matches!(start, CopyStart::After(_))) {
            return Err(TrackLinkError::MissedTombstones(end));
        }
        let progress = LinkProgress::default();
        progress.advance(next);
        let now = self.replicas.clock.now();
        self.served_links.add(key, &name, &progress, before.removable_end, now);

        // The next leader has to know of the link too, before the link has any value.
        let has_room = before.copies.len() < TRACKED_LINKS_MAX || before.copies.contains_key(&name);
        if !still_waits_for(&before, &name, next, now)
            && has_room
            && let Some(mut candidate) = self.candidate(&stream, &replica)
        {
            candidate.facts.compacted_end = Offset::ZERO;
            self.advance_tombstones(vec![candidate]).await;
            if !still_waits_for(&recorded(), &name, next, now) {
                return Err(TrackLinkError::NotRecorded);
            }
        }
        Ok(progress)
    }
}

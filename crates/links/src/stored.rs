//! Links and linked streams in the metadata. Each change names the version that was read, so none is lost.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{AgreedStream, LinkError, LinkRefusal, PositionKind, Positions};
use liftbridge_metadata_raft::{
    AddPartitions, ChangeLinked, ClusterState, Command, LinkCommand, LinkEntry, LinkVersion, Linked, LinkedPartition,
};
use liftbridge_proto::v1::{Gap, PartitionSpan, StoredFeed, StoredLink, StoredPartition, StoredSource, StoredStream};
use liftbridge_types::{JetStreamSettings, Offset, PartitionId, SettingOverrides, StreamId, Timestamp, matches_name};
use prost::Message;

use crate::Links;
use crate::group_names::label;
use crate::rules::positions::OwnPositions;
use crate::rules::{gaps, roles};

/// How often a change is made anew because another one came first.
pub(crate) const ATTEMPTS_MAX: usize = 8;
/// A link copies no JetStream consumer. For this long, a former mirror with interest retention keeps the messages that
/// no consumer matches, because its applications may not have moved yet.
const CONSUMERS_GRACE: Duration = Duration::from_hours(24);

/// A link as it was read from the metadata. A change holds only if `version` is still the present one.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Link {
    pub(crate) name: String,
    pub(crate) version: u64,
    pub(crate) stored: StoredLink,
}

/// A stream with what links know of it. Most streams have no entry, and are sources of generation 0.
#[derive(Clone, Debug)]
pub(crate) struct Stream {
    /// What the metadata has of every stream, linked or not: its name, partitions and settings.
    pub(crate) agreed: Arc<AgreedStream>,
    /// The version of `stored`. 0 if the stream has no entry.
    pub(crate) version: u64,
    /// What links add to the metadata: the stream's sources, its generation and its handover.
    pub(crate) stored: StoredStream,
}

/// The two ways in which a link copies a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyKind {
    Mirror,
    Merge,
}

/// What a partition remembers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartitionState {
    version: u64,
    pub(crate) stored: StoredPartition,
    pub(crate) gaps: Vec<Gap>,
    /// The strays that were published, saved or discarded. Readers do not get them.
    pub(crate) hidden: Vec<Range<Offset>>,
}

/// The metadata has checksums, and only this crate writes the values.
pub(crate) fn value_of<T: Message + Default>(entry: &LinkEntry) -> T {
    T::decode(entry.value.clone()).unwrap_or_default()
}

fn entry_of(version: u64, value: &impl Message) -> LinkEntry {
    LinkEntry { version, value: value.encode_to_vec().into() }
}

pub(crate) fn span(partition: PartitionId, offsets: &Range<Offset>) -> PartitionSpan {
    PartitionSpan { partition: partition.get(), start: offsets.start.get(), end: offsets.end.get() }
}

/// The value of a stream's entry, or what stands for it while the stream has none.
pub(crate) fn stored_stream(linked: Option<&Linked>, created_at: Timestamp) -> StoredStream {
    if let Some(linked) = linked.filter(|it| it.entry.version > 0) {
        return value_of(&linked.entry);
    }
    let first = linked.and_then(|it| it.partitions.get(&PartitionId::default()));
    let history = first.and_then(|it| value_of::<StoredPartition>(&it.entry).restored_history);
    StoredStream { identity: created_at.as_nanos(), history, ..StoredStream::default() }
}

impl Stream {
    pub(crate) fn of(state: &ClusterState, agreed: &Arc<AgreedStream>) -> Self {
        let linked = state.links().streams.get(&agreed.name);
        let version = linked.map_or(0, |it| it.entry.version);
        Self { agreed: Arc::clone(agreed), version, stored: stored_stream(linked, agreed.created_at) }
    }

    pub(crate) fn name(&self) -> &str {
        self.agreed.name.as_str()
    }

    pub(crate) fn partition_keys(&self) -> impl Iterator<Item = (StreamId, PartitionId)> {
        self.agreed.numbered_partitions().map(|(id, _)| (self.agreed.id, id))
    }

    /// Its source in that cluster, as a mirror or as a merge.
    pub(crate) fn sources_in(&self, cluster_id: &str) -> impl Iterator<Item = &StoredSource> {
        self.stored.mirrored.iter().chain(&self.stored.merged).filter(move |it| it.cluster_id == cluster_id)
    }

    /// The source of a mirror, or the former source of a stream that a failover has made writable.
    pub(crate) fn counterpart(&self) -> Option<&StoredSource> {
        self.stored.mirrored.as_ref().or(self.stored.former_source.as_ref())
    }

    /// The streams in that cluster that its link has to watch for this one.
    pub(crate) fn watched_in(&self, cluster_id: &str) -> impl Iterator<Item = &StoredSource> {
        let all = self.counterpart().into_iter().chain(&self.stored.merged).chain(&self.stored.rival);
        all.filter(move |it| it.cluster_id == cluster_id)
    }

    /// What becomes of the positions that this group has committed here.
    pub(crate) fn own_positions_of(&self, group: &Positions) -> OwnPositions {
        let stored = &self.stored;
        if stored.mirrored.is_none() {
            OwnPositions::AwaitGroup
        } else if group.kind == PositionKind::Queue && stored.stopped_queues.contains(&group.name) {
            OwnPositions::Replace
        } else if stored.was_source && !stored.own_groups.contains(&label(group)) {
            OwnPositions::FollowMovedGroup
        } else {
            OwnPositions::Keep
        }
    }

    /// Whether `--groups` lets the link copy the positions of this group.
    pub(crate) fn copies_group(&self, group: &str) -> bool {
        let Some(options) = self.counterpart().and_then(|it| it.options.as_ref()) else { return true };
        options.groups.is_empty() || options.groups.iter().any(|pattern| matches_name(pattern, group))
    }

    fn change(&self) -> ChangeLinked {
        ChangeLinked::of(self.agreed.name.clone(), self.agreed.id)
    }
}

impl PartitionState {
    /// The broker reads the offsets of the gaps, so those are not in the value.
    fn of(partition: &LinkedPartition) -> Self {
        let stored: StoredPartition = value_of(&partition.entry);
        let times = stored.gap_times.iter().copied().chain(std::iter::repeat(0));
        let gaps =
            partition.gaps.iter().zip(times).map(|(it, time)| Gap { start: it.start.get(), end: it.end.get(), time });
        Self { version: partition.entry.version, gaps: gaps.collect(), hidden: partition.hidden.clone(), stored }
    }

    fn into_entry(mut self) -> LinkedPartition {
        self.stored.gap_times = self.gaps.iter().map(|gap| gap.time).collect();
        LinkedPartition {
            entry: entry_of(self.version, &self.stored),
            gaps: self.gaps.iter().map(gaps::offsets).collect(),
            hidden: self.hidden,
        }
    }

    /// Takes these offsets off the list of strays. Returns those that were on it.
    pub(crate) fn remove_strays(&mut self, offsets: Range<u64>) -> Vec<Range<Offset>> {
        let mut removed = Vec::new();
        for listed in std::mem::take(&mut self.stored.strays) {
            let start = listed.start.max(offsets.start);
            let end = listed.end.min(offsets.end);
            if start < end {
                removed.push(Offset::new(start)..Offset::new(end));
                self.stored.strays.push(PartitionSpan { end: start, ..listed });
                self.stored.strays.push(PartitionSpan { start: end, ..listed });
            } else {
                self.stored.strays.push(listed);
            }
        }
        self.stored.strays.retain(|it| it.start < it.end);
        removed
    }

    /// Hides offsets from readers. The parts of one range of strays become one entry, however many there are.
    pub(crate) fn hide(&mut self, mut ranges: Vec<Range<Offset>>) {
        ranges.append(&mut self.hidden);
        ranges.sort_by_key(|range| range.start);
        for range in ranges {
            match self.hidden.last_mut() {
                Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
                _ => self.hidden.push(range),
            }
        }
    }

    /// Keeps only the strays that lie in a gap. The others are ordinary messages of this log's own history.
    pub(crate) fn keep_strays_in_gaps(&mut self) {
        self.keep_hidden_in_gaps();
        self.stored.strays.retain(|it| gaps::covers(&self.gaps, &(Offset::new(it.start)..Offset::new(it.end))));
    }

    /// Outside of its gaps, a log that goes on must show the same messages as its source and its mirrors.
    pub(crate) fn keep_hidden_in_gaps(&mut self) {
        self.hidden.retain(|offsets| gaps::covers(&self.gaps, offsets));
    }

    /// Whether the log was compared with the stream's present source. Only then are its strays known.
    pub(crate) fn has_compared(&self, stream: &Stream) -> bool {
        self.stored.compared_after == stream.stored.source_changes
    }

    /// What is saved about one partition of the source with this identity. `None` if nothing is saved yet.
    pub(crate) fn progress(&self, identity: i64, partition: u32) -> Option<&StoredFeed> {
        self.stored.feeds.iter().find(|it| (it.identity, it.partition) == (identity, partition))
    }

    pub(crate) fn progress_mut(&mut self, identity: i64, partition: u32) -> &mut StoredFeed {
        let feeds = &mut self.stored.feeds;
        let index =
            feeds.iter().position(|it| (it.identity, it.partition) == (identity, partition)).unwrap_or_else(|| {
                feeds.push(StoredFeed { identity, partition, ..StoredFeed::default() });
                feeds.len() - 1
            });
        &mut feeds[index]
    }
}

impl Links {
    pub(crate) fn links(&self) -> Vec<Link> {
        let link = |(name, entry): (&String, &LinkEntry)| Link {
            name: name.clone(),
            version: entry.version,
            stored: value_of(entry),
        };
        self.local().state(|state| state.links().links.iter().map(link).collect())
    }

    pub(crate) fn link(&self, name: &str) -> Result<Link, LinkError> {
        let found = self.local().state(|state| state.links().links.get(name).cloned());
        let entry = found.ok_or_else(|| {
            LinkRefusal::NoLink.because(format_args!("there is no link `{name:.64}`: see `links add`"))
        })?;
        Ok(Link { name: name.to_owned(), version: entry.version, stored: value_of(&entry) })
    }

    /// A stream names its source by the id of the cluster, and there is at most one link to each.
    pub(crate) fn link_to(&self, cluster_id: &str) -> Option<Link> {
        self.links().into_iter().find(|link| link.stored.cluster_id == cluster_id)
    }

    pub(crate) fn link_to_source(&self, source: &StoredSource) -> Result<Link, LinkError> {
        self.link_to(&source.cluster_id).ok_or_else(|| LinkRefusal::NoLink.because("there is no link to its source"))
    }

    pub(crate) fn stream(&self, name: &str) -> Option<Stream> {
        self.local().state(|state| Some(Stream::of(state, state.streams().get(name)?)))
    }

    pub(crate) fn linked_streams(&self) -> Vec<Stream> {
        self.local().state(|state| {
            let streams = state.links().streams.keys().filter_map(|name| state.streams().get(name.as_str()));
            // A restored stream can have gaps without being linked.
            streams.map(|agreed| Stream::of(state, agreed)).filter(|stream| stream.version > 0).collect()
        })
    }

    /// The identities of all streams here.
    pub(crate) fn identities(&self) -> BTreeSet<i64> {
        self.local()
            .state(|state| state.streams().iter().map(|agreed| Stream::of(state, agreed).stored.identity).collect())
    }

    pub(crate) fn partition_state(&self, stream: &Stream, partition: PartitionId) -> PartitionState {
        self.local().state(|state| {
            let found = state.links().streams.get(stream.name()).and_then(|it| it.partitions.get(&partition));
            found.map(PartitionState::of).unwrap_or_default()
        })
    }

    /// Whether a gap begins at one of these offsets, or reaches them. Each piece asks, so it decodes nothing.
    pub(crate) fn has_gap_in(&self, stream: &Stream, partition: PartitionId, offsets: &Range<Offset>) -> bool {
        let touches = |gap: &Range<Offset>| gap.start < offsets.end && offsets.start <= gap.end;
        self.local().state(|state| state.links().gaps(stream.name(), partition).iter().any(touches))
    }

    /// Stores a link. One that is all defaults is removed.
    pub(crate) async fn put_link(&self, Link { name, version, stored }: Link) -> Result<(), LinkError> {
        self.local().commit(LinkCommand::Put { name, entry: entry_of(version, &stored) }).await
    }

    /// Lets the metadata refuse a command that arrives after this link has changed. `None` below the level for that.
    pub(crate) fn version_of(&self, link: &Link) -> Option<LinkVersion> {
        self.local().has_link_versions_level().then(|| LinkVersion { name: link.name.clone(), version: link.version })
    }

    /// Stores a changed stream. It refuses publishers from the same command on in which it becomes a mirror.
    pub(crate) async fn put_stream(&self, stream: &Stream, changes: SettingOverrides) -> Result<(), LinkError> {
        self.local().commit(LinkCommand::Change(self.command_to_put(stream, changes))).await
    }

    fn command_to_put(&self, stream: &Stream, mut changes: SettingOverrides) -> ChangeLinked {
        self.set_mirror(&mut changes, &stream.stored);
        if stream.stored.mirrored.is_none() && stream.agreed.overrides.topic_configs.is_mirror() {
            self.mark_ids_of_former_mirror(&stream.agreed.overrides, &mut changes);
            let configs = &stream.agreed.overrides.topic_configs;
            JetStreamSettings::note_copy(configs, self.local().now().plus(CONSUMERS_GRACE), &mut changes.topic_configs);
        }
        let mut stored = stream.stored.clone();
        self.forget_unlinked_competing_source(&mut stored);
        ChangeLinked { entry: Some(entry_of(stream.version, &stored)), changes, ..stream.change() }
    }

    /// Gives a mirror more partitions. A promotion that has not seen them is refused, and so is this command after one.
    /// Such a partition would open without the messages of its source, and without a gap.
    pub(crate) async fn add_partitions(&self, mirror: &Stream, partitions: u32) -> Result<(), LinkError> {
        if !self.local().has_link_versions_level() {
            let command = AddPartitions { name: mirror.agreed.name.clone(), partitions };
            return self.local().commit(Command::AddPartitions(command)).await;
        }
        let entry = Some(entry_of(mirror.version, &mirror.stored));
        let command = ChangeLinked { entry, partition_count: Some(partitions), ..mirror.change() };
        self.local().commit(LinkCommand::Change(command)).await
    }

    /// Without a link, a takeover only detaches the stream. A link that is added later must not demote its former
    /// source.
    pub(crate) fn forget_unlinked_competing_source(&self, stored: &mut StoredStream) {
        stored.rival.take_if(|competing| self.link_to(&competing.cluster_id).is_none());
    }

    /// Lets the settings of a stream say whether it is a mirror, and of what.
    pub(crate) fn set_mirror(&self, settings: &mut SettingOverrides, stream: &StoredStream) {
        let named = |source: &StoredSource| {
            let cluster = self.link_to(&source.cluster_id).map_or_else(|| source.cluster_id.clone(), |link| link.name);
            format!("{cluster:.64}/{:.255}", source.stream)
        };
        self.local().set_mirror(settings, stream.mirrored.as_ref().map(named).as_deref(), roles::switch_phase(stream));
    }

    /// Applies `change` to the present version of a stream, and stores the result if it differs. If another change
    /// comes first, `change` runs again. So its checks hold for the version that is replaced.
    pub(crate) async fn change_stream(
        &self,
        name: &str,
        change: impl Fn(&mut Stream) -> Result<(), LinkError>,
    ) -> Result<Stream, LinkError> {
        self.change_stream_for(None, name, change).await
    }

    /// The same, but it stays stale if `link` has changed.
    pub(crate) async fn change_stream_for(
        &self,
        link: Option<LinkVersion>,
        name: &str,
        change: impl Fn(&mut Stream) -> Result<(), LinkError>,
    ) -> Result<Stream, LinkError> {
        for _ in 0..ATTEMPTS_MAX {
            let before = self
                .stream(name)
                .ok_or_else(|| LinkRefusal::NoStream.because(format_args!("there is no stream `{name:.255}`")))?;
            let mut stream = before.clone();
            change(&mut stream)?;
            if stream.stored == before.stored {
                return Ok(stream);
            }
            let command =
                ChangeLinked { link: link.clone(), ..self.command_to_put(&stream, SettingOverrides::default()) };
            match self.local().commit(LinkCommand::Change(command)).await {
                Err(LinkError::Stale) => {}
                stored => return stored.map(|()| stream),
            }
        }
        Err(LinkError::Stale)
    }

    /// The same for a change that cannot be refused.
    pub(crate) async fn update_stream(&self, name: &str, change: impl Fn(&mut StoredStream)) -> Result<(), LinkError> {
        self.change_stream(name, |stream| {
            change(&mut stream.stored);
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// The same for the state of a partition.
    pub(crate) async fn update_partition_state(
        &self,
        stream: &Stream,
        partition: PartitionId,
        change: impl Fn(&mut PartitionState),
    ) -> Result<(), LinkError> {
        for _ in 0..ATTEMPTS_MAX {
            let before = self.partition_state(stream, partition);
            let mut state = before.clone();
            change(&mut state);
            if state == before {
                return Ok(());
            }

            let command = ChangeLinked { partitions: vec![(partition, state.into_entry())], ..stream.change() };
            match self.local().commit(LinkCommand::Change(command)).await {
                Err(LinkError::Stale) => {}
                stored => return stored,
            }
        }
        Err(LinkError::Stale)
    }
}

/// Whether a copy is of use only with the registry of its source. An operator can declare that it is not.
pub(crate) fn needs_source_registry(source: &StoredSource) -> bool {
    source.options.as_ref().is_none_or(|options| !options.ignores_schemas && !options.has_same_schema_ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strays_are_hidden_in_any_order_and_no_other_offset_is() {
        let offsets = |start, end| Offset::new(start)..Offset::new(end);
        let mut state = PartitionState::default();
        state.stored.strays = vec![span(PartitionId::default(), &offsets(10, 20))];
        for range in [18..25, 12..14, 0..13, 30..40] {
            let removed = state.remove_strays(range);
            state.hide(removed);
        }
        assert_eq!(state.hidden, [offsets(10, 14), offsets(18, 20)]);
        assert_eq!(state.stored.strays, [span(PartitionId::default(), &offsets(14, 18))]);
    }
}

//! Which messages of a source a merge takes.
//!
//! Each message has one **origin**: the writable stream in which it was published. A log has the messages of each
//! origin in their order, and its stamps tell the last one. So a message is stored once, by whichever way it comes.
//!
//! A stream's origin is its identity. But a restored copy, or a mirror that takes over, goes on with other messages
//! than its original. If that has ever had a merge, the copy gets a new origin, and the original is its **ancestor**.
//!
//! | messages in the source | are taken |
//! |---|---|
//! | of its own origin | always |
//! | of an ancestor | unless this stream is that origin, or merges it |
//! | of an origin that it merges | never: there is no second hop |
//! | of an origin that it no longer merges | like those of an ancestor, but only if the source merges this stream too |

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_commitlog::{Batch, merged_offset};
use liftbridge_proto::v1::{
    CopyWant, MergeAncestor, MergeHistory, MergeRecovery, MergedOrigin, SourceMerge, SourceStream, StoredSource,
    StoredStream,
};
use liftbridge_types::{Offset, ProducerId, Timestamp};

use super::conflicts::with_incarnation;

/// The most ancestors of a stream. The messages of earlier ones count as those of the oldest.
const ANCESTORS_MAX: usize = 64;
/// The most origins of ended merges that a stream remembers, and that it takes from one source.
const ENDED_MAX: usize = 1024;

/// The origin of what is published in this stream.
pub(crate) fn own_origin(own: &StoredStream) -> i64 {
    own.history.as_ref().and_then(|it| it.origin).unwrap_or(own.identity)
}

pub(crate) fn source_origin(theirs: &SourceStream) -> i64 {
    theirs.history.as_ref().and_then(|it| it.origin).unwrap_or(theirs.identity)
}

pub(crate) fn ancestors(history: Option<&MergeHistory>) -> &[MergeAncestor] {
    history.map_or(&[], |it| &it.ancestors)
}

/// Where the messages of an ancestor end. A partition that was added later has none.
pub(crate) fn end_of(ancestor: &MergeAncestor, partition: u32) -> Offset {
    Offset::new(ancestor.ends.get(partition as usize).copied().unwrap_or_default())
}

/// This stream has the messages of a partition of `origin` up to here, because it began as a copy of them.
pub(crate) fn inherited_end(own: &StoredStream, origin: i64, partition: u32) -> Offset {
    let ancestor = ancestors(own.history.as_ref()).iter().find(|it| it.origin == origin);
    ancestor.map_or(Offset::ZERO, |it| end_of(it, partition))
}

/// Whether `theirs` is still the stream that a mirror or a merge was made for.
pub(crate) fn is_source_of(source: &StoredSource, theirs: &SourceStream) -> bool {
    source.identity == if source.is_by_origin { source_origin(theirs) } else { theirs.identity }
}

/// The same, as the source sees it.
pub(crate) fn is_wanted_stream(want: &CopyWant, own: &StoredStream) -> bool {
    want.identity == if want.is_by_origin { own_origin(own) } else { own.identity }
}

/// Whether the source sends the records of this batch to a merge.
pub(crate) fn travels(batch: &Batch, want: &CopyWant) -> bool {
    let header = batch.header();
    let Some(stamp) = header.producer.filter(|_| batch.is_merged()) else {
        return want
            .published
            .is_none_or(|it| it.start < header.end_offset().get() && header.base_offset.get() < it.end);
    };
    let id = with_incarnation(ProducerId::stored(stamp.id), 0).get();
    let Ok(index) = want.recovered.binary_search_by_key(&id, |it| it.id) else { return false };
    let end = merged_offset(stamp.epoch, stamp.base_sequence).plus(header.end_offset().since(header.base_offset));
    // After a parting the offsets mean other messages, so the caller has to look at their times.
    stamp.id != id || end.get() > want.recovered[index].next
}

/// Gives a copy a new origin for what follows `ends`. A stream that has never had a merge stays as it is.
pub(crate) fn begin_origin(own: &mut StoredStream, ends: Vec<u64>, now: Timestamp) {
    note_merges(own);
    let origin = own_origin(own);
    let Some(history) = &mut own.history else { return };
    // The copy may end before an earlier origin did.
    for ancestor in &mut history.ancestors {
        ancestor.ends.truncate(ends.len());
        for (earlier, end) in ancestor.ends.iter_mut().zip(&ends) {
            *earlier = (*earlier).min(*end);
        }
    }
    history.ancestors.push(MergeAncestor { origin, ends });
    history.ancestors.drain(..history.ancestors.len().saturating_sub(ANCESTORS_MAX));
    history.origin = Some(now.as_nanos());
}

pub(crate) fn present_merges(own: &StoredStream) -> Vec<SourceMerge> {
    let described = |source: &StoredSource| SourceMerge {
        cluster_id: source.cluster_id.clone(),
        stream: source.stream.clone(),
        origin: source.identity,
        is_by_origin: source.is_by_origin,
    };
    own.merged.iter().map(described).collect()
}

/// Adds the origins that the present merges bring to the history, where they outlast those merges.
pub(crate) fn note_merges(own: &mut StoredStream) {
    if own.merged.is_empty() {
        return;
    }
    let known = &mut own.history.get_or_insert_default().merged;
    let mut in_use = BTreeSet::new();
    for brought in own.merged.iter().flat_map(brought_by) {
        in_use.insert(brought.origin);
        match known.iter_mut().find(|it| it.origin == brought.origin) {
            Some(same) => same.targets.extend(brought.targets.into_iter().skip(same.targets.len())),
            None => known.push(brought),
        }
    }
    while known.len() > in_use.len() + ENDED_MAX
        && let Some(oldest) = known.iter().position(|it| !in_use.contains(&it.origin))
    {
        known.remove(oldest);
    }
}

pub(crate) fn end_merges(stored: &mut StoredStream, is_removed: impl Fn(&StoredSource) -> bool) {
    note_merges(stored);
    stored.merged.retain(|source| !is_removed(source));
    if stored.merged.is_empty() {
        stored.conflicts.clear();
    }
}

/// The origins that a merge brings, with their partitions here.
fn brought_by(source: &StoredSource) -> Vec<MergedOrigin> {
    let mut all = vec![published_in(source, source.identity)];
    if let Some(recovery) = &source.recovery {
        all.extend(recovery.inherited.iter().map(|origin| published_in(source, *origin)));
        all.extend(recovery.ended.iter().map(|ended| passed_through(source, ended)));
    }
    all
}

/// The partitions here of an origin that has the partitions of the source.
fn published_in(source: &StoredSource, origin: i64) -> MergedOrigin {
    MergedOrigin { origin, targets: source.targets.clone() }
}

/// The partitions here of an origin that the source has merged.
fn passed_through(source: &StoredSource, merged: &MergedOrigin) -> MergedOrigin {
    let targets = merged.targets.iter().map_while(|there| source.targets.get(*there as usize).copied());
    MergedOrigin { origin: merged.origin, targets: targets.collect() }
}

fn has_same_name(one: &StoredSource, other: &StoredSource) -> bool {
    one.cluster_id == other.cluster_id && one.stream == other.stream
}

/// Whether the messages of `origin` are published here, or come by a merge of their own.
fn gets_directly(own: &StoredStream, origin: i64) -> bool {
    own_origin(own) == origin || own.merged.iter().any(|it| it.identity == origin)
}

/// Refuses a merge that would bring the same messages twice. A stream and its mirrors share an origin.
pub(crate) fn check_new_merge(own: &StoredStream, new: &StoredSource) -> Result<(), LinkError> {
    if own.mirrored.is_some() {
        return Err(LinkRefusal::NotMergeable.because(
            "it is a mirror here. To make it a stream of its own, run `links remove` for the whole link, then `links \
             takeover`, and add the link again",
        ));
    }
    let is_merged = own.merged.iter().any(|it| it.identity == new.identity && !has_same_name(it, new));
    if is_merged || own_origin(own) == new.identity {
        return Err(LinkRefusal::Exists.because(
            "it has the messages of that stream already, because one is a copy of the other. If the copy is a mirror, \
             remove its link and take it over first. Otherwise delete the copy: `links merge` fills it again",
        ));
    }
    Ok(())
}

/// Adds a merge, or changes its options. If its source was created again, the merge goes on with the new stream.
pub(crate) fn put_merge(own: &mut StoredStream, new: StoredSource, theirs: &SourceStream) {
    note_merges(own);
    match own.merged.iter_mut().find(|it| has_same_name(it, &new)) {
        Some(known) if is_source_of(known, theirs) => known.options = new.options,
        Some(known) => *known = new,
        None => own.merged.push(new),
    }
    note_merges(own);
}

/// The names by which the source knows this stream, and by which operators here know the source.
#[derive(Clone, Copy)]
pub(crate) struct Names<'a> {
    pub(crate) cluster_id: &'a str,
    pub(crate) stream: &'a str,
    pub(crate) link: &'a str,
}

/// The merge `source` of the stream `own`, brought in line with what its source says of itself.
pub(crate) fn follow(
    own: &StoredStream,
    source: &StoredSource,
    theirs: &SourceStream,
    names: Names<'_>,
    now: Timestamp,
) -> StoredSource {
    let mut source = source.clone();
    let origin = source_origin(theirs);
    let is_ancestor = ancestors(theirs.history.as_ref()).iter().any(|it| it.origin == source.identity);
    // A source that was restored in its place needs no consent, because nothing is lost or repeated.
    if source.is_by_origin && is_ancestor && !gets_directly(own, origin) {
        source.identity = origin;
        source.old_partitions = 0;
    }
    if source.identity != origin {
        return source;
    }
    source.is_by_origin = true;

    let Plan { mut recovery, shortfall } = Plan::of(own, &source, theirs, names);
    source.shortfall = shortfall;
    if recovery == MergeRecovery::default() {
        source.recovery = None;
        return source;
    }
    recovery.planned_at = source.recovery.as_ref().map_or(0, |it| it.planned_at);
    if source.recovery.as_ref() != Some(&recovery) {
        recovery.planned_at = now.as_nanos().max(recovery.planned_at.saturating_add(1));
        source.recovery = Some(recovery);
    }
    source
}

/// What a merge takes besides the source's own messages, and what it has to leave.
#[derive(Default)]
struct Plan {
    recovery: MergeRecovery,
    shortfall: String,
}

impl Plan {
    fn of(own: &StoredStream, source: &StoredSource, theirs: &SourceStream, names: Names<'_>) -> Self {
        let mut plan = Self::default();
        let link = names.link;
        let Some(history) = &theirs.history else {
            if !theirs.conflicts.is_empty() {
                plan.shortfall = format!(
                    "`{link}` cannot return the messages of a lost cluster. If this one replaces such a cluster, \
                     upgrade `{link}` before you remove the old link there"
                );
            }
            return plan;
        };
        let is_elsewhere = |origin| {
            own_origin(own) == origin || own.merged.iter().any(|it| it.identity == origin && !has_same_name(it, source))
        };
        for ancestor in history.ancestors.iter().take(ANCESTORS_MAX) {
            plan.recovery.ancestors.push(ancestor.clone());
            if !is_elsewhere(ancestor.origin) && plan.admits(own, &published_in(source, ancestor.origin), link) {
                plan.recovery.inherited.push(ancestor.origin);
            }
        }

        let is_of_this_stream = |it: &&SourceMerge| it.cluster_id == names.cluster_id && it.stream == names.stream;
        let Some(back) = theirs.merges.iter().find(is_of_this_stream) else {
            let has_ended = |origin| !is_elsewhere(origin) && theirs.merges.iter().all(|it| it.origin != origin);
            if history.merged.iter().any(|it| has_ended(it.origin)) {
                plan.shortfall = format!(
                    "`{link}` also has messages from a merge that has ended. If this stream replaces their source, \
                     run `links merge` for it in `{link}` too, and they will come"
                );
            }
            return plan;
        };
        // Such a merge stores what is published here as messages of the ancestor, and those would come back.
        if !back.is_by_origin && back.origin == own.identity && own.identity != own_origin(own) {
            plan.shortfall = format!(
                "`{link}` began to merge this restored stream before it was upgraded, so it returns no earlier \
                 messages. When it has caught up, delete the stream here and run `links accept` there"
            );
            return plan;
        }
        for merged in history.merged.iter().filter(|it| !is_elsewhere(it.origin)) {
            // If `back` is still for a stream that this one has replaced, that origin is gone too.
            if let Some(third) = theirs.merges.iter().find(|it| it.origin == merged.origin && *it != back) {
                plan.shortfall = format!(
                    "`{link}` also merges `{:.255}` of the cluster {:.64}, whose messages do not come here. Merge that \
                     stream here too. If it is lost, run `links remove` for it in `{link}`, or `links accept` if it \
                     was created again",
                    third.stream, third.cluster_id
                );
            } else if plan.recovery.ended.len() < ENDED_MAX && plan.admits(own, &passed_through(source, merged), link) {
                plan.recovery.ended.push(merged.clone());
            }
        }
        plan
    }

    /// Only the partition that has the messages of an origin can tell which ones it lacks. Another would repeat them.
    fn admits(&mut self, own: &StoredStream, arriving: &MergedOrigin, link: &str) -> bool {
        let known = own.history.iter().flat_map(|it| &it.merged).find(|it| it.origin == arriving.origin);
        let fits = known.is_none_or(|it| it.targets.iter().zip(&arriving.targets).all(|(one, other)| one == other));
        if !fits {
            self.shortfall = format!(
                "`{link}` has the messages of a lost stream in other partitions than this cluster, so the last ones \
                 may be missing here. To get them, merge `{link}` into a new stream, in both directions"
            );
        }
        fits
    }
}

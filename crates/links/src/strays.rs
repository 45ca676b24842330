//! Strays are the messages of a former source that were never copied before a takeover.
//!
//! A stray is either listed and readable, or hidden. One change of the metadata takes it from the first to the second,
//! after its copy is committed. This file has the command `links strays`.
//!
//! | module | job |
//! |---|---|
//! | `moving` | reads strays, sends them on, and hides them |
//! | `receiving` | the source's side |
//! | `remade` | the strays that jobs and queues make again |
//! | `saved` | the stream `NAME.strays`, in which a reset keeps them |
//! | `schemas` | the strays of the registry |

mod moving;
mod receiving;
mod remade;
mod saved;
mod schemas;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;

use liftbridge_broker::{CommittedOffsets, LinkError, LinkRefusal};
use liftbridge_commitlog::{Batch, BatchError};
use liftbridge_proto::v1::{LinkFact, PartitionSpan};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{PartitionId, StreamId};
use tokio::time::Instant;

use self::moving::Destination;
use crate::Links;
use crate::commands::{CommandResult, Selection};
use crate::concurrently::concurrently;
use crate::facts::{FactKind, Outcome, StrayFate, fact};
use crate::stored::Stream;

/// For so long after a failure, more streams are begun. If each waited for a lost source, the report would be too late.
const TIME_AFTER_FAILURE: Duration = Duration::from_secs(3);

/// A failure names streams up to about so many bytes in each list. It travels in a header.
const NAMES_BYTES_TARGET: usize = 600;

/// What `links strays` does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StrayAction {
    List,
    Publish,
    Discard,
}

/// What the streams of one command share.
struct StrayCommand {
    action: StrayAction,
    selection: Selection,
    logs: BTreeMap<(StreamId, PartitionId), CommittedOffsets>,
    /// The streams whose strays are not published, each with the reason.
    remade: BTreeMap<String, String>,
    first_failure: OnceLock<Instant>,
}

impl StrayCommand {
    fn log_of(&self, stream: &Stream, partition: u32) -> Result<&CommittedOffsets, LinkError> {
        PartitionId::new(partition).and_then(|id| self.logs.get(&(stream.agreed.id, id))).ok_or_else(unreadable)
    }
}

impl Links {
    /// The strays that the metadata lists for all partitions. Retention may have removed some of them since.
    pub(crate) fn stray_ranges(&self, stream: &Stream) -> Vec<PartitionSpan> {
        stream.agreed.numbered_partitions().flat_map(|(id, _)| self.partition_state(stream, id).stored.strays).collect()
    }

    /// A stream that has a new source knows its strays only after it has reached that.
    pub(crate) fn check_strays_known(&self, stream: &Stream) -> Result<(), LinkError> {
        let knows = |(id, _)| self.partition_state(stream, id).has_compared(stream);
        if stream.stored.mirrored.is_none() || stream.agreed.numbered_partitions().all(knows) {
            return Ok(());
        }
        Err(LinkRefusal::StraysUnknown
            .because("its strays are not known yet, because it has not reached its new source: see `links status`"))
    }

    /// Removes the messages in gaps from batches for another cluster. That one would not know them for strays, and
    /// would have them twice once they are published.
    pub(crate) fn leave_out_strays(
        &self,
        stream: &Stream,
        partition: PartitionId,
        batches: &mut [Batch],
    ) -> Result<(), BatchError> {
        let gaps = self.local().state(|state| state.links().gaps(stream.name(), partition).to_vec());
        if !gaps.is_empty() {
            for batch in batches {
                *batch = batch.without_ranges(&gaps)?;
            }
        }
        Ok(())
    }

    /// Lists, publishes or discards the strays of these streams. A failure says which streams are done, and which are
    /// left.
    pub(crate) async fn strays_of_all(
        &self,
        streams: &[Stream],
        action: StrayAction,
        selection: Selection,
    ) -> CommandResult {
        let unlinked = self.streams_in_the_way(streams).await;
        // A restored stream can have strays without being linked.
        let may_have_strays =
            |it: &Stream| it.version > 0 || !self.stray_ranges(it).is_empty() || self.saved_for(it).is_some();
        let mut streams = Vec::from_iter(streams.iter().filter(|it| may_have_strays(it)));
        let mut facts = Vec::new();
        let mut remade = BTreeMap::new();
        match action {
            StrayAction::List => {}
            // Below this level nothing is hidden, so discarded strays would leave the list and stay readable.
            StrayAction::Discard => self.local().check_failover_level()?,
            StrayAction::Publish => {
                if selection == Selection::Pattern && streams.iter().any(|it| !self.stray_ranges(it).is_empty()) {
                    remade = self.remade_streams().await?;
                }
                facts = self.publish_schemas_for(&streams, selection).await?;
                // The registry's strays have gone as versions. As records they would overwrite those of the source.
                streams.retain(|stream| stream.name() != SCHEMAS.name);
            }
        }

        let logs = self.local().committed(self.partitions_with_strays(&streams)).await;
        let command = StrayCommand { action, selection, logs, remade, first_failure: OnceLock::new() };
        let results = concurrently(streams.iter().map(|stream| self.strays_unless_too_late(stream, &command))).await;

        let mut failure = None;
        let mut failed = BTreeSet::new();
        for (stream, result) in streams.iter().zip(results) {
            match result {
                Ok(of_stream) => facts.extend(of_stream),
                Err(error) => {
                    failed.insert(stream.name());
                    failure.get_or_insert(error.about_stream(stream.name()));
                }
            }
        }
        match failure {
            None => Ok([facts, unlinked].concat()),
            Some(error) if action == StrayAction::List => Err(error),
            Some(error) => Err(with_progress(error, &facts, failed)),
        }
    }

    /// Names the streams that keep a mirror from being made, for example because both clusters have created one name
    /// while they were apart. An operator who hears of no strays might delete such a stream.
    async fn streams_in_the_way(&self, streams: &[Stream]) -> Vec<LinkFact> {
        let unlinked = BTreeSet::from_iter(streams.iter().filter(|it| it.version == 0).map(Stream::name));
        if unlinked.is_empty() {
            return Vec::new();
        }
        let mut facts = Vec::new();
        for row in self.status().await.into_iter().filter(|row| unlinked.contains(row.stream.as_str())) {
            let text = format!(
                "{}  is no mirror, so `{}` may lack all its messages: see `links status`",
                row.stream, row.link
            );
            facts.push(LinkFact { stream: row.stream, link: row.link, ..fact(FactKind::NotLinked, text) });
        }
        facts
    }

    fn partitions_with_strays(&self, streams: &[&Stream]) -> BTreeSet<(StreamId, PartitionId)> {
        let mut partitions = BTreeSet::new();
        for stream in streams {
            for range in self.stray_ranges(stream) {
                partitions.extend(PartitionId::new(range.partition).map(|id| (stream.agreed.id, id)));
            }
            if self.saved_for(stream).is_some() {
                partitions.insert((stream.agreed.id, PartitionId::default()));
            }
        }
        partitions
    }

    async fn strays_unless_too_late(&self, stream: &Stream, command: &StrayCommand) -> CommandResult {
        let is_too_late = command.first_failure.get().is_some_and(|at| at.elapsed() > TIME_AFTER_FAILURE);
        if is_too_late && !self.stray_ranges(stream).is_empty() {
            return Err(LinkError::unavailable("another stream has failed"));
        }
        let result = match self.saved_for(stream) {
            Some(original) if self.stray_ranges(stream).is_empty() => {
                self.saved_strays(stream, &original, command).await
            }
            _ => self.strays(stream, command).await,
        };
        if result.is_err() {
            command.first_failure.get_or_init(Instant::now);
        }
        result
    }

    async fn strays(&self, stream: &Stream, command: &StrayCommand) -> CommandResult {
        let name = stream.name();
        let ranges = self.stray_ranges(stream);
        // An operator who hears that there are none, or that all are published, may delete the stream.
        if command.action != StrayAction::List || ranges.is_empty() {
            self.check_strays_known(stream)?;
        }
        if ranges.is_empty() {
            return Ok(Vec::new());
        }

        let count = ranges.iter().map(|range| range.end - range.start).sum();
        if let Some(reason) = command.remade.get(name) {
            return Ok(vec![left(name, count, reason)]);
        }
        let is_compacted = self.local().effective_settings(&stream.agreed.overrides).replaces_messages();
        match command.action {
            StrayAction::List => listed(stream, &ranges, command, StrayFate::Kept),
            StrayAction::Discard if name == SCHEMAS.name && command.selection == Selection::Pattern => {
                Ok(vec![left(name, count, "messages may need these schemas")])
            }
            StrayAction::Discard => {
                let facts = listed(stream, &ranges, command, StrayFate::Discarded)?;
                for range in &ranges {
                    self.hide_strays(stream, range, range.end).await?;
                }
                Ok(facts)
            }
            StrayAction::Publish if is_compacted && command.selection == Selection::Pattern => {
                Ok(vec![left(name, count, "the stream is compacted, and they may replace newer values of their keys")])
            }
            StrayAction::Publish => self.publish_strays(stream).await,
        }
    }

    async fn publish_strays(&self, stream: &Stream) -> CommandResult {
        let name = stream.name();
        let mut warning = None;
        if let Err(too_old) = self.local().check_failover_level() {
            // The source's own readers have them already, so waiting for the upgrade loses nothing.
            if stream.stored.mirrored.is_none() {
                return Err(too_old);
            }
            let text =
                format!("{name}  still shows them at their old offsets too, because the upgrade is not finalized");
            warning = Some(LinkFact { stream: name.to_owned(), ..fact(FactKind::StraysNotHidden, text) });
        }
        let mut facts = self.move_strays(stream, Destination::Source).await?;
        facts.extend(warning);
        Ok(facts)
    }
}

/// `fate` is that of the strays which retention has left.
fn listed(stream: &Stream, ranges: &[PartitionSpan], command: &StrayCommand, fate: StrayFate) -> CommandResult {
    let mut facts = Vec::new();
    for &PartitionSpan { partition, start, end } in ranges {
        let first_kept = command.log_of(stream, partition)?.start.get().clamp(start, end);
        add_fate(&mut facts, stream, partition, start..first_kept, StrayFate::RemovedByRetention);
        add_fate(&mut facts, stream, partition, first_kept..end, fate);
    }
    Ok(facts)
}

/// Adds what has become of some offsets to the facts of their stream. It extends the last fact if that says the same.
fn add_fate(facts: &mut Vec<LinkFact>, stream: &Stream, partition: u32, offsets: Range<u64>, fate: StrayFate) {
    if offsets.is_empty() {
        return;
    }
    let fact_of = |offsets| Outcome::Strays { stream: stream.name(), partition, offsets, fate }.to_fact();
    if let Some(last) = facts.last_mut()
        && let Some(first) = last.first_offset.filter(|first| *first < offsets.start)
        && *last == fact_of(first..offsets.start)
    {
        *last = fact_of(first..offsets.end);
    } else {
        facts.push(fact_of(offsets));
    }
}

/// Says that a command leaves the strays of a stream alone, and what the operator can do.
fn left(stream: &str, count: u64, reason: impl Display) -> LinkFact {
    let text = format!(
        "{stream}  {count} strays are left, because {reason}. Decide with `links strays {stream} --publish` or `--discard`"
    );
    LinkFact { stream: stream.to_owned(), count: Some(count), ..fact(FactKind::StraysLeft, text) }
}

/// Adds to a failure what the command has done. The next run cannot tell of the strays that were lost.
fn with_progress<'a>(error: LinkError, facts: &'a [LinkFact], mut left: BTreeSet<&'a str>) -> LinkError {
    let streams_with = |kinds: &[FactKind]| {
        let chosen = facts.iter().filter(|fact| FactKind::of(fact).is_some_and(|kind| kinds.contains(&kind)));
        BTreeSet::from_iter(chosen.map(|fact| fact.stream.as_str()))
    };
    left.extend(streams_with(&[FactKind::StraysLeft]));
    let done = streams_with(&[FactKind::StraysPublished, FactKind::StraysDiscarded]);
    let mut progress = format!("Done: {}. Left, wholly or in part: {}", names(&done), names(&left));
    let lossy = streams_with(&[FactKind::StraysRemoved, FactKind::StraysDamaged]);
    if !lossy.is_empty() {
        progress = format!("{progress}. Retention or damage has taken strays of: {}", names(&lossy));
    }
    error.followed_by(format_args!("{progress}. `links strays` lists the rest: repeat the command to go on"))
}

fn names(streams: &BTreeSet<&str>) -> String {
    let mut shown = Vec::new();
    let mut bytes = 0;
    for name in streams {
        if bytes > NAMES_BYTES_TARGET {
            return format!("{} and {} more", shown.join(", "), streams.len() - shown.len());
        }
        bytes += name.len() + ", ".len();
        shown.push(*name);
    }
    if shown.is_empty() { "no stream".to_owned() } else { shown.join(", ") }
}

fn unreadable() -> LinkError {
    LinkError::unavailable("the strays cannot be read now")
}

fn invalid(error: impl Display) -> LinkError {
    LinkRefusal::Invalid.because(error)
}

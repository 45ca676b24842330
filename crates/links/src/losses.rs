//! What a takeover would lose, and what it has lost. A number that cannot be known is never given as 0.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use futures_util::future::{join, join_all};
use liftbridge_broker::CommittedOffsets;
use liftbridge_proto::v1::{Backlog, LinkFact, LinkedStreamStatus, SourceStream, StoredSource, StoredTakeover};
use liftbridge_types::{Offset, PartitionId, StreamId, StreamName, Timestamp};
use tokio::time::sleep;

use crate::Links;
use crate::facts::{FactKind, fact};
use crate::rules::backlogs::{self, LocalCopy};
use crate::state::{RowKind, State, format_time};
use crate::stored::Stream;

/// How long a source that is a mirror itself gets to copy what a consumer has read in the writable cluster.
const CHAIN_LAG_MAX: Duration = Duration::from_secs(30);

type LocalEnds = BTreeMap<(StreamId, PartitionId), CommittedOffsets>;

/// The acknowledged messages that a mirror, or one of its partitions, lacks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Loss {
    /// Those that the source had at `as_of`.
    behind: u64,
    /// The part of `behind` that waits for an open transaction.
    held_back: u64,
    /// Those that the source had lost before they were copied.
    missed: u64,
    /// Whether there may be more.
    pub(crate) is_partial: bool,
    as_of: Option<Timestamp>,
}

impl Loss {
    pub(crate) fn of_partition(backlog: &Backlog, missed: u64) -> Self {
        let mut loss = Self { missed, ..Self::default() };
        loss.add(backlog);
        loss
    }

    fn of_row(row: &LinkedStreamStatus) -> Self {
        Self {
            behind: row.lag_messages,
            held_back: row.held_back_messages,
            missed: 0,
            is_partial: true,
            as_of: row.lag_as_of.map(Timestamp::from_nanos),
        }
    }

    fn add(&mut self, backlog: &Backlog) {
        self.behind = self.behind.saturating_add(backlogs::count(backlog));
        self.held_back = self.held_back.saturating_add(backlogs::held_back(backlog));
        self.is_partial |= backlog.is_partial;
        self.as_of = backlog.as_of.map(Timestamp::from_nanos);
    }

    pub(crate) fn count(&self) -> u64 {
        self.behind.saturating_add(self.missed)
    }

    fn is_unknown(&self) -> bool {
        self.is_partial && self.count() == 0
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_unknown() {
            f.write_str("the number of missing messages is unknown")?;
            return self.as_of.map_or(Ok(()), |time| write!(f, " (last contact at {})", format_time(time)));
        }

        match self.count() {
            0 => f.write_str("no message is missing")?,
            1 if self.is_partial => f.write_str("at least 1 message is known to be missing")?,
            1 => f.write_str("1 message is known to be missing")?,
            count if self.is_partial => write!(f, "at least {count} messages are known to be missing")?,
            count => write!(f, "{count} messages are known to be missing")?,
        }
        if let Some(time) = self.as_of {
            write!(f, ", as of {}", format_time(time))?;
        }
        if self.held_back > 0 {
            write!(f, "; {} of them are in or behind an open transaction", self.held_back)?;
        }
        if self.missed > 0 {
            write!(f, "; the source had lost {} of them before they were copied", self.missed)?;
        }
        Ok(())
    }
}

impl Links {
    /// The `would-take-over` fact of each mirror, in order. Each source gets one question. Where it does not answer
    /// soon, the figures are those of `rows`.
    pub(crate) async fn expected_losses(&self, mirrors: &[Stream], rows: &[LinkedStreamStatus]) -> Vec<LinkFact> {
        let mut partitions = BTreeSet::new();
        let mut questions = Vec::new();
        for mirror in mirrors {
            partitions.extend(mirror.partition_keys());
            questions.push(self.source_with_ends(mirror));
        }
        let (own_ends, sources) = join(self.local().committed(partitions), join_all(questions)).await;

        let rows = rows.iter().filter(|row| RowKind::of(row) == Some(RowKind::Mirror));
        let rows = BTreeMap::from_iter(rows.map(|row| (&*row.stream, row)));
        let no_row = LinkedStreamStatus {
            state: State::Waiting.name().to_owned(),
            is_lag_partial: true,
            ..LinkedStreamStatus::default()
        };
        let mut facts = Vec::new();
        for (mirror, theirs) in mirrors.iter().zip(sources) {
            let row = rows.get(mirror.name()).copied().unwrap_or(&no_row);
            let mut loss = Loss::of_row(row);
            let mut advice = advice_without_answer(State::from_name(&row.state));
            if let Some(theirs) = &theirs {
                let present = self.present_loss(mirror, theirs, &own_ends, State::from_name(&row.state));
                if !present.is_partial || present.behind > loss.behind {
                    loss = present;
                }
                advice = advice_for_live_source(mirror, theirs, State::from_name(&row.state));
            }
            loss.missed = mirror.stored.mirrored.as_ref().map_or(0, |source| self.missed_messages(mirror, source));

            let lag_ms = known_lag_ms(row, self.local().now());
            let lag = lag_ms.map_or_else(|| "an unknown time".to_owned(), |lag_ms| format!("{} s", lag_ms / 1000));
            let text = format!("{}  {}, {lag} behind; {loss}{advice}", mirror.name(), row.state);
            facts.push(LinkFact {
                stream: mirror.name().to_owned(),
                state: row.state.clone(),
                count: (!loss.is_unknown()).then(|| loss.count()),
                lag_ms,
                time: loss.as_of.map(Timestamp::as_nanos),
                ..fact(FactKind::WouldTakeOver, text)
            });
        }
        facts
    }

    /// See [`liftbridge_broker::LinkService::source_end`].
    pub(crate) async fn end_in_source(&self, mirror: StreamName, partition: PartitionId) -> Option<Offset> {
        let mirror = self.stream(mirror.as_str())?;
        let mut theirs = self.source_with_ends(&mirror).await?;
        if self.is_chained(&theirs) {
            sleep(CHAIN_LAG_MAX).await;
            theirs = self.source_with_ends(&mirror).await?;
        }
        // An older release tells no ends, and its consumers have to restart anyway.
        if theirs.identity != mirror.stored.identity || theirs.first_stream.is_none() {
            return Some(Offset::ZERO);
        }
        theirs.ends.get(&partition.get()).map(|ends| Offset::new(ends.high_watermark))
    }

    async fn source_with_ends(&self, mirror: &Stream) -> Option<SourceStream> {
        let source = mirror.stored.mirrored.as_ref()?;
        let survey = self.remote(&self.link_to(&source.cluster_id)?).survey(&source.stream).await?;
        survey.stream(&source.stream).cloned()
    }

    fn present_loss(&self, mirror: &Stream, theirs: &SourceStream, own_ends: &LocalEnds, state: State) -> Loss {
        let now = self.local().now();
        let mut loss = Loss { is_partial: self.is_chained(theirs), ..Loss::default() };
        for (id, _) in mirror.agreed.numbered_partitions() {
            let backlog = own_ends.get(&(mirror.agreed.id, id)).and_then(|own| {
                let copy = self.local_copy(mirror, mirror.stored.mirrored.as_ref()?, id, id.get(), own.high_watermark);
                backlogs::of_description(theirs, &LocalCopy { has_parted: state == State::Parted, ..copy }, now)
            });
            match backlog {
                Some(backlog) => loss.add(&backlog),
                None => loss.is_partial = true,
            }
        }
        loss
    }

    /// Whether the source mirrors a third cluster. That one may have acknowledged more than the source knows.
    pub(crate) fn is_chained(&self, theirs: &SourceStream) -> bool {
        !theirs.source_cluster.is_empty() && theirs.source_cluster != self.broker.cluster_id()
    }

    /// What the metadata says about the copy of `source_partition` in `partition`, which goes on at `next`.
    pub(crate) fn local_copy(
        &self,
        stream: &Stream,
        source: &StoredSource,
        partition: PartitionId,
        source_partition: u32,
        next: Offset,
    ) -> LocalCopy {
        let state = self.partition_state(stream, partition);
        let has_begun = state.progress(source.identity, source_partition).is_some_and(|it| it.has_begun);
        let knows_gaps = stream.stored.mirrored.is_some() && (!stream.stored.is_adopted || state.stored.knows_gaps);
        LocalCopy {
            source: source.clone(),
            source_partition,
            partition_count: copied_partitions(stream, source),
            next,
            is_new: next == Offset::ZERO && source_partition < source.old_partitions && !has_begun,
            gaps: knows_gaps.then_some(state.gaps),
            has_parted: false,
        }
    }

    /// The messages that `source` had lost before they were copied, whether an operator has accepted that or not.
    pub(crate) fn missed_messages(&self, stream: &Stream, source: &StoredSource) -> u64 {
        let mut count = 0_u64;
        for (id, _) in stream.agreed.numbered_partitions() {
            let state = self.partition_state(stream, id);
            // The gaps of a merge are not at the offsets of its source.
            let gaps = if stream.stored.mirrored.is_some() { &state.gaps[..] } else { &[] };
            for progress in state.stored.feeds.iter().filter(|it| it.identity == source.identity) {
                count = count.saturating_add(backlogs::missed(progress, gaps));
            }
        }
        count
    }
}

/// How many partitions of `source` have a fetcher in this cluster.
pub(crate) fn copied_partitions(stream: &Stream, source: &StoredSource) -> usize {
    if stream.stored.mirrored.is_some() { stream.agreed.partitions.len() } else { source.targets.len() }
}

/// A server measures the lag only since it leads the partition, and the last contact may have been long before.
fn known_lag_ms(row: &LinkedStreamStatus, now: Timestamp) -> Option<u64> {
    if !row.is_lag_partial {
        return Some(row.lag_ms);
    }
    let without_contact = now.since(Timestamp::from_nanos(row.lag_as_of?));
    Some(row.lag_ms.max(u64::try_from(without_contact.as_millis()).ok()?))
}

/// A source that refuses the link's login tells nothing about its streams, but it is not gone.
fn advice_without_answer(state: State) -> &'static str {
    match state {
        // A running copy outlasts the password with which it began.
        State::Refused | State::Copying => ". The source may be alive, and take publishers: see `links status`",
        _ => "",
    }
}

/// A takeover is for a source that is gone. While that answers, another step usually loses less.
fn advice_for_live_source(mirror: &Stream, theirs: &SourceStream, state: State) -> &'static str {
    if theirs.identity != mirror.stored.identity {
        ". The source answers, and has a new stream of this name, which stays writable. `links reset` copies that one"
    } else if !theirs.source_cluster.is_empty() {
        ". The source answers, and is a mirror itself. A cluster that still takes publishers would be demoted"
    } else if state == State::Parted {
        ". The source answers, and would be demoted. `links reset` keeps its messages, and saves the strays here"
    } else {
        ". The source answers, and would be demoted. `links switch` leaves none of its messages behind"
    }
}

/// The sentence that is stored beside the figures of a takeover.
pub(crate) fn takeover_text(figures: StoredTakeover, loss: Loss) -> String {
    let StoredTakeover { copied_end, last_time, next_offset, .. } = figures;
    let copied = match copied_end.checked_sub(1).zip(last_time) {
        Some((last, time)) => format!("copied up to {last} at {}", format_time(Timestamp::from_nanos(time))),
        None => format!("copied all before {copied_end}"),
    };
    format!("{copied}; {loss}; new messages begin at {next_offset}")
}

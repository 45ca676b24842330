//! How links are doing. Each server knows its own fetchers, the controller knows the links, and the metadata has the
//! rest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use liftbridge_boxed::boxed;
use liftbridge_broker::{DegradedLink, FailoverReadiness, LinkService, MirroredStream};
use liftbridge_client::status_from_wire;
use liftbridge_metadata_raft::CataloguedStream;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{LinkAnswer, LinkFact, LinkQuestion, LinkedStreamStatus, StoredSource};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{LinkedStream, Offset, PartitionId, StreamName, StreamSettings};
use prost::Message;

use crate::Links;
use crate::facts::{Cause, FactKind, Note, fact};
use crate::local_status::{FetcherKey, StatusEntry};
use crate::losses::copied_partitions;
use crate::merge_history::with_shortfall;
use crate::source::positions_to_wire;
use crate::state::{CopyStatus, RowKind, Severity, State, waiting};
use crate::stored::{Link, Stream};

/// With a very short retention, a user could otherwise make each ordinary lag degrade the cluster.
const DEGRADING_LAG_MIN: Duration = Duration::from_secs(30);

/// The most notes of one stream.
const NOTES_MAX: usize = 64;
/// The most facts of one stream about states that need an operator.
const CAUSES_MAX: usize = 64;

/// Rows by link and stream. Each row has the worst state of its parts, and the sums of their counts.
#[derive(Default)]
struct StatusTable {
    rows: BTreeMap<RowKey, LinkedStreamStatus>,
    /// For each row, the worst state that degrades the cluster. The row itself may show a warning with a worse state.
    faults: BTreeMap<RowKey, State>,
}

/// The stream is empty in the row of a link itself.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RowKey {
    link: String,
    stream: String,
}

impl RowKey {
    fn of(row: &LinkedStreamStatus) -> Self {
        Self { link: row.link.clone(), stream: row.stream.clone() }
    }
}

impl StatusTable {
    fn add_entry(&mut self, StatusEntry { status, severity }: StatusEntry) {
        if severity == Severity::Fault && needs_operator(&status) {
            let state = State::from_name(&status.state);
            let worst = self.faults.entry(RowKey::of(&status)).or_insert(state);
            *worst = state.max(*worst);
        }
        self.add(status);
    }

    fn add(&mut self, mut part: LinkedStreamStatus) {
        let row = self.rows.entry(RowKey::of(&part)).or_default();
        row.is_degraded |= needs_operator(&part);
        if RowKind::of(&part) > RowKind::of(row) {
            row.kind = std::mem::take(&mut part.kind);
        }
        let rank = |it: &LinkedStreamStatus| (!it.state.is_empty()).then(|| State::from_name(&it.state));
        if rank(&part) > rank(row) {
            row.state = part.state;
            row.detail = part.detail;
            row.since = part.since;
        }
        row.link = part.link;
        row.stream = part.stream;
        row.lag_ms = row.lag_ms.max(part.lag_ms);
        row.worst_lag_ms = row.worst_lag_ms.max(part.worst_lag_ms);
        row.lag_messages = row.lag_messages.saturating_add(part.lag_messages);
        row.held_back_messages = row.held_back_messages.saturating_add(part.held_back_messages);
        row.is_lag_partial |= part.is_lag_partial;
        row.lag_as_of = row.lag_as_of.into_iter().chain(part.lag_as_of).min();
        row.counted_partitions += part.counted_partitions;
        row.bytes_per_second += part.bytes_per_second;
        row.copied_bytes += part.copied_bytes;
        row.missed_offsets += part.missed_offsets;
        row.conflicts += part.conflicts;
        row.restarts += part.restarts;
        row.notes.append(&mut part.notes);
        row.notes.truncate(NOTES_MAX);

        // Notes have their own limit, so that many stopped partitions cannot push their facts out.
        let is_note = |fact: &LinkFact| fact.state.is_empty();
        for fact in part.facts {
            let limit = if is_note(&fact) { NOTES_MAX } else { CAUSES_MAX };
            let is_first_loss = is_loss(&fact) && !row.facts.iter().any(is_loss);
            if is_first_loss || row.facts.iter().filter(|known| is_note(known) == is_note(&fact)).count() < limit {
                row.facts.push(LinkFact { stream: row.stream.clone(), ..fact });
            }
        }
    }

    /// A row of the metadata stands only where no server knows better.
    fn add_unless_known(&mut self, StatusEntry { status: part, .. }: StatusEntry) {
        if self.rows.get(&RowKey::of(&part)).is_none_or(|row| row.state.is_empty()) {
            self.add(part);
        }
    }
}

fn is_loss(fact: &LinkFact) -> bool {
    State::from_name(&fact.state) == State::Missed
}

fn needs_operator(status: &LinkedStreamStatus) -> bool {
    status.is_degraded || !status.state.is_empty() && State::from_name(&status.state).needs_operator()
}

/// A row without a state or counts. Its link is empty if none leads to `source`.
fn row(links: &[Link], stream: &Stream, source: Option<&StoredSource>) -> LinkedStreamStatus {
    let link = source.and_then(|source| links.iter().find(|link| link.stored.cluster_id == source.cluster_id));
    let kind = match (&stream.stored.mirrored, stream.stored.merged.is_empty()) {
        (Some(_), _) => RowKind::Mirror,
        (None, false) => RowKind::Merge,
        (None, true) => RowKind::Source,
    };
    let link = link.map(|it| it.name.clone()).unwrap_or_default();
    LinkedStreamStatus {
        link,
        stream: stream.name().to_owned(),
        kind: kind.name().to_owned(),
        ..LinkedStreamStatus::default()
    }
}

/// The state of a switch or a takeover is worse than `waiting`, and would hide why it does not end.
fn with_cause_of_wait(mut row: LinkedStreamStatus, of_fetchers: &[StatusEntry]) -> LinkedStreamStatus {
    if let Some(entry) = of_fetchers.iter().find(|it| State::from_name(&it.status.state) == State::Waiting) {
        let note = fact(FactKind::PartitionWaits, format_args!("a partition waits: {}", entry.status.detail));
        row.notes.push(note.text.clone());
        row.facts.push(note);
    }
    row
}

fn entry_of(status: CopyStatus, mut row: LinkedStreamStatus) -> StatusEntry {
    row.facts.extend(status.operator_fact());
    let CopyStatus { state, detail, severity, .. } = status;
    StatusEntry { status: LinkedStreamStatus { state: state.name().to_owned(), detail, ..row }, severity }
}

impl Links {
    /// The rows of this server. Only the controller adds what the metadata says, so the cluster's sum has that once.
    fn local_table(&self) -> StatusTable {
        let links = self.links();
        let streams = self.linked_streams();
        let now = self.local().now();
        let mut table = StatusTable::default();
        for stream in &streams {
            let retention =
                self.local().effective_settings(&stream.agreed.overrides).retention_max_age.unwrap_or(Duration::MAX);
            for source in stream.stored.mirrored.iter().chain(&stream.stored.merged) {
                let key = |source_partition| FetcherKey {
                    stream: stream.agreed.id,
                    identity: source.identity,
                    source_partition,
                };
                let of_fetchers = Vec::from_iter(
                    self.local_status
                        .lock()
                        .fetchers
                        .range(key(0)..=key(u32::MAX))
                        .map(|(key, stats)| stats.lock().status_entry(key.source_partition, now)),
                );
                if stream.stored.handover.is_some() {
                    table.add(with_cause_of_wait(row(&links, stream, Some(source)), &of_fetchers));
                }
                let LinkedStreamStatus { link, stream, kind, .. } = row(&links, stream, Some(source));
                for StatusEntry { status: part, severity } in of_fetchers {
                    // With such a lag, the source's retention may soon remove messages that are not copied yet.
                    let is_degraded = Duration::from_millis(part.lag_ms) > (retention / 2).max(DEGRADING_LAG_MIN);
                    let status = LinkedStreamStatus {
                        link: link.clone(),
                        stream: stream.clone(),
                        kind: kind.clone(),
                        is_degraded,
                        ..part
                    };
                    table.add_entry(StatusEntry { status, severity });
                }
            }
            if self.local().is_controller() {
                self.add_stored(&mut table, &links, stream);
            }
        }
        let entries = Vec::from_iter(self.local_status.lock().entries.values().flatten().cloned());
        entries.into_iter().for_each(|found| table.add_entry(found));
        table
    }

    /// What the metadata says about a stream.
    fn add_stored(&self, table: &mut StatusTable, links: &[Link], stream: &Stream) {
        let stored = &stream.stored;
        let mut own = row(links, stream, stored.mirrored.iter().chain(&stored.merged).chain(&stored.rival).next());
        if !stored.failed_switch.is_empty() {
            Note::SwitchGivenUp { reason: &stored.failed_switch }.add_to(&mut own);
        }
        if let Some(competing) = &stored.rival {
            Note::TakeoverUnconfirmed { cluster_id: &competing.cluster_id }.add_to(&mut own);
        }

        for (id, _) in stream.agreed.numbered_partitions() {
            let state = self.partition_state(stream, id).stored;
            let partition = id.get();
            if stored.mirrored.is_none() && !state.taken_over.is_empty() && state.ready_in == stored.generation {
                Note::TakenOver { partition, text: &state.taken_over, figures: state.takeover }.add_to(&mut own);
            }
            let count: u64 = state.strays.iter().map(|it| it.end - it.start).sum();
            if count > 0 {
                Note::HasStrays { partition, count }.add_to(&mut own);
            }
            for progress in state.feeds.iter().filter(|progress| progress.objection == State::Missed.name()) {
                let source = stored.mirrored.iter().chain(&stored.merged).find(|it| it.identity == progress.identity);
                if let Some((source, last)) = source.zip(progress.missed.last()) {
                    let lost = Cause::Missed { partition: progress.partition, offsets: last.start..last.end };
                    table.add_entry(entry_of(State::Missed.because_of(lost), row(links, stream, Some(source))));
                }
            }
        }
        if stored.mirrored.is_some() {
            for group in &stored.own_groups {
                Note::GroupHasCommitted { group }.add_to(&mut own);
            }
            for queue in &stored.stopped_queues {
                Note::QueueMoved { queue }.add_to(&mut own);
            }
        }

        table.add_entry(match &stored.handover {
            Some(Handover::TakesOver(_)) => {
                entry_of(State::TakingOver.because("its partitions commit their gaps"), own)
            }
            Some(Handover::SwitchesUntil(_)) => entry_of(State::Switching.because("it copies the last messages"), own),
            Some(Handover::GivesUp(reason)) => {
                entry_of(State::Switching.because(format_args!("it opens the source again: {reason}")), own)
            }
            None if stored.skips_ids => entry_of(State::TakingOver.because("it skips ids"), own),
            None if RowKind::of(&own) == Some(RowKind::Source) => entry_of(State::Writable.because(""), own),
            None => StatusEntry { status: own, ..StatusEntry::default() },
        });
        for source in stored.merged.iter().filter(|it| !it.shortfall.is_empty()) {
            table.add(with_shortfall(row(links, stream, Some(source)), source));
        }
        for source in stored.merged.iter().filter(|it| !it.obstacle.is_empty()) {
            let obstacle = State::Refused.because(&source.obstacle).caused_by_user();
            table.add_entry(entry_of(obstacle, row(links, stream, Some(source))));
        }
    }

    /// The rows of the whole cluster.
    pub(crate) async fn rows(&self) -> Vec<LinkedStreamStatus> {
        let links = self.links();
        let streams = self.linked_streams();
        let mut table = StatusTable::default();
        if links.is_empty() && streams.is_empty() {
            return Vec::new();
        }

        let servers = self.local().state(|state| BTreeSet::from_iter(state.brokers().iter().map(|(id, _)| id.clone())));
        let answers = self.local().ask(&servers, LinkQuestion::default().encode_to_vec().into()).await;
        let answers = answers.into_iter().filter_map(|answer| LinkAnswer::decode(answer?).ok());
        answers.flat_map(|answer| answer.streams).for_each(|part| table.add(part));

        for link in &links {
            let own = LinkedStreamStatus { link: link.name.clone(), ..LinkedStreamStatus::default() };
            table.add_unless_known(entry_of(waiting("the controller has not reached the source yet"), own));
        }
        for stream in &streams {
            for source in stream.stored.mirrored.iter().chain(&stream.stored.merged) {
                let empty = row(&links, stream, Some(source));
                let key = RowKey::of(&empty);
                let kind = empty.kind.clone();
                table.add_unless_known(entry_of(waiting("no server copies it now"), empty));

                // Several sources of one link can share a row.
                let sources = Vec::from_iter(stream.sources_in(&source.cluster_id));
                let partitions: usize = sources.iter().map(|it| copied_partitions(stream, it)).sum();
                let missed = sources.iter().map(|it| self.missed_messages(stream, it)).fold(0, u64::saturating_add);
                let row = table.rows.entry(key).or_default();
                // The advice depends on the kind, which the findings of a link controller lack.
                if row.kind.is_empty() {
                    row.kind = kind;
                }
                // A partition has no leader, or its leader is silent or of an older release.
                row.is_lag_partial |= row.counted_partitions < partitions as u64;
                // The servers count only from their start.
                row.missed_offsets = row.missed_offsets.max(missed);
            }
        }
        table.rows.into_values().collect()
    }
}

impl LinkService for Links {
    fn answer(&self, question: Bytes) -> BoxFuture<'_, Bytes> {
        let answering = async move {
            let mut answer = LinkAnswer::default();
            let LinkQuestion { awaited_version, positions, mirrors, replaced_queue } =
                LinkQuestion::decode(question).unwrap_or_default();
            if let Some(version) = awaited_version {
                self.catch_up_to(version).await;
                return Bytes::new();
            }
            if let Some(queue) = replaced_queue {
                self.local().reload_queue(queue);
                return Bytes::new();
            }
            match positions {
                Some(asked) => {
                    let found = self.local().local_positions(&asked.streams.into_iter().collect()).await;
                    answer.groups = found.groups.into_iter().map(positions_to_wire).collect();
                    answer.is_partial = found.failure.is_some();
                }
                None if !mirrors.is_empty() => {
                    answer.in_step = self.local_status.lock().in_sync_partitions(&mirrors.into_iter().collect())
                }
                None => answer.streams = self.local_table().rows.into_values().collect(),
            }
            answer.encode_to_vec().into()
        };
        answering.boxed()
    }

    fn degraded_links(&self) -> Vec<DegradedLink> {
        // A user may have made up the cluster to which it has demoted its stream.
        let is_unconfirmed = |stream: Stream| {
            (stream.stored.was_source || stream.stored.rival.is_some()) && self.check_strays_known(&stream).is_err()
        };
        let StatusTable { rows, faults } = self.local_table();
        let mut degraded = Vec::new();
        for (key, row) in rows.into_iter().filter(|(_, row)| row.is_degraded) {
            degraded.push(match faults.get(&key) {
                Some(state) if !self.stream(&row.stream).is_some_and(is_unconfirmed) => {
                    DegradedLink { link: row.link, state: state.name().to_owned(), is_fault: true }
                }
                _ => DegradedLink { link: row.link, state: row.state, is_fault: false },
            });
        }
        degraded
    }

    fn failover_readiness(&self) -> Vec<FailoverReadiness> {
        self.readiness.lock().clone()
    }

    fn objection_to_settings(&self, stream: &str, wanted: &StreamSettings) -> Option<String> {
        let stream = self.stream(stream)?;
        let present = self.local().effective_settings(&stream.agreed.overrides);
        crate::rules::settings::objection(&stream.stored, &present, wanted)
    }

    fn is_merged_into(&self, stream: &str) -> bool {
        self.stream(stream).is_some_and(|stream| !stream.stored.merged.is_empty())
    }

    fn restored_values(&self, stream: &CataloguedStream) -> BTreeMap<PartitionId, Bytes> {
        self.restored_partitions(stream)
    }

    fn has_to_skip_schema_ids(&self) -> bool {
        self.stream(SCHEMAS.name).is_some_and(|stream| stream.stored.skips_ids)
    }

    fn source_end(&self, mirror: StreamName, partition: PartitionId) -> BoxFuture<'_, Option<Offset>> {
        Box::pin(self.end_in_source(mirror, partition))
    }

    fn mirrored_streams(&self) -> Vec<MirroredStream> {
        self.linked_streams().into_iter().filter_map(Stream::into_mirrored).collect()
    }

    fn has_link_to(&self, cluster_id: &str) -> bool {
        self.link_to(cluster_id).is_some()
    }

    fn has_queue_moved(&self, stream: &str, queue: &str) -> bool {
        self.stream(stream).is_some_and(|stream| stream.stored.stopped_queues.iter().any(|name| name == queue))
    }

    fn local_status(&self) -> Vec<LinkedStream> {
        self.local_table()
            .rows
            .into_values()
            .filter(|row| !row.state.is_empty())
            .map(with_remedy)
            .map(status_from_wire)
            .collect()
    }

    fn status(&self) -> BoxFuture<'_, Vec<LinkedStream>> {
        async { self.status().await.into_iter().map(status_from_wire).collect() }.boxed()
    }
}

impl Links {
    /// How the linked streams of the cluster are doing, with remedies.
    #[boxed]
    pub async fn status(&self) -> Vec<LinkedStreamStatus> {
        self.rows().await.into_iter().filter(|row| !row.state.is_empty()).map(with_remedy).collect()
    }
}

/// Adds to the detail what an operator can do, and gives a kind to a row that has none.
fn with_remedy(mut row: LinkedStreamStatus) -> LinkedStreamStatus {
    let remedy = match (State::from_name(&row.state), RowKind::of(&row)) {
        (State::Missed, _) => "Run `links accept`",
        (State::Clock, _) => {
            "Set the clocks, or run `links accept`: the keys of these messages may then differ between clusters"
        }
        (State::Parted | State::Recreated, Some(RowKind::Merge)) => {
            "Run `links accept` to go on with the source's later messages"
        }
        (State::SourceGone, Some(RowKind::Merge)) => "Run `links remove`",
        (State::Parted, _) => {
            "Copy it anew with `links reset`. That saves its strays; back it up first if the source has lost other \
             messages. `links takeover` would demote the source, and leave the newer messages there behind"
        }
        (State::Recreated, _) => {
            "Copy the new stream with `links reset`. That deletes the old one here, so back it up first if you need \
             it. `links takeover` would keep only the old one"
        }
        (State::SourceGone, _) => "This may be the last copy: keep it with `links takeover`",
        (State::NoWriter, _) => "Unless a switch is under way, run `links takeover` in the one that is not behind",
        (State::TwoWriters, _) => {
            "Another cluster may still take publishers: run `links rejoin` in the one that should not. If none does, \
             run `links accept` with the stream's name"
        }
        _ if row.is_degraded && row.lag_ms > 0 && row.detail.is_empty() => "The lag is above half of the retention",
        _ => "",
    };
    let mut sentences = vec![std::mem::take(&mut row.detail), remedy.to_owned()];
    if let Some(loss) = row.facts.iter().find(|fact| is_loss(fact) && fact.state != row.state) {
        sentences.push(format!("It has also `missed` messages: {}", loss.text));
    }
    if row.held_back_messages > 0 {
        let count = row.held_back_messages;
        let text = format!("{count} messages are in or behind an open transaction in the source, and wait for its end");
        row.facts.push(LinkFact { stream: row.stream.clone(), count: Some(count), ..fact(FactKind::HeldBack, &text) });
        sentences.push(text);
    }
    sentences.retain(|it| !it.is_empty());
    row.detail = sentences.join(". ");
    if row.kind.is_empty() {
        row.kind = if row.stream.is_empty() { RowKind::Link } else { RowKind::Stream }.name().to_owned();
    }
    row
}

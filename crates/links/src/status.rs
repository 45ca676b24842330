//! How links are doing. Each server knows its own feeds, the controller knows the links, and the metadata has the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use liftbridge_broker::LinkService;
use liftbridge_client::status_from_wire;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{LinkAnswer, LinkQuestion, LinkedStreamStatus, StoredSource};
use liftbridge_types::LinkedStream;
use liftbridge_types::internal_streams::SCHEMAS;
use prost::Message;

use crate::Links;
use crate::local_status::{FetcherKey, StatusEntry};
use crate::source::positions_to_wire;
use crate::state::{CopyStatus, Severity, State, waiting};
use crate::stored::{Link, Stream};

/// With a very short retention, a user could otherwise make each ordinary lag degrade the cluster.
const DEGRADING_LAG_MIN: Duration = Duration::from_secs(30);

/// The most notes of one stream.
const NOTES_MAX: usize = 64;

/// Rows by link and stream. Each row has the worst state of its parts, and the sums of their counts.
#[derive(Default)]
struct StatusTable {
    rows: BTreeMap<(String, String), LinkedStreamStatus>,
    /// The streams with a finding that degrades the cluster. Their rows may show a warning with a worse state.
    faulty: BTreeSet<String>,
}

impl StatusTable {
    fn add_entry(&mut self, StatusEntry { status, severity }: StatusEntry) {
        if severity == Severity::Fault && needs_operator(&status) {
            self.faulty.insert(status.stream.clone());
        }
        self.add(status);
    }

    fn add(&mut self, mut part: LinkedStreamStatus) {
        let row = self.rows.entry((part.link.clone(), part.stream.clone())).or_default();
        row.is_degraded |= needs_operator(&part);
        let rank = |it: &LinkedStreamStatus| (!it.state.is_empty()).then(|| State::from_name(&it.state));
        if rank(&part) > rank(row) {
            (row.state, row.detail, row.since) = (part.state, part.detail, part.since);
        }
        (row.link, row.stream, row.kind) = (part.link, part.stream, part.kind.max(std::mem::take(&mut row.kind)));
        (row.lag_ms, row.worst_lag_ms) = (row.lag_ms.max(part.lag_ms), row.worst_lag_ms.max(part.worst_lag_ms));
        row.lag_messages += part.lag_messages;
        row.bytes_per_second += part.bytes_per_second;
        row.copied_bytes += part.copied_bytes;
        row.missed_offsets += part.missed_offsets;
        row.conflicts += part.conflicts;
        row.restarts += part.restarts;
        row.notes.append(&mut part.notes);
        row.notes.truncate(NOTES_MAX);
    }

    /// A row of the metadata stands only where no server knows better.
    fn add_unless_known(&mut self, StatusEntry { status: part, .. }: StatusEntry) {
        if self.rows.get(&(part.link.clone(), part.stream.clone())).is_none_or(|row| row.state.is_empty()) {
            self.add(part);
        }
    }
}

fn needs_operator(status: &LinkedStreamStatus) -> bool {
    status.is_degraded || !status.state.is_empty() && State::from_name(&status.state).needs_operator()
}

fn row(links: &[Link], stream: &Stream, source: Option<&StoredSource>) -> LinkedStreamStatus {
    let link = source.and_then(|source| links.iter().find(|link| link.stored.cluster_id == source.cluster_id));
    let kind = match (&stream.stored.mirrored, stream.stored.merged.is_empty()) {
        (Some(_), _) => "mirror",
        (None, false) => "merge",
        (None, true) => "source",
    };
    let link = link.map(|it| it.name.clone()).unwrap_or_default();
    LinkedStreamStatus {
        link,
        stream: stream.name().to_owned(),
        kind: kind.to_owned(),
        ..LinkedStreamStatus::default()
    }
}

fn entry_of(CopyStatus { state, detail, severity }: CopyStatus, row: LinkedStreamStatus) -> StatusEntry {
    StatusEntry { status: LinkedStreamStatus { state: state.name().to_owned(), detail, ..row }, severity }
}

impl Links {
    fn local_table(&self) -> StatusTable {
        let (links, streams, now, mut table) =
            (self.links(), self.linked_streams(), self.local().now(), StatusTable::default());
        for stream in &streams {
            let retention =
                self.local().effective_settings(&stream.agreed.overrides).retention_max_age.unwrap_or(Duration::MAX);
            for source in stream.stored.mirrored.iter().chain(&stream.stored.merged) {
                let key = |source_partition| FetcherKey {
                    stream: stream.agreed.id,
                    identity: source.identity,
                    source_partition,
                };
                let gauges = Vec::from_iter(
                    self.local_status
                        .lock()
                        .fetchers
                        .range(key(0)..=key(u32::MAX))
                        .map(|(_, it)| it.lock().status_entry(now)),
                );
                let LinkedStreamStatus { link, stream, kind, .. } = row(&links, stream, Some(source));
                for StatusEntry { status: part, severity } in gauges {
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
        own.notes.extend(
            (!stored.failed_switch.is_empty())
                .then(|| format!("the last switch was given up: {}", stored.failed_switch)),
        );
        own.notes
            .extend(stored.rival.as_ref().map(|_| "the former source does not know of the takeover yet".to_owned()));
        for (partition, _) in stream.agreed.numbered_partitions() {
            let notes = self.partition_state(stream, partition).stored;
            if stored.mirrored.is_none() && !notes.taken_over.is_empty() && notes.ready_in == stored.generation {
                own.notes.push(format!("{}/{partition}  {}", stream.name(), notes.taken_over));
            }
            let strays: u64 = notes.strays.iter().map(|it| it.end - it.start).sum();
            own.notes
                .extend((strays > 0).then(|| format!("partition {partition} has {strays} strays: see `links strays`")));
            for feed in notes.feeds.iter().filter(|feed| feed.objection == State::Missed.name()) {
                let source = stored.mirrored.iter().chain(&stored.merged).find(|it| it.identity == feed.identity);
                if let Some((source, last)) = source.zip(feed.missed.last()) {
                    let lost = format_args!(
                        "the source has lost offsets {} to {} of partition {}",
                        last.start,
                        last.end - 1,
                        feed.partition
                    );
                    table.add_entry(entry_of(State::Missed.because(lost), row(links, stream, Some(source))));
                }
            }
        }
        let left_alone = stored.own_groups.iter().filter(|_| stored.mirrored.is_some());
        own.notes
            .extend(left_alone.map(|group| format!("`{group}` has committed here, so its position is not copied")));
        table.add_entry(match &stored.handover {
            Some(Handover::TakesOver(_)) => {
                entry_of(State::TakingOver.because("its partitions commit their gaps"), own)
            }
            Some(Handover::SwitchesUntil(_)) => entry_of(State::Switching.because("it copies the last messages"), own),
            Some(Handover::GivesUp(reason)) => {
                entry_of(State::Switching.because(format_args!("it opens the source again: {reason}")), own)
            }
            None if stored.skips_ids => entry_of(State::TakingOver.because("it skips ids"), own),
            None if own.kind == "source" => entry_of(State::Writable.because(""), own),
            None => StatusEntry { status: own, ..StatusEntry::default() },
        });
        for source in stored.merged.iter().filter(|it| !it.obstacle.is_empty()) {
            let obstacle = State::Refused.because(&source.obstacle).caused_by_user();
            table.add_entry(entry_of(obstacle, row(links, stream, Some(source))));
        }
    }

    /// The rows of the whole cluster.
    pub(crate) async fn rows(&self) -> Vec<LinkedStreamStatus> {
        let (links, streams, mut table) = (self.links(), self.linked_streams(), StatusTable::default());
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
                table.add_unless_known(entry_of(waiting("no server copies it now"), row(&links, stream, Some(source))));
            }
        }
        table.rows.into_values().collect()
    }
}

impl LinkService for Links {
    fn answer(&self, question: Bytes) -> BoxFuture<'_, Bytes> {
        let answering = async move {
            let mut answer = LinkAnswer::default();
            let LinkQuestion { positions, mirrors } = LinkQuestion::decode(question).unwrap_or_default();
            match positions {
                Some(asked) => match self.local().local_positions(&asked.streams.into_iter().collect()).await {
                    Ok(positions) => answer.groups = positions.into_iter().map(positions_to_wire).collect(),
                    Err(_) => answer.is_partial = true,
                },
                None if !mirrors.is_empty() => {
                    answer.in_step = self.local_status.lock().in_sync_partitions(&mirrors.into_iter().collect())
                }
                None => answer.streams = self.local_table().rows.into_values().collect(),
            }
            answer.encode_to_vec().into()
        };
        answering.boxed()
    }

    fn faulty_streams(&self) -> BTreeSet<String> {
        // A user may have made up the cluster to which it has demoted its stream.
        let is_unconfirmed = |stream: Stream| {
            (stream.stored.was_source || stream.stored.rival.is_some()) && self.check_strays_known(&stream).is_err()
        };
        self.local_table().faulty.into_iter().filter(|name| !self.stream(name).is_some_and(is_unconfirmed)).collect()
    }

    fn has_to_skip_schema_ids(&self) -> bool {
        self.stream(SCHEMAS.name).is_some_and(|stream| stream.stored.skips_ids)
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
    pub async fn status(&self) -> Vec<LinkedStreamStatus> {
        self.rows().await.into_iter().filter(|row| !row.state.is_empty()).map(with_remedy).collect()
    }
}

fn with_remedy(mut row: LinkedStreamStatus) -> LinkedStreamStatus {
    let remedy = match (State::from_name(&row.state), row.kind.as_str()) {
        (State::Missed, _) => "Run `links accept`",
        (State::Clock, _) => {
            "Set the clocks, or run `links accept`: the keys of these messages may then differ between clusters"
        }
        (State::Parted | State::Recreated, "merge") => "Run `links accept` to go on with the source's later messages",
        (State::SourceGone, "merge") => "Run `links remove`",
        (State::Parted | State::Recreated | State::SourceGone, _) => {
            "Keep this copy with `links takeover`, or copy anew with `links reset`"
        }
        (State::NoWriter, _) => "Unless a switch is under way, run `links takeover` in one of them",
        (State::TwoWriters, _) => {
            "Another cluster may still take publishers: run `links rejoin` in the one that should not. If none does, run \
             `links accept` with the stream's name"
        }
        _ if row.is_degraded && row.lag_ms > 0 && row.detail.is_empty() => "The lag is above half of the retention",
        _ => "",
    };
    row.detail = Vec::from_iter([row.detail.as_str(), remedy].into_iter().filter(|it| !it.is_empty())).join(". ");
    if row.kind.is_empty() {
        row.kind = if row.stream.is_empty() { "link" } else { "stream" }.to_owned();
    }
    row
}

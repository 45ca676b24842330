//! The controller's part of one link. Each round begins with what the metadata and the source say, so any controller
//! can go on after another.

mod adopting;
pub(crate) mod choosing;
mod following;
mod handovers;
mod other_registries;
mod positions;
mod switches;
mod takeovers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1::{DescribeSourceRequest, LinkedStreamStatus, SourceDescription, SourceStream};
use liftbridge_types::StreamId;
use tokio::time::Instant;

pub(crate) use self::adopting::{MatchedStream, NewMirror, SideStream};
pub(crate) use self::following::matching_pattern;
pub(crate) use self::positions::{QueueComparison, SyncMode};
pub(crate) use self::takeovers::TakeoverWork;
use crate::Links;
use crate::local_status::StatusEntry;
use crate::remote::RemoteCluster;
use crate::rules::switches::{Step, is_switching};
use crate::state::{CopyStatus, State};
use crate::stored::{Link, Stream};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Publishers wait while a stream is switched.
const SWITCH_INTERVAL: Duration = Duration::from_millis(50);
/// A right at the source can change without a new version there.
const DESCRIPTION_AGE_MAX: Duration = Duration::from_mins(1);

/// Keeps the streams of one link in line with their source, and drives their handovers.
pub(crate) struct LinkController {
    links: Arc<Links>,
    link: Arc<Link>,
    remote: Arc<RemoteCluster>,
    /// What the source has last said of itself. The streams are sorted by name, for a binary search.
    source: SourceDescription,
    last_describe: Option<LastDescribe>,
    /// The version here at which all streams were in line with `source`.
    reconciled_version: Option<u64>,
    /// What the last look at the streams has found, by their names here.
    stream_errors: Vec<(String, CopyStatus)>,
    /// The switches that are under way, by their first stream.
    switches: BTreeMap<StreamId, switches::Progress>,
    positions: positions::PositionSync,
}

/// The request that has brought the present description of the source.
struct LastDescribe {
    patterns: Vec<String>,
    at: Instant,
}

/// What a round has found, by stream. The empty name stands for the link.
#[derive(Default)]
struct StatusEntries(BTreeMap<String, StatusEntry>);

impl StatusEntries {
    fn of(&mut self, stream: &str) -> &mut LinkedStreamStatus {
        &mut self.0.entry(stream.to_owned()).or_default().status
    }

    /// Adds a finding. The stream keeps its worst state, and the facts of all findings.
    fn add(&mut self, stream: &str, status: CopyStatus) {
        let found = self.0.entry(stream.to_owned()).or_default();
        found.status.facts.extend(status.operator_fact());

        let CopyStatus { state, detail, severity, .. } = status;
        if found.status.state.is_empty() || State::from_name(&found.status.state) < state {
            found.status.state = state.name().to_owned();
            found.status.detail = detail;
        }
        if state.needs_operator() {
            found.severity = found.severity.max(severity);
        }
    }
}

impl LinkController {
    pub(crate) fn new(links: &Arc<Links>, link: &Arc<Link>) -> Self {
        Self {
            links: Arc::clone(links),
            link: Arc::clone(link),
            remote: links.remote(link),
            source: SourceDescription::default(),
            last_describe: None,
            reconciled_version: None,
            stream_errors: Vec::new(),
            switches: BTreeMap::new(),
            positions: positions::PositionSync::default(),
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            let version = self.links.local().version();
            let mut entries = StatusEntries::default();
            let streams = self.watched_streams();
            let has_switch = streams.iter().any(|it| is_switching(&it.stored));
            let outcome = Box::pin(self.round(&streams, version, &mut entries)).await;
            // Also without an answer of the source, because a takeover has to name the groups that are not copied.
            self.positions.report(&mut entries);
            let pause = if has_switch && outcome.is_ok() { SWITCH_INTERVAL } else { ROUND_INTERVAL };
            entries.add("", outcome.err().unwrap_or_else(|| State::Connected.because("")));
            self.publish_status(entries);
            // An operator's command is carried out at once.
            let _ = tokio::time::timeout(pause, self.links.local().version_after(version)).await;
            tokio::time::sleep(self.links.pause_between_passes().max(SWITCH_INTERVAL)).await;
        }
    }

    fn watched_streams(&self) -> Vec<Stream> {
        let mut streams = self.links.linked_streams();
        streams.retain(|stream| stream.watched_in(&self.link.stored.cluster_id).next().is_some());
        streams
    }

    async fn round(&mut self, streams: &[Stream], version: u64, entries: &mut StatusEntries) -> Result<(), CopyStatus> {
        // Readiness is read before the source is asked. So the partitions and positions that this round sees are from
        // after the source was demoted, and a finished switch misses none.
        let switches = self.links.switches_from(&self.link.stored.cluster_id, streams);
        self.end_switches(&switches).await?;
        self.describe(streams).await?;
        self.settle_roles(streams, entries).await;

        if self.reconciled_version != Some(version) {
            self.stream_errors = self.follow(streams).await;
            // What only waits is tried again in the next round.
            self.reconciled_version =
                self.stream_errors.iter().all(|(_, it)| it.state != State::Waiting).then_some(version);
        }
        for mirror in streams {
            // No fetcher counts the partitions that could not be added here.
            if self.source_of(mirror).is_some_and(|theirs| theirs.partitions as usize > mirror.agreed.partitions.len())
            {
                entries.of(mirror.name()).is_lag_partial = true;
            }
        }
        for (name, status) in &self.stream_errors {
            entries.add(name, status.clone());
        }

        // No switch finishes without the last positions, or its groups would read messages again.
        let is_finishing = switches.iter().any(|switch| switch.step == Step::Finish);
        let mode = if is_finishing { SyncMode::EndOfSwitch } else { SyncMode::Periodic };
        if let Err(CopyStatus { state, detail, .. }) = self.copy_positions(streams, mode).await {
            return Err(state.because(format_args!("the positions of groups are not copied: {detail}")));
        }
        for switch in &switches {
            self.advance_switch(switch, entries).await?;
        }
        Ok(())
    }

    /// Brings `self.source` up to date. The source sends no streams if its version is the known one.
    async fn describe(&mut self, streams: &[Stream]) -> Result<(), CopyStatus> {
        let stored = &self.link.stored;
        let patterns = stored.mirrors.iter().chain(&stored.merges).map(|it| &it.pattern);
        let names = streams.iter().flat_map(|it| it.watched_in(&stored.cluster_id)).map(|it| &it.stream);
        // A takeover there may have an output that no pattern here names.
        let names = names.chain(self.positions.named_outputs());
        let patterns = Vec::from_iter(BTreeSet::from_iter(patterns.chain(names)).into_iter().cloned());

        let is_known = self
            .last_describe
            .as_ref()
            .is_some_and(|last| last.patterns == patterns && last.at.elapsed() < DESCRIPTION_AGE_MAX);
        let known_version = if is_known { self.source.version } else { 0 };
        let mut found = self
            .remote
            .describe(DescribeSourceRequest { patterns: patterns.clone(), known_version, ..Default::default() })
            .await?;
        if found.version != known_version {
            found.streams.sort_by(|one, other| one.name.cmp(&other.name));
            self.source = found;
            self.last_describe = Some(LastDescribe { patterns, at: Instant::now() });
            self.reconciled_version = None;
        }
        Ok(())
    }

    /// The stream in the source that this one mirrors, if it is still the same.
    fn source_of(&self, mirror: &Stream) -> Option<&SourceStream> {
        let source = mirror.stored.mirrored.as_ref().filter(|it| it.cluster_id == self.link.stored.cluster_id)?;
        self.described(&source.stream).filter(|it| it.identity == source.identity)
    }

    fn described(&self, name: &str) -> Option<&SourceStream> {
        self.source.streams.get(self.source.streams.binary_search_by(|it| it.name.as_str().cmp(name)).ok()?)
    }

    /// Replaces what this server shows about the link. A state that has not changed keeps the time at which it began.
    fn publish_status(&self, entries: StatusEntries) {
        let now = self.links.local().now().as_nanos();
        let mut local_status = self.links.local_status.lock();
        let before = local_status.entries.remove(&self.link.name).unwrap_or_default();
        let before = before.iter().map(|StatusEntry { status, .. }| ((&status.stream, &status.state), status.since));
        let before = BTreeMap::from_iter(before);
        let shown = entries.0.into_iter().map(|(stream, StatusEntry { status, severity })| {
            let since = before.get(&(&stream, &status.state)).copied().unwrap_or(now);
            StatusEntry {
                status: LinkedStreamStatus { link: self.link.name.clone(), stream, since, ..status },
                severity,
            }
        });
        local_status.entries.insert(self.link.name.clone(), shown.collect());
    }
}

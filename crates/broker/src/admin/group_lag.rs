//! Measures how far consumer groups are behind. The server that keeps a position measures it, so groups without members
//! count too. It measures only when it is asked, and reads the oldest messages only if their ages are wanted.
//!
//! A group has a lag in every partition of its [streams](GroupView::streams). Without a position, all messages of the
//! partition count.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_groups::kafka::KafkaGroup;
use liftbridge_groups::view::{GroupView, MemberView};
use liftbridge_types::{BrokerId, Offset, PartitionId, StreamId};
use tokio::time::timeout;

use crate::broker::AdminCalls;
use crate::histories::{EndHistories, MeasuredLags, ReaderCounts};
use crate::peers::calls::{AskGroupStreams, OldestTimes, ReadPosition};
use crate::read::KeptPositions;
use crate::reports::{CommittedOffsets, GroupLag, GroupStream, KafkaGroupSize};
use crate::samples::{Reader, Reading};
use crate::streams::{CURSORS, LocalStream};

/// For this long a measurement is used again.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// The longest time for finding the positions.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The longest time for asking the other servers in which streams groups have positions.
const STREAMS_TIMEOUT: Duration = Duration::from_millis(500);
/// The most positions that one server measures.
const POSITIONS_MAX: usize = 20_000;

/// A group's position, before the end of its partition is known.
struct Position {
    group: String,
    is_kafka: bool,
    stream: Arc<LocalStream>,
    partition: PartitionId,
    /// `None` = the group has committed nothing there.
    next: Option<Offset>,
}

impl Position {
    fn key(&self) -> (StreamId, PartitionId) {
        (self.stream.id, self.partition)
    }

    fn to_read(&self) -> ReadPosition {
        ReadPosition { stream: self.stream.id, partition: self.partition, offset: self.next.unwrap_or_default() }
    }
}

/// What one measurement has found so far.
#[derive(Default)]
struct Found {
    positions: Vec<Position>,
    kafka_groups: Vec<KafkaGroupSize>,
    is_partial: bool,
}

impl AdminCalls<'_> {
    /// Measures the lag of the groups whose positions are kept here, for the next [`Self::show_metrics`]. If a leader
    /// does not answer, the last known end counts.
    #[boxed]
    pub async fn measure_group_lags(self) {
        let mut histories = self.node.histories.ends.lock().await;
        let now = self.node.replicas.clock.elapsed();
        if histories.measured_at.is_none_or(|at| now.saturating_sub(at) >= FRESH_FOR) {
            self.measure(&mut histories).await;
        }
    }

    /// The same, but only a measurement counts that begins after this call. The callers that wait for it share it.
    pub(super) async fn measure_group_lags_anew(self) {
        let count = || self.node.histories.measurement_count.load(Ordering::SeqCst);
        let before = count();
        let mut histories = self.node.histories.ends.lock().await;
        if count() == before || histories.measured_at.is_none() {
            self.measure(&mut histories).await;
        }
    }

    async fn measure(self, histories: &mut EndHistories) {
        // It stays unset if the caller leaves before the end.
        histories.measured_at = None;
        self.node.histories.measurement_count.fetch_add(1, Ordering::SeqCst);
        let clock = &self.node.replicas.clock;
        let Found { positions, kafka_groups, is_partial } = self.find_positions().await;
        let mut slowest: HashMap<(StreamId, PartitionId), Offset> = HashMap::new();
        for position in &positions {
            let next = position.next.unwrap_or_default();
            slowest.entry(position.key()).and_modify(|slowest| *slowest = next.min(*slowest)).or_insert(next);
        }
        histories.partitions.retain(|key, _| slowest.contains_key(key));
        let backlogs = self.node.ask_backlogs(positions.iter().map(Position::to_read).collect()).await;
        let now = clock.elapsed();
        let is_partial = is_partial || positions.len() == POSITIONS_MAX || backlogs.logs.len() < slowest.len();
        for (key, offsets) in &backlogs.logs {
            let Some(slowest) = slowest.get(key) else { continue };
            histories.partitions.entry(*key).or_default().note(offsets.messages(), now, *slowest);
        }
        let lags = positions.into_iter().filter_map(|position| {
            let history = histories.partitions.get(&position.key())?;
            let answered = backlogs.logs.get(&position.key()).copied();
            let times = backlogs.times_at(position.to_read());
            let Position { group, is_kafka, stream, partition, next } = position;
            let stream = stream.name.clone();
            let Range { start, end } = history.range()?;
            let behind_for = match times {
                OldestTimes::Known(times) => clock.now().since(times.stored_at),
                OldestTimes::NoMessage => Duration::ZERO,
                OldestTimes::Unknown => history.age_of(next.unwrap_or_default(), now),
            };
            // If the leader has not answered, the history has its last known ends. The log may have grown since.
            let last_known =
                CommittedOffsets { start, message_end: end, high_watermark: Offset::MAX, ..Default::default() };
            let log = answered.unwrap_or(last_known);
            let lag = self.node.lag(stream.as_str(), partition, &log, next);
            let skipped = end.since(next.unwrap_or_default().max(start)).saturating_sub(lag.unwrap_or(0));
            Some(GroupLag {
                group,
                is_kafka,
                stream,
                partition,
                position: next,
                start,
                end,
                behind_for,
                is_age_unknown: times == OldestTimes::Unknown || lag.is_none(),
                skipped,
                is_beyond_end: lag.is_none(),
            })
        });
        *self.node.histories.lags.lock() = Arc::new(MeasuredLags { lags: lags.collect(), kafka_groups, is_partial });
        histories.measured_at = Some(now);
    }

    /// The lags and the positions of the groups that are kept here, for the history.
    pub(super) async fn count_groups(self) -> BTreeMap<Reading, ReaderCounts> {
        let mut counts = BTreeMap::<_, ReaderCounts>::new();
        // Reading the positions would undo an operator's pause.
        let cursors = self.broker.agreed(CURSORS.name);
        if cursors.is_some_and(|stream| stream.partitions.iter().any(|partition| partition.paused)) {
            return counts;
        }
        let Found { positions, is_partial, .. } = self.find_positions().await;
        let logs = BTreeMap::from_iter(self.node.ask_committed(positions.iter().map(Position::key).collect()).await);
        // One server has all positions of a Kafka group, but those of the other groups are spread.
        let cut_at = positions.get(POSITIONS_MAX - 1);
        let lacks_spread_positions =
            is_partial || cut_at.is_some_and(|last| !last.is_kafka) || !self.has_coordinators_of_positions();
        let cut_group = cut_at.map(|last| &last.group);
        for position @ Position { group, is_kafka, stream, partition, next } in &positions {
            let is_whole = (*is_kafka || !lacks_spread_positions) && cut_group != Some(group);
            let log = logs.get(&position.key()).filter(|_| is_whole);
            let lag = log.and_then(|log| self.node.lag(stream.name.as_str(), *partition, log, *next));
            let reading = Reading { stream: stream.id, reader: Reader::group(group, *is_kafka) };
            // A takeover skips millions of offsets, which would look like a burst of work.
            let done = next.map(|next| self.node.count_of(stream.name.as_str(), *partition, &(Offset::ZERO..next)));
            counts.entry(reading).or_default().add(lag, done);
        }
        counts
    }

    /// The streams in which this server keeps positions of Liftbridge's own groups.
    pub(crate) async fn kept_group_streams(self) -> Vec<GroupStream> {
        let kept = self.broker.cursors().positions_of_groups(POSITIONS_MAX).await;
        let mut streams = Vec::new();
        for (group, view) in &kept.groups {
            let known = view.streams().into_iter().filter_map(|name| self.node.replicas.streams.get(name));
            streams.extend(known.map(|stream| GroupStream { group: group.clone(), stream: stream.id }));
        }
        streams
    }

    async fn find_positions(self) -> Found {
        let mut found = Found::default();
        let mut of_kafka = Found::default();
        let mut kept = KeptPositions::default();
        // After the timeout, the positions found so far count.
        let finding = async {
            kept = self.broker.cursors().positions_of_groups(POSITIONS_MAX).await;
            self.find_kafka_positions(&mut of_kafka).await;
        };
        found.is_partial = timeout(TIMEOUT, finding).await.is_err() || of_kafka.is_partial;
        if kept.covers_any() {
            found.is_partial |= !self.add_other_streams(&mut kept.groups).await;
        }
        for (group, view) in &kept.groups {
            let positions = self.positions_of(group, view, |stream, partition| kept.covers(group, stream, partition));
            found.positions.extend(positions.take(POSITIONS_MAX - found.positions.len()));
        }
        found.positions.extend(of_kafka.positions.into_iter().take(POSITIONS_MAX - found.positions.len()));
        Found { kafka_groups: of_kafka.kafka_groups, ..found }
    }

    /// The partitions in which this server measures the lag of a group. `covers` says whether it would know a position
    /// that the view lacks.
    fn positions_of(
        self,
        group: &str,
        view: &GroupView,
        covers: impl Fn(&str, PartitionId) -> bool + Copy,
    ) -> impl Iterator<Item = Position> {
        let streams = view.streams().into_iter().filter_map(|name| self.node.replicas.streams.get(name));
        streams.flat_map(move |stream| {
            let known = view.positions.get(stream.name.as_str());
            (0..stream.partitions.len()).filter_map(move |index| {
                let partition = stream.partitions.get(index)?.route().partition;
                let next =
                    known.and_then(|known| u64::try_from(*known.get(&partition.to_wire())?).ok()).map(Offset::new);
                let is_measured = next.is_some() || covers(stream.name.as_str(), partition);
                let stream = Arc::clone(&stream);
                is_measured.then(|| Position { group: group.to_owned(), is_kafka: false, stream, partition, next })
            })
        })
    }

    /// Adds the members, and the streams in which other servers keep positions: the positions of one group are spread
    /// over the partitions of `__cursors`. Returns whether all these servers have answered.
    async fn add_other_streams(self, groups: &mut BTreeMap<String, GroupView>) -> bool {
        let member = &self.node.member;
        let local = &self.node.replicas.streams;
        let agreed = Vec::from_iter(member.metadata.state().groups().iter().cloned());
        for group in agreed {
            groups.entry(group.id.to_string()).or_default().members = MemberView::all_of(&group);
        }
        let Some(cursors) = local.get(CURSORS.name) else { return true };
        let others =
            BTreeSet::from_iter(cursors.partitions.iter().filter_map(|it| it.leader()).filter(|it| *it != member.id));
        let ask =
            async |other: BrokerId| timeout(STREAMS_TIMEOUT, member.ask(&other, AskGroupStreams)).await.ok()?.ok();
        let answers = join_all(others.into_iter().map(ask)).await;
        let has_all = answers.iter().all(Option::is_some);
        for GroupStream { group, stream } in answers.into_iter().flatten().flatten() {
            let Some(stream) = local.get_by_id(stream) else { continue };
            groups.entry(group).or_default().positions.entry(stream.name.to_string()).or_default();
        }
        has_all
    }

    async fn find_kafka_positions(self, found: &mut Found) {
        let kafka = self.broker.kafka();
        let request = Authorized::internal(());
        for partition in kafka.led_group_partitions() {
            let listed = kafka.describe_groups(&request, partition, None).await;
            found.is_partial |= listed.is_err();
            for KafkaGroup { id, member_count, .. } in listed.unwrap_or_default() {
                if found.kafka_groups.len() == POSITIONS_MAX {
                    found.is_partial = true;
                    return;
                }
                let described = kafka.describe_groups(&request, partition, Some(&id)).await;
                found.is_partial |= described.is_err();
                for group in described.unwrap_or_default() {
                    let positions = self.positions_of(&id, &group.view, |_, _| true);
                    let positions = positions.map(|position| Position { is_kafka: true, ..position });
                    found.positions.extend(positions.take(POSITIONS_MAX - found.positions.len()));
                }
                found.kafka_groups.push(KafkaGroupSize { id, member_count });
            }
        }
    }
}

//! A server's work for consumers: it coordinates groups, keeps their positions, and gives partitions to members.
//! The decisions are made by the broker's own code. Here is a model of the async code around it, which asks and
//! waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_broker::{
    Circumstances, Coordinator, CursorError, CursorKeeper, CursorName, FetchAssignments, FetchAssignmentsError,
    FoundCursor, GroupAssignment, GroupReader, GroupReaders, LedLog, PartitionExtent, PartitionSight, Publish,
    PublishError, PublishOutcome, ReaderPlace, Record, SetCursor,
};
use liftbridge_commitlog::ReadError;
use liftbridge_metadata_raft::{ClusterState, Command, Partition};
use liftbridge_types::{AckPolicy, BrokerId, GroupId, LeaderEpoch, Message, Offset, PartitionId, group_of_cursor};
use parking_lot::Mutex;

use super::{Asked, Process};
use crate::simulation::cluster::words::{AboutPosition, CURSORS, Call, PartitionKey, PositionTold, Said, server};

/// How long a consumer may be silent.
pub(in crate::simulation::cluster) const CONSUMER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request about a position may wait, and how long it waits for another server to tell the end of a log.
const PATIENCE: Duration = Duration::from_secs(5);
const LOG_END_PATIENCE: Duration = Duration::from_secs(1);
/// How many bytes to read at once. This is little, so that reading positions takes several steps.
const READ_BYTES: usize = 600;

/// The state of consumer groups in one process.
#[derive(Debug)]
pub(super) struct Groups {
    coordinator: Coordinator,
    readers: Arc<GroupReaders>,
    keepers: BTreeMap<PartitionKey, Arc<Mutex<CursorKeeper>>>,
    waiting: Vec<Waiting>,
    /// The outcomes of storing positions, by request.
    stored: Arc<Mutex<BTreeMap<u64, PublishOutcome>>>,
    next_look: Duration,
}

/// A request about a position.
#[derive(Debug)]
struct Waiting {
    request: u64,
    about: AboutPosition,
    give_up_at: Duration,
    /// The leadership when the request came.
    under: Option<LeaderEpoch>,
    log_end: LogEnd,
    is_storing: bool,
}

/// The end of the partition that a position is in.
#[derive(Clone, Copy, Debug)]
enum LogEnd {
    NotAsked,
    Asked { until: Duration },
    Known(Option<Offset>),
}

impl Groups {
    pub(super) fn new(me: BrokerId) -> Self {
        Self {
            coordinator: Coordinator::new(me, CONSUMER_TIMEOUT),
            readers: Arc::default(),
            keepers: BTreeMap::new(),
            waiting: Vec::new(),
            stored: Arc::default(),
            next_look: Duration::ZERO,
        }
    }

    /// Drops the readers and positions of a partition that another server leads now.
    pub(super) fn let_go(&mut self, key: PartitionKey) {
        self.readers.send_away((key.stream, key.partition));
        self.keepers.remove(&key);
    }

    /// Takes another server's answer about the end of a log.
    pub(super) fn on_log_end(&mut self, request: u64, log_end: Option<Offset>) {
        if let Some(waiting) = self.waiting.iter_mut().find(|waiting| waiting.request == request) {
            waiting.log_end = LogEnd::Known(log_end);
        }
    }
}

impl Process {
    /// Applies a change of a group; `None` = any group may have changed.
    pub(super) fn follow_groups(&mut self, group: Option<&GroupId>) {
        let Some(state) = self.state() else { return };
        match group {
            Some(group) => self.groups.coordinator.follow(self.now, group, &state),
            None => self.groups.coordinator.follow_all(self.now, &state),
        }
        self.groups.readers.follow(&state, group);
    }

    /// Tells a member which partitions to read.
    pub(in crate::simulation::cluster) fn fetch_assignments(
        &self,
        fetch: &FetchAssignments,
    ) -> Result<GroupAssignment, FetchAssignmentsError> {
        let state = self.state().ok_or(FetchAssignmentsError::NotCoordinator)?;
        self.groups.coordinator.answer(self.now, &state, self.partitions.is_session_lapsed(), fetch)
    }

    /// Lets a member read a partition, if it may. Returns the partition and the member's place there.
    pub(in crate::simulation::cluster) fn begin_reading(
        &self,
        reader: &GroupReader,
        stream: &str,
        id: PartitionId,
    ) -> Option<(PartitionKey, ReaderPlace)> {
        let state = self.state().filter(|_| self.applied().get() >= reader.epoch.get())?;
        let agreed_stream = state.streams().get(stream)?;
        let stream_id = agreed_stream.id;
        let key = PartitionKey { stream: stream_id, partition: id };
        let is_led = self.partitions.look((stream_id, id))?.leads;
        // A server that is cut off cannot know how far other members have read.
        if self.partitions.is_session_lapsed()
            || !is_led
            || !self.leads(agreed(&state, key)?)
            || !reader.is_assigned(&state, stream, id)
        {
            return None;
        }
        let place = self.groups.readers.take((stream_id, id), &agreed_stream.name, reader.clone()).ok()?;
        Some((key, place))
    }

    /// Takes a request about a position that this server keeps.
    pub(in crate::simulation::cluster) fn ask_about_position(&mut self, request: u64, about: AboutPosition) {
        let give_up_at = self.now + PATIENCE;
        let (under, log_end) = (None, LogEnd::NotAsked);
        self.groups.waiting.push(Waiting { request, about, give_up_at, under, log_end, is_storing: false });
    }

    /// Removes silent members from their groups, and goes on with all open requests.
    pub(super) fn look_after_groups(&mut self) {
        if self.now >= self.groups.next_look
            && let Some(state) = self.state()
        {
            self.groups.next_look = self.now + self.groups.coordinator.interval();
            for leaving in self.groups.coordinator.silent(self.now, &state) {
                self.want_put_out(Command::LeaveGroup(leaving));
            }
        }
        for mut waiting in std::mem::take(&mut self.groups.waiting) {
            let late = CursorError::Late { partition: PartitionId::default() };
            let told = match self.pursue(&mut waiting) {
                Ok(None) if self.now < waiting.give_up_at => {
                    self.groups.waiting.push(waiting);
                    continue;
                }
                Ok(told) => told.unwrap_or(PositionTold::Refused(late)),
                Err(refusal) => PositionTold::Refused(refusal),
            };
            self.outbox.say(Said::Told { request: waiting.request, told });
        }
    }

    /// The end of a partition's log, if this server leads the partition.
    pub(super) fn led_log_end(&self, key: PartitionKey) -> Option<Offset> {
        let state = self.state().filter(|_| !self.partitions.is_session_lapsed())?;
        let sight = self.partitions.look((key.stream, key.partition))?;
        (sight.leads && self.leads(agreed(&state, key)?)).then_some(sight.log_end)
    }

    fn leads(&self, agreed: &Partition) -> bool {
        agreed.leader.as_ref() == Some(&self.id)
    }

    /// Goes on with a request as far as possible. `None` = it has to wait.
    fn pursue(&mut self, waiting: &mut Waiting) -> Result<Option<PositionTold>, CursorError> {
        if waiting.is_storing {
            let outcome = self.groups.stored.lock().remove(&waiting.request);
            let stored = outcome.transpose()?;
            return Ok(stored.map(|acked| PositionTold::Set { stored_at: Some(acked.offset) }));
        }
        let state = self.state().ok_or(CursorError::NoStream)?;
        let name = waiting.about.name().clone();
        let (key, led_under) = self.kept_here(&state, &name)?;
        let under = *waiting.under.get_or_insert(led_under);
        let Some(log_end) = self.log_end_for(waiting, &state) else { return Ok(None) };
        let Some(keeper) = self.positions_as_of_now(key) else { return Ok(None) };
        let around = Circumstances {
            agreed: self.applied(),
            stream: state.streams().get(&name.stream).map(|stream| stream.id),
            group: group_of_cursor(&name.cursor).and_then(|group| state.groups().get(group)).map(|group| &**group),
        };
        let turn = name.key();
        if !keeper.lock().take_turn(&turn) {
            return Ok(None);
        }
        let decided = match &waiting.about {
            AboutPosition::Fetch(fetch) => {
                let found = keeper.lock().find(&name, fetch.reader.as_ref(), &around);
                found.map(|position| (Some(FoundCursor { position, stream: around.stream }), None))
            }
            AboutPosition::Set(set) => {
                // All consumers in this simulation name the member that commits. So the broker does not need to
                // know which messages a member got.
                let extent = log_end.map(|log_end| PartitionExtent { log_end, given: None });
                keeper.lock().decide(set, extent.as_ref(), &around).map(|message| (None, message))
            }
        };
        match decided {
            Ok((_, Some(message))) if under == led_under => {
                waiting.is_storing = true;
                self.store_position(waiting.request, key, (keeper, turn), message);
                Ok(None)
            }
            decided => {
                keeper.lock().end_turn(&turn);
                match decided? {
                    (_, Some(_)) => Err(PublishError::NotLeader.into()),
                    (Some(found), None) => Ok(Some(PositionTold::Found(found))),
                    (None, None) => Ok(Some(PositionTold::Set { stored_at: None })),
                }
            }
        }
    }

    /// Stores a position. The turn ends when the outcome is known.
    fn store_position(
        &self,
        request: u64,
        key: PartitionKey,
        (keeper, turn): (Arc<Mutex<CursorKeeper>>, Bytes),
        message: Message,
    ) {
        let publish = Publish::new(CURSORS.into(), key.partition.to_wire(), message, AckPolicy::All);
        let stored = Arc::clone(&self.groups.stored);
        self.partitions.publish((key.stream, key.partition), publish, move |outcome| {
            keeper.lock().end_turn(&turn);
            stored.lock().insert(request, outcome);
        });
    }

    /// The partition that keeps a position, and the epoch of its leadership, if this server leads it.
    fn kept_here(&self, state: &ClusterState, name: &CursorName) -> Result<(PartitionKey, LeaderEpoch), CursorError> {
        let stream = state.streams().get(CURSORS).ok_or(CursorError::NoStream)?;
        let number = u32::try_from(name.kept_in(stream.partitions.len())).unwrap_or(u32::MAX);
        let partition = PartitionId::new(number).ok_or(CursorError::NoStream)?;
        let key = PartitionKey { stream: stream.id, partition };
        let agreed = agreed(state, key).filter(|agreed| self.leads(agreed) && !self.partitions.is_session_lapsed());
        let agreed = agreed.filter(|_| self.replicas.contains_key(&key)).ok_or(CursorError::NotLeader { partition })?;
        Ok((key, agreed.leader_epoch))
    }

    /// The end of the partition that a new position is in. `None` = not known yet.
    fn log_end_for(&mut self, waiting: &mut Waiting, state: &ClusterState) -> Option<Option<Offset>> {
        let AboutPosition::Set(SetCursor { name, position: 0.., .. }) = &waiting.about else { return Some(None) };
        let log_end = match waiting.log_end {
            LogEnd::Known(log_end) => log_end,
            LogEnd::Asked { until } if self.now < until => return None,
            LogEnd::Asked { .. } => None,
            LogEnd::NotAsked => {
                let stream = state.streams().get(&name.stream).zip(PartitionId::from_wire(name.partition));
                let key = stream.map(|(stream, partition)| PartitionKey { stream: stream.id, partition });
                match key.and_then(|key| Some((key, agreed(state, key)?.leader.clone()))) {
                    None => Some(Offset::ZERO),
                    Some((_, None)) => None,
                    Some((key, Some(leader))) if leader == self.id => self.led_log_end(key),
                    Some((key, Some(leader))) => {
                        waiting.log_end = LogEnd::Asked { until: self.now + LOG_END_PATIENCE };
                        let asked = Asked::LogEnd { request: waiting.request };
                        self.call(server(&leader), Call::LogEnd(key), asked);
                        return None;
                    }
                }
            }
        };
        waiting.log_end = LogEnd::Known(log_end);
        Some(log_end)
    }

    /// The positions in a partition that this server leads, with all committed records taken in. `None` = not
    /// available yet.
    fn positions_as_of_now(&mut self, key: PartitionKey) -> Option<Arc<Mutex<CursorKeeper>>> {
        let new = || Arc::new(Mutex::new(CursorKeeper::new(key.partition)));
        let shared = Arc::clone(self.groups.keepers.entry(key).or_insert_with(new));
        let sight = self.partitions.look((key.stream, key.partition)).filter(|sight| sight.leads)?;
        let PartitionSight { leadership, log_end, high_watermark, view, .. } = sight;
        let view = view?;
        let mut keeper = shared.lock();
        let committed = keeper.committed(LedLog { leadership, log_end, high_watermark })?;
        while keeper.next() < committed {
            let next = keeper.next();
            match view.reader(next.max(view.log_start())).read(committed, READ_BYTES) {
                Ok(batches) => {
                    let end = batches.last().map_or(committed, |batch| batch.header().end_offset());
                    let records = batches.iter().flat_map(|batch| batch.records()).filter_map(Result::ok);
                    let is_new = |record: &Record| next <= record.offset && record.offset < committed;
                    keeper.take_in(&records.filter(is_new).collect::<Vec<_>>());
                    keeper.reach(end.min(committed));
                }
                Err(ReadError::Damaged { offsets, .. }) => {
                    keeper.pass_damage(offsets.end);
                    self.partitions.on_damage((key.stream, key.partition), offsets);
                }
                // The disk fails, so the request has to wait for another attempt.
                Err(_) => return None,
            }
        }
        drop(keeper);
        Some(shared)
    }
}

fn agreed(state: &ClusterState, key: PartitionKey) -> Option<&Partition> {
    state.streams().iter().find(|stream| stream.id == key.stream)?.partition(key.partition)
}

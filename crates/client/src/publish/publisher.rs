//! Chooses the way for each partition: the publish stream to a broker, or a lane that sends batches. The messages of a
//! partition stay in order.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use liftbridge_proto::api as wire;
use liftbridge_types::{AckPolicy, Compression, PartitionId};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tonic::Code;
use tracing::debug;

use crate::cluster::{Address, Router};
use crate::convert;
use crate::error::{CallError, PublishError};
use crate::idempotence::{Identity, Losses};
use crate::publish::atomic::IdleIdentities;
use crate::publish::batch_lane::{BatchLane, Destination, LaneEnd, suits_batches};
use crate::publish::publish_stream::{PublishStream, Unsent};
use crate::publish::route::Route;
use crate::publish::window::Window;
use crate::publish::{AckFuture, Outgoing, Partitioner, Partitioning};

/// How many partitions are remembered. At this number the client forgets those without an outstanding message.
const ROUTES_MAX: usize = 10_000;
/// How many partitions may have a lane, or a stream that stands in for one. A window that is spread over more
/// partitions leaves few messages for each batch, so further partitions share the stream to their leader.
const LANES_MAX: usize = 64;

/// Whether the caller publishes further messages before it waits for the ack. Only then a message may open a lane. For
/// a message that is alone, the begin of the lane's call would add a round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Company {
    Alone,
    OneOfMany,
}

/// The way of a partition's next message.
enum Line {
    Stream(Arc<PublishStream>, Route),
    Lane(Arc<BatchLane>),
}

/// A lane that takes messages. When this is dropped, the lane ends after its messages.
#[derive(Debug)]
struct OpenLane {
    lane: Arc<BatchLane>,
    task: Option<JoinHandle<()>>,
}

impl Drop for OpenLane {
    fn drop(&mut self) {
        self.lane.end_soon();
    }
}

#[derive(Debug)]
struct Assigned {
    stream: Arc<PublishStream>,
    route: Route,
}

impl Assigned {
    fn is_binding(&self) -> bool {
        self.route.is_shared() && !self.stream.is_over()
    }

    fn is_standing_in(&self) -> bool {
        self.stream.is_stand_in() && !self.stream.is_over()
    }
}

/// The part of a client that publishes.
///
/// Invariant: while a message of a partition is outstanding on a working stream, the partition's next message takes
/// the same stream. This is true even if the leader has moved: the broker then forwards the message. So messages are
/// stored in the order of the calls, if each call is awaited before the next. When a stream finds that other brokers
/// lead, it ends after its messages, and the next messages wait for that.
///
/// A partition gets a lane only while it has no message on a stream. Then all its messages take the lane. When the lane
/// ends, its messages and the partition move to a stream in one step, under the lock of `lines`. So the
/// messages of a partition get their sequences in one place at a time, in the order in which they are sent.
#[derive(Debug)]
pub(crate) struct Publisher {
    router: Arc<Router>,
    window: Window,
    lines: Arc<Mutex<Lines>>,
    identity: Identity,
    idle_identities: IdleIdentities,
    /// The publishers of the client's producers with a name. They are closed together with this one.
    named: Mutex<Vec<Weak<Publisher>>>,
}

#[derive(Debug, Default)]
struct Lines {
    streams: Vec<Arc<PublishStream>>,
    assigned: HashMap<String, BTreeMap<PartitionId, Assigned>>,
    assigned_count: usize,
    lanes: Vec<OpenLane>,
    closed: bool,
}

impl Publisher {
    pub(crate) fn new(router: Arc<Router>) -> Self {
        Self::with_identity(Identity::unnamed(Arc::clone(&router), Losses::default()), router)
    }

    fn with_identity(identity: Identity, router: Arc<Router>) -> Self {
        let window = Window::new(router.limits().window);
        let (idle_identities, named) = (IdleIdentities::default(), Mutex::default());
        Self { router, window, lines: Arc::default(), identity, idle_identities, named }
    }

    /// The publisher of a producer with a name. It has its own lines, because its messages have their own sequences.
    pub(crate) async fn open_named(&self, name: &str) -> Result<Arc<Self>, CallError> {
        let identity = Identity::open_named(Arc::clone(&self.router), name).await?;
        let publisher = Arc::new(Self::with_identity(identity, Arc::clone(&self.router)));
        let mut named = self.named.lock();
        named.retain(|known| known.strong_count() > 0);
        named.push(Arc::downgrade(&publisher));
        publisher.lines.lock().closed = self.check_open().is_err();
        Ok(publisher)
    }

    pub(super) fn router(&self) -> &Arc<Router> {
        &self.router
    }

    pub(super) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(super) fn idle_identities(&self) -> &IdleIdentities {
        &self.idle_identities
    }

    pub(super) fn check_open(&self) -> Result<(), PublishError> {
        if self.lines.lock().closed { Err(PublishError::Closed) } else { Ok(()) }
    }

    /// The window of publishes that do not use a producer.
    pub(crate) fn window(&self) -> &Window {
        &self.window
    }

    /// Hands a message to the stream or lane of its partition. Opens one if there is none or if it has ended.
    pub(crate) async fn send(
        &self,
        stream: &str,
        mut message: Outgoing,
        window: &Window,
        company: Company,
    ) -> Result<AckFuture, PublishError> {
        if self.identity.named_id().is_some() {
            message.ack_policy = AckPolicy::All;
            if self.identity.is_fenced() {
                return Ok(AckFuture::failed(PublishError::Fenced));
            }
        } else if message.sequence.is_some() {
            let message = "only the messages of a producer with a name can have a sequence".to_owned();
            return Ok(AckFuture::failed(PublishError::BadRequest { message }));
        }
        let place = window.enter(message.payload_bytes()).await?;
        let Some(partition) = self.partition(stream, &message).await.map_err(PublishError::unsent)? else {
            return Ok(AckFuture::failed(PublishError::no_stream(stream)));
        };
        let (repeats, sequence) = (message.repeats, message.sequence);
        let request = convert::publish_request(stream, partition, message);
        let mut unsent = Unsent { request, place, repeats, sequencer: None, sequence };
        loop {
            let sent = match self.line(partition, &mut unsent, company).await? {
                Line::Stream(stream, route) => stream.send(unsent, route).await,
                Line::Lane(lane) => lane.send(unsent).map_err(|given_back| *given_back),
            };
            match sent {
                Ok(ack) => return Ok(ack),
                // The line has ended: it had nothing to do, or the broker refused it. The next round finds another one.
                Err(given_back) => unsent = given_back,
            }
        }
    }

    /// The partition of a message. `None` if that depends on the stream, and there is no such stream. A guess could put
    /// the message into the wrong partition of a stream that is being created.
    async fn partition(&self, stream: &str, message: &Outgoing) -> Result<Option<PartitionId>, CallError> {
        if matches!(message.partitioner, None | Some(Partitioner::Fixed(_))) {
            return Ok(Some(message.partition_in(Partitioning::default())));
        }
        let Some(stream) = self.router.stream_of_any_broker(stream).await? else { return Ok(None) };
        Ok(Some(message.partition_in(stream.partitioning())))
    }

    /// The line that the partition is bound to, or else one to its leader. Gives an idempotent message its sequencer.
    async fn line(&self, partition: PartitionId, unsent: &mut Unsent, company: Company) -> Result<Line, PublishError> {
        let Unsent { request, sequencer, .. } = unsent;
        let bound = self.lines.lock().binding(&request.stream, partition)?;
        let lane_has_it = matches!(&bound, Some(Line::Lane(lane)) if lane.to.ack_policy == wire::AckPolicy::All);
        if request.ack_policy() == wire::AckPolicy::All && !lane_has_it {
            *sequencer = self.identity.sequencer(&request.stream, partition).await.map_err(PublishError::unsent)?;
        }
        if let Some(found) = bound {
            return Ok(found);
        }
        let stream = &unsent.request.stream;
        let address = Box::pin(self.router.publish_address(stream, partition)).await.map_err(PublishError::unsent)?;
        let mut lines = self.lines.lock();
        if let Some(found) = lines.binding(stream, partition)? {
            return Ok(found);
        }
        let standing_in = lines.assigned(stream, partition).filter(|assigned| assigned.is_standing_in());
        if let Some(Assigned { stream, route }) = standing_in.filter(|assigned| assigned.stream.leads_to(&address)) {
            return Ok(Line::Stream(Arc::clone(stream), route.clone()));
        }
        if company == Company::OneOfMany
            && let Some(to) = self.lane_destination(partition, unsent, &address)
            && lines.may_open_lane_to(&address)
        {
            let lane = Arc::new(BatchLane::new(Arc::clone(&self.router), to, unsent.sequencer.clone()));
            let task = tokio::spawn(run_lane(Arc::clone(&lane), Arc::clone(&self.router), Arc::downgrade(&self.lines)));
            lines.lanes.push(OpenLane { lane: Arc::clone(&lane), task: Some(task) });
            return Ok(Line::Lane(lane));
        }
        let is_shared_way =
            |line: &&Arc<PublishStream>| !line.is_stand_in() && line.leads_to(&address) && !line.is_over();
        let line = match lines.streams.iter().find(is_shared_way) {
            Some(line) => Arc::clone(line),
            None => lines.add(PublishStream::open(address, Arc::clone(&self.router))),
        };
        if !self.router.cache().is_led_from(stream, partition, &line.address()) {
            line.look_for_leader();
        }
        let route = Route::default();
        lines.assign(stream, partition, Assigned { stream: Arc::clone(&line), route: route.clone() });
        Ok(Line::Stream(line, route))
    }

    /// Where a lane would go that begins with this message. `None` if it cannot go to `address` in a batch.
    fn lane_destination(&self, partition: PartitionId, unsent: &Unsent, address: &Address) -> Option<Destination> {
        let (limits, request) = (self.router.limits(), &unsent.request);
        // The client's compression is only for streams that leave the choice to it. The server knows which these are.
        if !limits.uses_batches || limits.compression != Compression::NONE || !suits_batches(unsent) {
            return None;
        }
        if !self.router.batch_support().is_expected_at(address) {
            return None;
        }
        let known = self.router.cache().stream(&request.stream)?;
        let leader = self.router.cache().leader_in(&known, partition).ok().filter(|leader| leader == address)?;
        let (stream, subject) = (known.name.clone(), known.subject.clone());
        Some(Destination { stream, subject, partition, leader, ack_policy: request.ack_policy() })
    }

    /// Takes no more messages and waits until the streams have ended. Brokers end them when all messages are
    /// answered. The wait is limited by the ack timeout of the last message.
    pub(crate) async fn close(&self) {
        self.lines.lock().closed = true;
        let named: Vec<_> = self.named.lock().iter().filter_map(Weak::upgrade).collect();
        let all = named.iter().map(|publisher| &**publisher).chain([self]);
        futures_util::future::join_all(all.map(Self::close_lines)).await;
    }

    async fn close_lines(&self) {
        let lanes = {
            let mut lines = self.lines.lock();
            lines.closed = true;
            std::mem::take(&mut lines.lanes)
        };
        // Lanes first, because they may leave their messages to streams.
        let tasks: Vec<_> = lanes.into_iter().filter_map(|mut open| open.task.take()).collect();
        for task in tasks {
            // A lane ends by the deadline of its last message. If it has panicked, its publishers hear of it.
            let _ = task.await;
        }
        let streams = {
            let mut lines = self.lines.lock();
            lines.assigned.clear();
            std::mem::take(&mut lines.streams)
        };
        // The senders of the streams are dropped here, and that ends their calls.
        let ends = |stream: Arc<PublishStream>| Some((stream.last_deadline()?, stream.take_task()?));
        let tasks: Vec<_> = streams.into_iter().filter_map(ends).collect();
        for (deadline, task) in tasks {
            // Ignore the result: the task has ended, has panicked, or has taken too long.
            let _ = tokio::time::timeout_at(deadline, task).await;
        }
    }
}

/// Runs a lane, and then leaves its messages to a stream. They are still sent if the client is dropped.
async fn run_lane(lane: Arc<BatchLane>, router: Arc<Router>, lines: Weak<Mutex<Lines>>) {
    let LaneEnd { again: mut messages, trouble } = lane.carry().await;
    let Destination { stream, partition, leader, .. } = &lane.to;
    let lines = lines.upgrade().unwrap_or_default();
    let mut lines = lines.lock();
    lines.lanes.retain(|open| !Arc::ptr_eq(&open.lane, &lane));
    messages.extend(lane.close());
    lane.pass_on_sequencer(&mut messages);
    debug!(stream, %partition, ?trouble, left_count = messages.len(), "a lane is over");
    if trouble.as_ref().is_some_and(|trouble| trouble.code == Code::Unimplemented) {
        router.batch_support().note_missing_at(leader);
    }
    let trouble = trouble.filter(|trouble| trouble.retryable() || trouble.is_elsewhere());
    if trouble.is_some() {
        router.turn_away_from(leader);
    }
    if !messages.is_empty() {
        let route = Route::default();
        let stand_in = lines.add(PublishStream::stand_in(leader.clone(), router, (messages, &route), trouble));
        lines.assign(stream, *partition, Assigned { stream: stand_in, route });
    }
}

impl Lines {
    fn binding(&self, stream: &str, partition: PartitionId) -> Result<Option<Line>, PublishError> {
        if self.closed {
            return Err(PublishError::Closed);
        }
        let is_its_lane = |open: &&OpenLane| open.lane.to.partition == partition && open.lane.to.stream == stream;
        if let Some(open) = self.lanes.iter().find(is_its_lane) {
            return Ok(Some(Line::Lane(Arc::clone(&open.lane))));
        }
        let binding = self.assigned(stream, partition).filter(|assigned| assigned.is_binding());
        Ok(binding.map(|assigned| Line::Stream(Arc::clone(&assigned.stream), assigned.route.clone())))
    }

    fn assigned(&self, stream: &str, partition: PartitionId) -> Option<&Assigned> {
        self.assigned.get(stream)?.get(&partition)
    }

    fn may_open_lane_to(&self, address: &Address) -> bool {
        let live = || self.streams.iter().filter(|stream| !stream.is_over());
        // A batch could overtake messages that are not awaited.
        let must_follow =
            |stream: &Arc<PublishStream>| !stream.is_stand_in() && stream.leads_to(address) && stream.has_unwatched();
        self.lanes.len() + live().filter(|stream| stream.is_stand_in()).count() < LANES_MAX && !live().any(must_follow)
    }

    fn add(&mut self, stream: PublishStream) -> Arc<PublishStream> {
        let stream = Arc::new(stream);
        self.streams.retain(|stream| !stream.is_over());
        self.streams.push(Arc::clone(&stream));
        stream
    }

    fn assign(&mut self, stream: &str, partition: PartitionId, assigned: Assigned) {
        if self.assigned_count >= ROUTES_MAX {
            let is_needed =
                |_: &PartitionId, assigned: &mut Assigned| assigned.is_binding() || assigned.is_standing_in();
            self.assigned.values_mut().for_each(|partitions| partitions.retain(is_needed));
            self.assigned.retain(|_, partitions| !partitions.is_empty());
            self.assigned_count = self.assigned.values().map(BTreeMap::len).sum();
        }
        let before = self.assigned.entry(stream.to_owned()).or_default().insert(partition, assigned);
        self.assigned_count += usize::from(before.is_none());
    }
}

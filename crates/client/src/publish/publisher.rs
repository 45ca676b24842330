//! Chooses the publish stream for each partition. There is one stream per broker, and the messages of a partition
//! stay in order.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use liftbridge_types::PartitionId;
use parking_lot::Mutex;

use crate::cluster::Router;
use crate::convert;
use crate::error::{CallError, PublishError};
use crate::publish::publish_stream::{PublishStream, Unsent};
use crate::publish::route::Route;
use crate::publish::window::Window;
use crate::publish::{AckFuture, Outgoing, Partitioner};

/// How many partitions are remembered. At this number the client forgets those without an outstanding message.
const ROUTES_MAX: usize = 10_000;

#[derive(Debug)]
struct Assigned {
    stream: Arc<PublishStream>,
    route: Route,
}

impl Assigned {
    fn is_binding(&self) -> bool {
        self.route.is_shared() && !self.stream.is_over()
    }
}

/// The part of a client that publishes.
///
/// Invariant: while a message of a partition is outstanding on a working stream, the partition's next message takes
/// the same stream. This is true even if the leader has moved: the broker then forwards the message. So messages are
/// stored in the order of the calls, if each call is awaited before the next. When a stream finds that other brokers
/// lead, it ends after its messages, and the next messages wait for that.
#[derive(Debug)]
pub(crate) struct Publisher {
    router: Arc<Router>,
    window: Window,
    lines: Mutex<Lines>,
}

#[derive(Debug, Default)]
struct Lines {
    streams: Vec<Arc<PublishStream>>,
    assigned: HashMap<String, BTreeMap<PartitionId, Assigned>>,
    assigned_count: usize,
    closed: bool,
}

impl Publisher {
    pub(crate) fn new(router: Arc<Router>) -> Self {
        let window = Window::new(router.limits().window);
        Self { router, window, lines: Mutex::default() }
    }

    /// The window of publishes that do not use a producer.
    pub(crate) fn window(&self) -> &Window {
        &self.window
    }

    /// Hands a message to the stream of its partition. Opens a stream if there is none or if it has ended.
    pub(crate) async fn send(
        &self,
        stream: &str,
        message: Outgoing,
        window: &Window,
    ) -> Result<AckFuture, PublishError> {
        let place = window.enter(message.payload_bytes()).await?;
        let Some(partition) = self.partition(stream, &message).await.map_err(PublishError::unsent)? else {
            return Ok(AckFuture::failed(PublishError::no_stream(stream)));
        };
        let repeats = message.repeats;
        let mut unsent = Unsent { request: convert::publish_request(stream, partition, message), place, repeats };
        loop {
            let (line, route) = self.line(stream, partition).await?;
            match line.send(unsent, route).await {
                Ok(ack) => return Ok(ack),
                // The stream has ended: it had nothing to do, or the broker refused it. The next round opens another
                // one.
                Err(given_back) => unsent = given_back,
            }
        }
    }

    /// The partition of a message. `None` if that depends on the stream, and there is no such stream. A guess could put
    /// the message into the wrong partition of a stream that is being created.
    async fn partition(&self, stream: &str, message: &Outgoing) -> Result<Option<PartitionId>, CallError> {
        if let Partitioner::Fixed(partition) = message.partitioner {
            return Ok(Some(partition));
        }
        let Some(stream) = self.router.stream_of_any_broker(stream).await? else { return Ok(None) };
        let key = message.key.as_deref().unwrap_or_default();
        Ok(Some(message.partitioner.choose(key, u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX))))
    }

    /// The stream that the partition is bound to, or else one to its leader.
    async fn line(&self, stream: &str, partition: PartitionId) -> Result<(Arc<PublishStream>, Route), PublishError> {
        if let Some(found) = self.lines.lock().binding(stream, partition)? {
            return Ok(found);
        }
        let address = self.router.publish_address(stream, partition).await.map_err(PublishError::unsent)?;
        let mut lines = self.lines.lock();
        if let Some(found) = lines.binding(stream, partition)? {
            return Ok(found);
        }
        let line = match lines.streams.iter().find(|line| line.leads_to(&address) && !line.is_over()) {
            Some(line) => Arc::clone(line),
            None => {
                let line = Arc::new(PublishStream::open(address, Arc::clone(&self.router)));
                lines.streams.retain(|line| !line.is_over());
                lines.streams.push(Arc::clone(&line));
                line
            }
        };
        if !self.router.cache().is_led_from(stream, partition, &line.address()) {
            line.look_for_leader();
        }
        let route = lines.assign(stream, partition, &line);
        Ok((line, route))
    }

    /// Takes no more messages and waits until the streams have ended. Brokers end them when all messages are
    /// answered. The wait is limited by the ack timeout of the last message.
    pub(crate) async fn close(&self) {
        let streams = {
            let mut lines = self.lines.lock();
            lines.closed = true;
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

impl Lines {
    fn binding(
        &self,
        stream: &str,
        partition: PartitionId,
    ) -> Result<Option<(Arc<PublishStream>, Route)>, PublishError> {
        if self.closed {
            return Err(PublishError::Closed);
        }
        let assigned = self.assigned.get(stream).and_then(|partitions| partitions.get(&partition));
        let binding = assigned.filter(|assigned| assigned.is_binding());
        Ok(binding.map(|assigned| (Arc::clone(&assigned.stream), assigned.route.clone())))
    }

    fn assign(&mut self, stream: &str, partition: PartitionId, line: &Arc<PublishStream>) -> Route {
        if self.assigned_count >= ROUTES_MAX {
            self.assigned.values_mut().for_each(|partitions| partitions.retain(|_, assigned| assigned.is_binding()));
            self.assigned.retain(|_, partitions| !partitions.is_empty());
            self.assigned_count = self.assigned.values().map(BTreeMap::len).sum();
        }
        let route = Route::default();
        let assigned = Assigned { stream: Arc::clone(line), route: route.clone() };
        let before = self.assigned.entry(stream.to_owned()).or_default().insert(partition, assigned);
        self.assigned_count += usize::from(before.is_none());
        route
    }
}

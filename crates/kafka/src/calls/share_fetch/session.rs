//! The session of one request: its epoch, and its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::{Queue, QueueWorker};
use liftbridge_kafka_codec::messages::share_fetch::Request;
use liftbridge_kafka_codec::{ErrorCode, Uuid};
use liftbridge_queues::{LeaveReason, StreamPartition};
use liftbridge_types::{NAME_BYTES_MAX, PartitionId};

use super::TopicIdPartition;
use crate::context::Context;
use crate::failure::Failure;
use crate::session::Client;
use crate::share_groups::{SessionKey, ShareSession};

pub(super) const OPEN_EPOCH: i32 = 0;
pub(super) const CLOSE_EPOCH: i32 = -1;
/// The memory of a session without partitions, and that of each partition.
const SESSION_BYTES: usize = 2048;
const PARTITION_BYTES: usize = 64;
/// The pause before a session is refused. Clients try again at once.
const REFUSAL_PAUSE: Duration = Duration::from_millis(100);

/// One request of a session.
pub(super) struct SessionRequest {
    context: Arc<Context>,
    key: SessionKey,
    pub(super) worker: Arc<QueueWorker>,
    pub(super) queue: Arc<Queue>,
}

/// The partitions of a topic that a client may read.
pub(super) struct ReadableTopic<'a> {
    client: &'a Client,
    topic: Result<(Arc<liftbridge_broker::AgreedStream>, Authorized<()>), ErrorCode>,
}

impl<'a> ReadableTopic<'a> {
    pub(super) fn of(client: &'a Client, id: Uuid) -> Self {
        let topic = client.topic_by_id(id).and_then(|stream| {
            let admitted = client.ask(Action::Subscribe, stream.name.as_str())?;
            Ok((stream, admitted))
        });
        Self { client, topic }
    }

    /// A partition that this server leads.
    pub(super) fn leader_partition(&self, index: i32) -> Result<StreamPartition, ErrorCode> {
        let (stream, admitted) = self.topic.as_ref().map_err(|code| *code)?;
        let led = self.client.broker().reading().led(admitted, stream.name.as_str(), index).map_err(Failure::from)?;
        let (stream, partition) = led.id();
        Ok(StreamPartition { stream, partition })
    }
}

impl SessionRequest {
    /// Checks the epoch of a request, and opens its session if it asks for that.
    pub(super) async fn begin(
        client: &Client,
        group: Option<String>,
        member: Option<String>,
        epoch: i32,
    ) -> Result<Self, Failure> {
        let is_valid = |id: &String| (1..=NAME_BYTES_MAX).contains(&id.len());
        let unnamed =
            || Failure::new(ErrorCode::INVALID_REQUEST, "the ids of a group and a member have 1 to 200 bytes");
        let group = group.filter(is_valid).ok_or_else(unnamed)?;
        let member = member.filter(is_valid).ok_or_else(unnamed)?;
        let admitted = client.ask(Action::JoinConsumerGroup, &group)?;
        let key = SessionKey { group, member, user: client.caller.owner().user_name().map(str::to_owned) };
        if epoch == OPEN_EPOCH
            && let Err(failure) = open(client, &admitted, &key).await
        {
            tokio::time::sleep(REFUSAL_PAUSE).await;
            return Err(failure);
        }

        let mut sessions = client.context.share_groups.sessions.lock();
        let session = sessions.get_mut(&key).ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
        if epoch != session.epoch && epoch != CLOSE_EPOCH {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH.into());
        }
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        let worker = Arc::clone(&session.worker);
        drop(sessions);

        // A config that was just set counts for this request.
        let queue = worker.queue();
        let queue = client.broker().queues().known(&key.group).filter(|newest| newest.id == queue.id).unwrap_or(queue);
        worker.follow(&queue);
        Ok(Self { context: Arc::clone(&client.context), key, worker, queue })
    }

    /// Closes the session if the request asks for that. As in Kafka, the attempts of its records count.
    pub(super) fn end(&self, epoch: i32) {
        if epoch == CLOSE_EPOCH {
            self.close(LeaveReason::Abandoned);
        }
    }

    pub(super) fn close(&self, leave_reason: LeaveReason) {
        self.worker.leave(leave_reason);
        self.context.share_groups.sessions.lock().remove(&self.key);
    }

    pub(super) fn lock_ms(&self) -> i32 {
        self.queue.settings().lock.as_millis().try_into().unwrap_or(i32::MAX)
    }

    /// Adds the partitions that a fetch names, and drops those that it forgets. The member reads those that it may and
    /// can. Returns the codes of the other ones.
    pub(super) fn choose_partitions(
        &self,
        client: &Client,
        request: &Request,
    ) -> Result<BTreeMap<TopicIdPartition, ErrorCode>, Failure> {
        let sessions = &self.context.share_groups.sessions;
        let ids = &self.context.topic_ids;
        let before =
            sessions.lock().get_mut(&self.key).map(|session| session.stream_partitions.clone()).unwrap_or_default();
        let mut wanted = BTreeSet::from_iter(
            before
                .iter()
                .map(|stream_partition| (ids.of(stream_partition.stream), stream_partition.partition.to_wire())),
        );
        for topic in &request.topics {
            wanted.extend(topic.partitions.iter().map(|partition| (topic.topic_id, partition.partition_index)));
        }

        for topic in &request.forgotten_topics_data {
            for index in &topic.partitions {
                wanted.remove(&(topic.topic_id, *index));
            }
        }

        let mut stream_partitions = BTreeSet::new();
        let mut read = Vec::new();
        let mut errors = BTreeMap::new();
        for of_topic in Vec::from_iter(wanted).chunk_by(|one, next| one.0 == next.0) {
            let readable = ReadableTopic::of(client, of_topic[0].0);
            for &named @ (topic, index) in of_topic {
                let led = readable.leader_partition(index);
                // A client names a partition only once. The session keeps one that this server may lead soon.
                let stream_partition = ids
                    .stream(topic)
                    .zip(PartitionId::from_wire(index))
                    .map(|(stream, partition)| StreamPartition { stream, partition });
                if !matches!(led, Err(ErrorCode::UNKNOWN_TOPIC_ID | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) {
                    stream_partitions.extend(stream_partition);
                }
                match led {
                    Ok(stream_partition) => read.push(stream_partition),
                    Err(code) => {
                        errors.insert(named, code);
                    }
                }
            }
        }

        self.worker.assign_partitions(read);
        let mut sessions = sessions.lock();
        let session = sessions.get_mut(&self.key).ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
        if !session.memory.try_resize(SESSION_BYTES + stream_partitions.len() * PARTITION_BYTES) {
            return Err(Failure::new(ErrorCode::SHARE_SESSION_LIMIT_REACHED, session.memory.refuse()));
        }
        session.stream_partitions = stream_partitions;
        Ok(errors)
    }
}

/// A session that replaces another one keeps its records.
async fn open(client: &Client, admitted: &Authorized<()>, key: &SessionKey) -> Result<(), Failure> {
    let queues = client.broker().queues();
    let share_groups = &client.context.share_groups;
    let owner = Some(client.caller.owner());
    let queue =
        queues.find(&key.group).await.map_err(|error| Failure::new(ErrorCode::SHARE_SESSION_NOT_FOUND, error))?;
    let full = |reason: &dyn std::fmt::Display| Failure::new(ErrorCode::SHARE_SESSION_LIMIT_REACHED, reason);
    let before = share_groups.sessions.lock().remove(key).filter(|before| before.worker.queue().id == queue.id);
    let connection = client.number;
    let epoch = OPEN_EPOCH;
    let stream_partitions = BTreeSet::new();
    let session = match before {
        Some(before) => ShareSession { connection, epoch, stream_partitions, ..before },
        None => {
            let memory = share_groups
                .memory
                .try_take(owner, SESSION_BYTES)
                .ok_or_else(|| full(&share_groups.memory.refuse(owner)))?;
            let _slot = client.caller.open_subscription().map_err(|refusal| full(&refusal))?;
            let worker = queues.join_for_partitions(admitted, &queue, &key.member).map_err(|error| full(&error))?;
            ShareSession { worker: Arc::new(worker), connection, epoch, stream_partitions, memory, _slot }
        }
    };
    share_groups.sessions.lock().insert(key.clone(), session);
    Ok(())
}

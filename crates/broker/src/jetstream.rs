//! The streams of JetStream's API, as the broker keeps them. The protocol is in `liftbridge-jetstream`, and the queues
//! behind its consumers are in `queues/consumers`.

mod removing;
mod retention;
mod upkeep;

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::{Command, JETSTREAM_LEVEL, LogIndex, Stream, TrimPartition};
use liftbridge_partition::{Partition, ReadClient, ReadContent, ReadFailure, ReadOutcome, WaitingRead};
use liftbridge_subject_index::{Erasure, NotLoaded, OffsetSet, SubjectIndex};
use liftbridge_types::{BrokerId, JetStreamSettings, Offset, PartitionId, StreamId, Timestamp};
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use crate::broker::JetStreamCalls;
use crate::errors::LevelNotReached;
use crate::jetstream_service::{JetStreamService, KeyPage, KeySearch};
use crate::peers::calls::AskJetStream;
use crate::streams::Purpose;

pub use removing::Purge;
pub use retention::SweepCause;
pub(crate) use upkeep::look_after_streams;

/// How long a question waits for the index. Its rebuild goes on without the question.
const INDEX_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one attempt waits for a message from the archive.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(1);

/// A stream cannot be asked now. It may be a moment later.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct JetStreamUnavailable(pub String);

impl JetStreamUnavailable {
    fn because(reason: impl ToString) -> Self {
        Self(reason.to_string())
    }
}

/// How long a question to a subject index may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexEffort {
    /// Its time has a small bound.
    Small,
    /// Its time grows with the stream, so it is a job of the compute pool.
    Large,
}

/// What a log has at an offset.
#[derive(Debug)]
pub enum StoredMessage {
    /// This message. It may have been removed a moment ago.
    Found(Record),
    /// Nothing any more.
    Gone,
    /// Bytes that cannot be read.
    Damaged,
}

impl JetStreamCalls<'_> {
    /// From now on, this service answers the other servers and publishes advisories.
    pub fn serve(self, service: Weak<dyn JetStreamService>) {
        let _ = self.node.jetstream.set(service);
    }

    /// Checks that all servers of the cluster know JetStream's streams.
    ///
    /// # Errors
    /// When some server is too old for them.
    pub fn check_level(self) -> Result<(), LevelNotReached> {
        self.broker.check_level(JETSTREAM_LEVEL)
    }

    /// The JetStream stream with this name, as far as this server knows now.
    pub fn stream(self, name: &str) -> Option<Arc<Stream>> {
        self.broker.agreed(name).filter(|stream| JetStreamSettings::are_in(&stream.overrides.topic_configs))
    }

    /// The same, but it waits a moment for a stream that another server has just created.
    #[boxed]
    pub async fn find_stream(self, name: &str) -> Option<Arc<Stream>> {
        self.node.replicas.hear_until(|| self.broker.agreed(name).is_some()).await;
        self.stream(name)
    }

    /// The time by the server's clock.
    pub fn now(self) -> Timestamp {
        self.node.replicas.clock.now()
    }

    /// All JetStream streams, by name.
    pub fn streams(self) -> Vec<Arc<Stream>> {
        let state = self.node.member.metadata.state();
        state.streams().iter().filter(|it| JetStreamSettings::are_in(&it.overrides.topic_configs)).cloned().collect()
    }

    /// Lists keys of a bucket. The caller has asked for the right to subscribe to its stream.
    ///
    /// # Errors
    /// When its leader gives no answer.
    pub async fn list_keys(self, owner: &Owner, search: KeySearch) -> Result<KeyPage, JetStreamUnavailable> {
        let service = self.node.jetstream_service();
        let service = service.ok_or_else(|| JetStreamUnavailable::because("the server is starting"))?;
        service.list_keys(owner, search).await.map_err(JetStreamUnavailable)
    }

    /// How far this server has followed the metadata.
    pub fn metadata_index(self) -> LogIndex {
        self.node.member.agreement.carried_out()
    }

    /// Returns when this server has followed the metadata beyond `index`. Never returns once the server has stopped.
    #[boxed]
    pub async fn until_metadata_beyond(self, index: LogIndex) {
        if self.node.member.agreement.carried_out_after(index).await.is_none() {
            std::future::pending::<()>().await;
        }
    }

    /// The server that leads a stream.
    pub fn leader_of(self, stream: StreamId) -> Option<BrokerId> {
        self.node.replicas.streams.get_by_id(stream)?.partitions.first()?.leader()
    }

    /// The other servers that run.
    pub fn other_servers(self) -> Vec<BrokerId> {
        let state = self.node.member.metadata.state();
        let running = state.brokers().iter().filter(|(id, broker)| !broker.fenced && *id != self.broker.id());
        running.map(|(id, _)| id.clone()).collect()
    }

    /// Asks the service on another server.
    ///
    /// # Errors
    /// When that gives no answer.
    #[boxed]
    pub async fn ask(self, server: &BrokerId, question: Bytes) -> Result<Bytes, JetStreamUnavailable> {
        let answer =
            self.node.member.ask(server, AskJetStream(question)).await.map_err(JetStreamUnavailable::because)?;
        answer.ok_or_else(|| JetStreamUnavailable(format!("server `{server}` is starting")))
    }

    pub(crate) async fn answer_here(self, question: Bytes) -> Option<Bytes> {
        Some(self.node.jetstream_service()?.answer(question).await)
    }

    /// Asks the index of a stream that this server leads. It has every message that was acknowledged before the call.
    ///
    /// # Errors
    /// When this server does not certainly lead the stream, or its index is being rebuilt.
    pub async fn ask_index<T: Send + 'static>(
        self,
        stream: StreamId,
        owner: Option<&Owner>,
        effort: IndexEffort,
        question: impl Fn(&SubjectIndex) -> Result<T, NotLoaded> + Send + Sync + 'static,
    ) -> Result<T, JetStreamUnavailable> {
        let question = Arc::new(question);
        // A search has no deadline. One that is given up would begin again, and so never end.
        let mut deadline = Instant::now() + INDEX_TIMEOUT;
        let too_late = |_| JetStreamUnavailable::because("the index of its subjects is being rebuilt");
        loop {
            let replica = timeout_at(deadline, self.leading_replica(stream)).await.map_err(too_late)??;
            let end = timeout_at(deadline, replica.refresh_index()).await.map_err(too_late)?;
            let end = end.map_err(JetStreamUnavailable::because)?;
            let question = Arc::clone(&question);
            // Another task may have begun the index anew since, or given it a removal record.
            let question =
                move |index: &SubjectIndex| (index.end() >= end && index.is_settled()).then(|| question(index));
            let began = Instant::now();
            let answer = match effort {
                IndexEffort::Small => replica.with_index(question).await,
                IndexEffort::Large => match replica.search_index(question).await {
                    Some(job) => self.node.compute.run(owner, job).await,
                    None => None,
                },
            };
            deadline += began.elapsed();
            match answer.flatten() {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(lack)) => {
                    let loaded = timeout_at(deadline, replica.load_into_index(lack)).await.map_err(too_late)?;
                    loaded.map_err(JetStreamUnavailable::because)?;
                }
                None => {}
            }
            timeout_at(deadline, tokio::task::yield_now()).await.map_err(too_late)?;
        }
    }

    /// Reads a message that the index has just named. It does so even if a newer one has replaced it since, because a
    /// reader of a busy key would otherwise never get a value.
    ///
    /// # Errors
    /// When the log cannot be read now.
    pub async fn read_message(
        self,
        stream: StreamId,
        offset: Offset,
        owner: Option<&Owner>,
    ) -> Result<StoredMessage, JetStreamUnavailable> {
        let replica = self.node.replicas.streams.replica(stream, PartitionId::default());
        let replica = replica.ok_or_else(|| JetStreamUnavailable::because("its leader is changing"))?;
        let request = WaitingRead {
            start: offset,
            bytes_max: 1,
            client: ReadClient::Unnamed,
            owner,
            content: ReadContent::ForCopy,
            archive_timeout: ARCHIVE_TIMEOUT,
        };
        let batch = match replica.read_if_cached(offset).await {
            Some(batch) => Some(batch),
            None => match Box::pin(replica.read_or_wait(request, ())).await {
                Ok(ReadOutcome::Ready(read, ())) => read.batches.into_iter().next(),
                Ok(ReadOutcome::Waited) => {
                    return Err(JetStreamUnavailable::because("it is on its way from the archive"));
                }
                Err(ReadFailure::OutOfRange) => return Ok(StoredMessage::Gone),
                Err(ReadFailure::Damaged(_)) => return Ok(StoredMessage::Damaged),
                Err(failure) => return Err(JetStreamUnavailable::because(failure)),
            },
        };
        let part = batch.map(|batch| batch.part(&(offset..offset.next()))).transpose();
        let record = part.map_err(JetStreamUnavailable::because)?.flatten().and_then(|part| part.records().next());
        let Some(record) = record.transpose().map_err(JetStreamUnavailable::because)? else {
            return Ok(StoredMessage::Gone);
        };
        replica.traffic().went_out(1, liftbridge_partition::record_bytes(&record) as u64);
        Ok(StoredMessage::Found(record))
    }

    #[boxed]
    async fn leading_replica(self, stream: StreamId) -> Result<Arc<Partition>, JetStreamUnavailable> {
        let no_leader = || JetStreamUnavailable::because("its leader is changing");
        let stream = self.node.replicas.streams.get_by_id(stream).ok_or_else(no_leader)?;
        let partition = stream.partitions.first().ok_or_else(no_leader)?;
        partition.wait_for_certain_replica().await;
        let replica = partition.replica_for(Purpose::Answer).ok_or_else(no_leader)?;
        // A new leader may not know yet all that its predecessor has committed.
        loop {
            let changed = replica.published_state().changed();
            let seen = replica.published_state().seen();
            if !seen.leads {
                return Err(no_leader());
            }
            if seen.high_watermark >= seen.led_from {
                break;
            }
            changed.await;
        }
        Ok(Arc::clone(replica))
    }

    /// Removes for good what the limits of a stream have hidden or replaced. This server must lead it. Call this around
    /// a change of the limits, or those messages would return after a restart.
    ///
    /// # Errors
    /// See [`Self::ask_index`]. Also when the cluster cannot commit the change.
    #[boxed]
    pub async fn store_limited(self, id: StreamId) -> Result<(), JetStreamUnavailable> {
        if self.ask_index(id, None, IndexEffort::Small, |index| Ok(index.unrecorded_bytes() > 0)).await? {
            self.remove(id, &OffsetSet::default(), Erasure::WhenWorthwhile).await?;
        }
        self.store_start(id).await
    }

    /// The same, but only for the limits of the whole stream.
    #[boxed]
    async fn store_start(self, id: StreamId) -> Result<(), JetStreamUnavailable> {
        let deleted = || JetStreamUnavailable::because("the stream is deleted");
        let local = self.node.replicas.streams.get_by_id(id).ok_or_else(deleted)?;
        // The epoch comes first. If the leadership changes while the index is read, the trim is refused.
        let leader_epoch = local.partitions.first().ok_or_else(deleted)?.leader_epoch();
        let replica = self.leading_replica(id).await?;
        let certain_start = move |index: &SubjectIndex| Ok((!replica.awaits_repair(index)).then(|| index.start()));
        let start = self.ask_index(id, None, IndexEffort::Small, certain_start).await?;
        let start = start.ok_or_else(|| JetStreamUnavailable::because("its log waits for a repair"))?;
        let stream = self.broker.agreed(local.name.as_str()).filter(|stream| stream.id == id);
        // What only the servers write to is trimmed with its source.
        let Some(stream) = stream.filter(|stream| !stream.overrides.topic_configs.has_inflow()) else { return Ok(()) };
        if stream.partitions.first().is_some_and(|partition| partition.trimmed_to < start) {
            let partition = stream.name_of(PartitionId::default());
            let trim = TrimPartition { partition, start, leader_epoch: Some(leader_epoch) };
            let uncommitted = |_| JetStreamUnavailable::because("the cluster cannot commit a change now");
            self.broker.reach(Command::TrimPartition(trim)).await.map_err(uncommitted)?;
        }
        Ok(())
    }
}

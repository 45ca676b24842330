//! The partitions of one stream, as one client may read them, wherever their leaders are.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Action, Limit};
use liftbridge_broker::{Fetch, FetchError, FetchGoal, Fetched, Isolation, Record, StartPosition, StreamOutline};
use liftbridge_gate::{GateSession, Slot};
use liftbridge_types::{Offset, PartitionId};
use tokio::time::{Instant, sleep};

use super::decoder::DecodeStep;
use super::position::PARTITIONS_MAX;
use super::request::ReadRequest;
use crate::context::{Api, Caller};
use crate::refusal::{Code, Refusal};

/// How many partitions are asked for their start at the same time.
pub(super) const LOOKUPS_AT_ONCE: usize = 16;
/// How long a read waits for a partition that cannot be read, for example during an election.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// How long after a failure a partition is tried again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// A partition can stay paused for days, so the pause grows up to this.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
/// How long one request to a leader waits for a message.
const WAIT_TIME: Duration = Duration::from_secs(20);
/// The same for archived messages. After it the reader learns whether the store has failed.
const ARCHIVE_WAIT_TIME: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Source {
    pub(super) caller: Caller,
    pub(super) stream: StreamOutline,
    pub(super) isolation: Isolation,
    gate_session: GateSession,
}

/// A read that may begin.
pub(super) struct Admitted {
    pub(super) source: Arc<Source>,
    pub(super) partitions: Range<u32>,
    /// Its place among the subscriptions of its user.
    pub(super) slot: Option<Slot>,
}

impl Source {
    /// Checks the client's rights and limits, and chooses the partitions.
    pub(super) async fn open(api: &Api, request: &ReadRequest) -> Result<Admitted, Refusal> {
        let caller = api.caller(&request.requester).await?;
        let stream = caller.outline(Action::Subscribe, &request.stream).await?;
        let slot = caller.gate.open_subscription()?;
        caller.wait_for_turn(Limit::Fetch).await?;
        let count = stream.partition_count;
        let partitions = match request.partition {
            Some(partition) if partition >= count => return Err(Refusal::no_partition(partition, count)),
            Some(partition) => partition..partition + 1,
            None if count > PARTITIONS_MAX => {
                return Err(Refusal::bad_parameter(format!(
                    "the stream has more than {PARTITIONS_MAX} partitions: name one with `partition`"
                )));
            }
            None => 0..count,
        };
        let gate_session = request.requester.gate_session()?.clone();
        Ok(Admitted {
            source: Arc::new(Self { caller, stream, isolation: request.isolation, gate_session }),
            partitions,
            slot,
        })
    }

    /// The next step of decoding these messages.
    pub(super) fn decode_step(&self, records: Arc<[Record]>, bytes_target: usize) -> DecodeStep<'_> {
        let memory = self.gate_session.with_allowance(self.caller.gate.claim_for_deliveries());
        DecodeStep { caller: &self.caller, stream: self.stream.name.as_str(), records, memory, bytes_target }
    }

    pub(super) async fn fetch(
        &self,
        partition: u32,
        start: StartPosition,
        goal: FetchGoal,
    ) -> Result<Fetched, Refusal> {
        let StreamOutline { name, id, partition_count, .. } = &self.stream;
        let known = PartitionId::new(partition).ok_or_else(|| Refusal::no_partition(partition, *partition_count))?;
        let fetch = self.caller.gate.admit(Fetch {
            stream: name.clone(),
            stream_id: *id,
            partition: known,
            start,
            goal,
            isolation: self.isolation,
        })?;
        self.caller.broker.reading().fetch(fetch).await.map_err(|error| match error {
            FetchError::NotFound => Refusal::deleted(),
            FetchError::Unavailable { reason } => {
                Refusal::unavailable(format!("partition {partition} cannot be read: {reason}"))
            }
        })
    }

    /// The offset at which a start is. It tries again until the `deadline`.
    pub(super) async fn find(
        &self,
        partition: u32,
        start: StartPosition,
        deadline: Instant,
    ) -> Result<Offset, Refusal> {
        loop {
            match self.fetch(partition, start, FetchGoal::Position).await {
                Err(refusal) if refusal.code == Code::Unavailable && Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await
                }
                found => return found.map(|fetched| fetched.start),
            }
        }
    }

    /// Waits for a while for the archived messages at `next`. The next read meets any error again.
    pub(super) async fn wait_for_archive(self: Arc<Self>, partition: u32, next: Offset) {
        if self.fetch(partition, at(next), FetchGoal::Wait(ARCHIVE_WAIT_TIME)).await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits until the partition has something to report at `next`. Pauses and changes of leaders only delay that.
    pub(super) async fn wait_for_news(self: Arc<Self>, partition: u32, next: Offset) -> Result<(), Refusal> {
        let mut pause = RETRY_PAUSE;
        loop {
            match self.fetch(partition, at(next), FetchGoal::Wait(WAIT_TIME)).await {
                Ok(fetched) if fetched.start != next || fetched.high_watermark > next => return Ok(()),
                Ok(_) => pause = RETRY_PAUSE,
                Err(refusal) if refusal.code == Code::Unavailable => {
                    sleep(pause).await;
                    pause = (2 * pause).min(RETRY_PAUSE_MAX);
                }
                Err(refusal) => return Err(refusal),
            }
        }
    }
}

pub(super) fn at(offset: Offset) -> StartPosition {
    StartPosition::Offset(offset.get().try_into().unwrap_or(i64::MAX))
}

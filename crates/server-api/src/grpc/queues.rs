//! Service `liftbridge.v1.Queues`.

mod convert;
mod work;

use std::time::{Duration, SystemTime};

use liftbridge_auth::Authorized;
use liftbridge_broker::{
    PutQueue, PutQueueMode, ReadDeadLetters, Replay, SeekQueue, SeekTo, StreamsChange, TAKE_MESSAGES_MAX, TAKE_WAIT_MAX,
};
use liftbridge_gate::{QueueRefusal, Taken};
use liftbridge_proto::v1::queues_server::Queues;
use liftbridge_proto::v1::{self, seek_queue_request::To};
use liftbridge_queues::QueueError;
use liftbridge_types::{LogPosition, Offset, QueueStart};
use tonic::{Request, Response, Status, Streaming};

use super::admission::Call;
use super::positions::parse_position;
use super::service::{ApiService, calls};
use super::status;

pub(super) const WORK_PATH: &str = "/liftbridge.v1.Queues/Work";
/// The most bytes of a request.
pub(super) const QUEUES_REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The most queues in one answer.
const LISTED_MAX: usize = 100;

calls! {
    impl Queues with "Work" work on_work(WorkRequest) -> WorkStream = work::Responses;
    "Take" take on_take(TakeRequest) -> TakeResponse;
    "Settle" settle on_settle(SettleRequest) -> SettleResponse;
    "PutQueue" put_queue on_put_queue(PutQueueRequest) -> QueueDefinition;
    "GiveQueue" give_queue on_give_queue(GiveQueueRequest) -> QueueDefinition;
    "RemoveQueue" remove_queue on_remove_queue(QueueRequest) -> RemoveQueueResponse;
    "ListQueues" list_queues on_list_queues(ListQueuesRequest) -> ListQueuesResponse;
    "DescribeQueue" describe_queue on_describe_queue(QueueRequest) -> DescribedQueue;
    "SeekQueue" seek_queue on_seek_queue(SeekQueueRequest) -> DescribedQueue;
    "CountJobs" count_jobs on_count_jobs(SeekQueueRequest) -> CountJobsResponse;
    "ListDeadLetters" list_dead_letters on_list_dead_letters(DeadLettersRequest) -> DeadLettersResponse;
    "ReplayDeadLetters" replay_dead_letters on_replay_dead_letters(DeadLettersRequest) -> DeadLettersResponse;
    "DiscardDeadLetters" discard_dead_letters on_discard_dead_letters(DeadLettersRequest) -> DeadLettersResponse;
}

fn refused(refusal: impl Into<QueueRefusal>) -> Status {
    match refusal.into() {
        QueueRefusal::Gate(refusal) => status::refused(refusal),
        // The code for a missing controller is one that only the Go server's clients know.
        QueueRefusal::Queue(QueueError::Metadata(cause)) => status::of(&QueueError::unavailable(cause)),
        QueueRefusal::Queue(error) => status::of(&error),
    }
}

fn position_of(to: Option<To>) -> Result<LogPosition, Status> {
    match to {
        Some(To::Offset(offset)) => Ok(LogPosition::Offset(Offset::new(offset))),
        // In this field a number alone is released as a Unix time.
        Some(To::Start(text)) => match QueueStart::parse(&text) {
            Some(start) => Ok(start.position_at(SystemTime::now().into())),
            None => parse_position(&text),
        },
        None => Err(status::invalid(&"the request names no position")),
    }
}

impl ApiService {
    async fn on_take(&self, call: Call<v1::TakeRequest>) -> Result<v1::TakeResponse, Status> {
        let (caller, v1::TakeRequest { queue, limit, wait_ms }) = call.into_parts();
        let wait = Duration::from_millis(wait_ms.into());
        if limit > TAKE_MESSAGES_MAX || wait > TAKE_WAIT_MAX {
            return Err(status::invalid(&format!("`limit` is at most {TAKE_MESSAGES_MAX}, and `wait_ms` a minute")));
        }
        let taking = self.lifetime.stopping.run_until_cancelled(caller.take(&self.broker, &queue, limit, wait)).await;
        let Taken { messages, lock } = taking.ok_or_else(work::stopping)?.map_err(refused)?;
        Ok(v1::TakeResponse {
            messages: messages.into_iter().map(convert::taken).collect(),
            lock_ms: super::convert::milliseconds(lock),
        })
    }

    async fn on_settle(&self, call: Call<v1::SettleRequest>) -> Result<v1::SettleResponse, Status> {
        let (caller, v1::SettleRequest { queue, outcomes }) = call.into_parts();
        let used = caller.use_queue(&self.broker, &queue).await.map_err(refused)?;
        let verdict = |wire: &v1::TicketOutcome| {
            Ok((wire.ticket.parse()?, convert::verdict(wire.outcome(), &wire.error, wire.delay_ms)?))
        };
        let verdicts = outcomes.iter().map(verdict).collect::<Result<_, QueueError>>().map_err(refused)?;
        let results = self.broker.queues().settle(&used, verdicts).await.map_err(refused)?;
        Ok(v1::SettleResponse { results: results.into_iter().map(convert::settle_result).collect() })
    }

    async fn on_put_queue(&self, call: Call<v1::PutQueueRequest>) -> Result<v1::QueueDefinition, Status> {
        let (caller, v1::PutQueueRequest { queue: name, creates, streams, settings }) = call.into_parts();
        let request = PutQueue {
            name,
            mode: if creates { PutQueueMode::New } else { PutQueueMode::Existing },
            settings: settings.into_iter().map(|(name, text)| (name, Some(text))).collect(),
            streams: if streams.is_empty() { StreamsChange::Add(streams) } else { StreamsChange::Replace(streams) },
        };
        Ok(convert::definition(&*caller.put_queue(&self.broker, &request, false).await.map_err(refused)?))
    }

    async fn on_give_queue(&self, call: Call<v1::GiveQueueRequest>) -> Result<v1::QueueDefinition, Status> {
        let (caller, v1::GiveQueueRequest { queue, owner }) = call.into_parts();
        Ok(convert::definition(&*caller.give_queue(&self.broker, &queue, &owner).await.map_err(refused)?))
    }

    async fn on_remove_queue(&self, call: Call<v1::QueueRequest>) -> Result<v1::RemoveQueueResponse, Status> {
        let (caller, wire) = call.into_parts();
        caller.remove_queue(&self.broker, &wire.queue).await.map(|()| v1::RemoveQueueResponse {}).map_err(refused)
    }

    async fn on_list_queues(&self, call: Call<v1::ListQueuesRequest>) -> Result<v1::ListQueuesResponse, Status> {
        let (caller, wire) = call.into_parts();
        let all = caller.list_queues(&self.broker).map_err(refused)?;
        let mut later = all.iter().skip_while(|queue| queue.name.as_str() <= wire.after.as_str());
        let queues = later.by_ref().take(LISTED_MAX).map(|queue| convert::definition(queue)).collect();
        Ok(v1::ListQueuesResponse { queues, has_more: later.next().is_some() })
    }

    async fn on_describe_queue(&self, call: Call<v1::QueueRequest>) -> Result<v1::DescribedQueue, Status> {
        let (caller, wire) = call.into_parts();
        caller.describe_queue(&self.broker, &wire.queue).await.map(convert::described).map_err(refused)
    }

    async fn on_seek_queue(&self, call: Call<v1::SeekQueueRequest>) -> Result<v1::DescribedQueue, Status> {
        let (caller, v1::SeekQueueRequest { queue, stream, partition, to }) = call.into_parts();
        let to = SeekTo::Position(position_of(to)?);
        let queue = caller.find_queue(&self.broker, &queue).await.map_err(refused)?;
        let stream = if stream.is_empty() { None } else { Some(stream) };
        let request = SeekQueue { queue: queue.clone(), stream, partition, to };
        let skipped_count = caller.seek_queue(&self.broker, request).await.map_err(refused)?;
        // A client that may move a queue may see where it is.
        let described = self.broker.queues().describe(&Authorized::internal(()), queue).await.map_err(refused)?;
        Ok(v1::DescribedQueue { skipped_jobs: Some(skipped_count), ..convert::described(described) })
    }

    async fn on_count_jobs(&self, call: Call<v1::SeekQueueRequest>) -> Result<v1::CountJobsResponse, Status> {
        let (caller, v1::SeekQueueRequest { queue, stream, partition, to }) = call.into_parts();
        let before = position_of(to)?;
        let counts = if queue.is_empty() {
            caller.count_jobs_in(&self.broker, &stream, partition, before).await
        } else {
            let queue = caller.find_queue(&self.broker, &queue).await.map_err(refused)?;
            let stream = if stream.is_empty() { None } else { Some(stream) };
            caller.count_jobs(&self.broker, &SeekQueue { queue, stream, partition, to: SeekTo::Position(before) }).await
        };
        let counts = counts.map_err(refused)?.into_iter().map(|count| convert::unfinished_jobs(&caller, &count));
        Ok(v1::CountJobsResponse { counts: counts.collect() })
    }

    async fn on_list_dead_letters(
        &self,
        call: Call<v1::DeadLettersRequest>,
    ) -> Result<v1::DeadLettersResponse, Status> {
        let (caller, wire) = call.into_parts();
        let filter = convert::filter(&wire)?;
        let from = convert::dead_letter_cursor(wire.from)?;
        caller.dead_letters(&self.broker, &wire.queue, filter, from).await.map(convert::dead_letters).map_err(refused)
    }

    async fn on_replay_dead_letters(
        &self,
        call: Call<v1::DeadLettersRequest>,
    ) -> Result<v1::DeadLettersResponse, Status> {
        let (caller, wire) = call.into_parts();
        let filter = convert::filter(&wire)?;
        let from = convert::dead_letter_cursor(wire.from)?;
        let queue = caller.find_queue(&self.broker, &wire.queue).await.map_err(refused)?;
        let request = Replay { letters: ReadDeadLetters { queue, filter, from }, if_gone: convert::if_gone(&wire) };
        caller.replay(&self.broker, request).await.map(convert::dead_letters).map_err(refused)
    }

    async fn on_discard_dead_letters(
        &self,
        call: Call<v1::DeadLettersRequest>,
    ) -> Result<v1::DeadLettersResponse, Status> {
        let (caller, wire) = call.into_parts();
        let filter = convert::filter(&wire)?;
        let from = convert::dead_letter_cursor(wire.from)?;
        let queue = caller.find_queue(&self.broker, &wire.queue).await.map_err(refused)?;
        let letters = ReadDeadLetters { queue, filter, from };
        caller.discard(&self.broker, letters).await.map(convert::dead_letters).map_err(refused)
    }
}

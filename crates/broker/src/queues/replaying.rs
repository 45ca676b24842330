//! Lists, replays and discards the dead letters of a queue. A replay redelivers the originals in this queue only, so
//! other queues and subscribers see nothing. Each call reads a bounded part of the dead letter stream.

mod counting;
mod redelivering;
mod scanning;
mod superseding;

use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::PartitionRoute;
use liftbridge_queues::{DeadLetter, OriginalMessage, QueueError, Reason};
use liftbridge_types::{Offset, PartitionId, Timestamp};
use thiserror::Error;

use self::scanning::ScanPurpose;
pub(super) use self::superseding::{LetterEnds, Redelivered};
use super::owners::OnBehalf;
use crate::access_follower::Principal;
use crate::broker::QueueCalls;

/// Read a part of the dead letters of a queue.
#[derive(Clone, Debug)]
pub struct ReadDeadLetters {
    /// The queue.
    pub queue: Arc<Queue>,
    /// Which letters count.
    pub filter: DeadLetterFilter,
    /// Where to go on.
    pub from: DeadLetterCursor,
}

/// Redeliver the messages of dead letters in their queue.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The letters.
    pub letters: ReadDeadLetters,
    /// What becomes of a letter whose original is gone.
    pub if_gone: IfGone,
}

/// What a replay does with a letter whose original is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfGone {
    /// The letter keeps waiting.
    Keep,
    /// It is published to the original's stream, for all readers, unless it could replace a newer value of its key.
    Publish,
    /// It is published even then.
    Overwrite,
}

/// Mark dead letters as handled without a replay. They stay in their stream.
#[derive(Clone, Debug)]
pub struct Discard(pub ReadDeadLetters);

/// Why a letter was not replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReplayObstacle {
    /// It needs [`IfGone::Publish`].
    #[error("its stream no longer has the original: a replay with `--publish` sends it to all readers again")]
    OriginalGone,
    /// It needs [`IfGone::Overwrite`].
    #[error(
        "its stream is compacted and may have a newer value of its key: a replay with `--overwrite` replaces that value"
    )]
    NewerValue,
    /// It was made without `dead-letter-body`.
    #[error("its stream no longer has the original, and the letter has no copy: it can only be discarded")]
    BodyLeftOut,
    /// Its stream was deleted, or taken out of the queue.
    #[error("its stream is deleted or is no stream of the queue: add that stream, or discard the letter")]
    NoStream,
    /// The check of the stream refuses it.
    #[error("it does not fit the schema of its stream: change the schema, or discard the letter")]
    SchemaMismatch,
    /// Its reason is `report`.
    #[error("it is a wrong report, and has no message to retry: it can only be discarded")]
    WrongReport,
}

/// Equal for all letters about one message. It has no id of a stream, because a restore changes those.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MessageIdentity {
    stream: String,
    partition: PartitionId,
    original: OriginalMessage,
}

impl MessageIdentity {
    fn of(stored: &StoredDeadLetter) -> Self {
        let origin = &stored.letter.origin;
        let original = OriginalMessage { offset: origin.offset, time: origin.time };
        Self { stream: origin.stream.clone(), partition: origin.partition, original }
    }
}

/// Which dead letters count. `None` = any.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeadLetterFilter {
    /// Their reason.
    pub reason: Option<Reason>,
    /// The earliest time at which they were stored.
    pub since: Option<Timestamp>,
    /// Their partition of the dead letter stream.
    pub partition: Option<i32>,
    /// Their offset there.
    pub offset: Option<Offset>,
    /// Whether those count that no longer wait: see [`StoredDeadLetter::is_replayed`].
    pub with_replayed: bool,
}

/// A position in the dead letter stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterCursor {
    /// The partition.
    pub partition: PartitionId,
    /// The offset.
    pub offset: Offset,
    /// The end of the partition when the calls reached it. So a replay ends even if its messages keep failing and add
    /// new letters.
    pub end: Option<Offset>,
}

/// One dead letter.
#[derive(Clone, Debug)]
pub struct StoredDeadLetter {
    /// Its partition.
    pub route: Arc<PartitionRoute>,
    /// It as a message.
    pub record: Record,
    /// What its headers say.
    pub letter: DeadLetter,
    /// Whether it no longer waits: it was replayed, discarded or superseded, or an earlier queue of this name made it.
    pub is_replayed: bool,
    /// After a replay: why it was left.
    pub obstacle: Option<ReplayObstacle>,
}

/// The result of one call.
#[derive(Clone, Debug, Default)]
pub struct DeadLetters {
    /// The letters that count. After a replay: those with an obstacle. After a discard: none.
    pub letters: Vec<StoredDeadLetter>,
    /// How many the queue will redeliver.
    pub replayed_count: u64,
    /// How many were published again.
    pub published_count: u64,
    /// How many were discarded.
    pub discarded_count: u64,
    /// `None` at the end.
    pub next: Option<DeadLetterCursor>,
}

impl QueueCalls<'_> {
    /// Lists dead letters.
    ///
    /// # Errors
    /// When the queue has no dead letter stream, or that cannot be read.
    #[boxed]
    pub async fn dead_letters(self, request: Authorized<ReadDeadLetters>) -> Result<DeadLetters, QueueError> {
        Ok(self.scan(request.request(), ScanPurpose::List).await?.found)
    }

    /// Replays dead letters for a client. A call that meets a failure after some letters ends early, and its cursor
    /// leads to the failed letter. A call that fails can be repeated.
    ///
    /// # Errors
    /// As for [`Self::dead_letters`], and when a partition has no room for more pending messages.
    #[boxed]
    pub async fn replay(
        self,
        request: Authorized<Replay>,
        client: Box<dyn Principal>,
    ) -> Result<DeadLetters, QueueError> {
        let on_behalf = OnBehalf(Some(client));
        let request = request.into_request();
        let broker = self.broker.clone();
        // A client that leaves must not end the replay between a redelivery and its mark.
        let replaying = tokio::spawn(async move { broker.queues().replay_part(&on_behalf, &request).await });
        replaying.await.map_err(QueueError::unavailable)?
    }

    /// Discards dead letters. A call that fails can be repeated.
    ///
    /// # Errors
    /// As for [`Self::dead_letters`].
    #[boxed]
    pub async fn discard(self, request: Authorized<Discard>) -> Result<DeadLetters, QueueError> {
        let Discard(request) = request.into_request();
        let broker = self.broker.clone();
        // A client that leaves while the lease is on its way must not hold up later calls.
        tokio::spawn(async move { broker.queues().discard_part(&request).await })
            .await
            .map_err(QueueError::unavailable)?
    }

    async fn discard_part(self, request: &ReadDeadLetters) -> Result<DeadLetters, QueueError> {
        let mut scan = self.scan(request, ScanPurpose::Mark).await?;
        self.check_not_moved(&request.queue, &scan.found.letters)?;
        for letter in std::mem::take(&mut scan.found.letters) {
            if scan.waiting.remove(&letter.record.offset) {
                scan.found.discarded_count += 1;
            }
        }
        self.save_marks(scan).await
    }
}

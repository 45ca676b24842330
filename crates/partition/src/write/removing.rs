//! The leader of a JetStream stream removes single messages, by a removal record.
//!
//! Such a record must name all that the messages before it have replaced or hidden, and only the index knows that. The
//! index has only committed messages. So publishers wait while the log settles and the record is committed. That also
//! lets the next publish be held against a stream without the removed messages.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_subject_index::{Erasure, OffsetSet, SubjectIndex};
use liftbridge_types::Offset;
use parking_lot::MutexGuard;
use tokio::time::timeout;

use crate::errors::{JetStreamRefusal, PublishError};
use crate::partition::Partition;
use crate::state::Core;
use crate::turn::{Command, Event};
use crate::write::proposal::Proposal;
use crate::write::publish_reply::PublishReply;
use crate::write::room_requests::RoomAnswer;

/// How long a removal waits for the log to settle, and for how long publishers wait for it at most.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Lets the publishes pass again when it is dropped.
struct KeptBack<'a>(&'a Arc<Partition>);

impl Drop for KeptBack<'_> {
    fn drop(&mut self) {
        let wake = self.0.mailbox.lock().let_publishes_pass(self.0.lingering());
        self.0.wake(wake);
    }
}

impl Partition {
    /// Removes the messages at these offsets, and records those that newer ones have replaced. It writes nothing if
    /// there are none of either kind. When it returns, no reader of this replica gets them any more.
    ///
    /// # Errors
    /// When this replica does not lead, or cannot commit now. The messages may be removed all the same.
    pub async fn remove(self: &Arc<Self>, offsets: &OffsetSet, erasure: Erasure) -> Result<(), PublishError> {
        let indexing = self.context.indexing.get().ok_or(JetStreamRefusal::IndexNotReady)?;
        let _removing = indexing.removing.lock().await;
        // If the replicas or the index are far behind, publishers need not wait for that.
        timeout(TIMEOUT, self.until_indexed()).await.map_err(|_| PublishError::NotCommitted)??;
        self.mailbox.lock().keep_publishes_back();
        let _kept_back = KeptBack(self);
        timeout(TIMEOUT, self.write_removal(offsets, erasure)).await.map_err(|_| PublishError::NotCommitted)?
    }

    /// Whether publishes wait for room. During a turn it says yes, instead of waiting for its end.
    pub(crate) fn may_wait_for_room(&self) -> bool {
        let has_none = |mut core: MutexGuard<'_, Core>| {
            core.state.replica().is_none_or(|replica| replica.open.waiting_for_room.is_empty())
        };
        self.jetstream_settings().is_some_and(|it| it.removes_finished()) && !self.core.try_lock().is_some_and(has_none)
    }

    /// Stores or refuses the publishes that have waited for room.
    pub async fn end_wait_for_room(self: &Arc<Self>, answer: RoomAnswer) {
        let Some(indexing) = self.context.indexing.get() else { return };
        // No message may come between the plan for a removal record and that record.
        let _removing = indexing.removing.lock().await;
        self.command(Command::EndWaitForRoom(answer)).await;
    }

    /// Whether nothing that this index has hidden or replaced may be made final now, because a repair of the log may
    /// bring back a removal record. A single replica gets no repair, and has to go on.
    pub fn awaits_repair(&self, index: &SubjectIndex) -> bool {
        index.may_have_taken_too_many() && self.has_removals() && self.published_state().is_replicated()
    }

    async fn write_removal(self: &Arc<Self>, offsets: &OffsetSet, erasure: Erasure) -> Result<(), PublishError> {
        self.command(Command::Drain).await;
        let end = self.until_indexed().await?;
        let plan = |index: &SubjectIndex| {
            let purged_to = self.context.indexing.get()?.purged_to();
            let start = purged_to.max(self.published_state().stored_start());
            (index.end() == end && !self.awaits_repair(index)).then(|| index.plan_removal(offsets, erasure, start))
        };
        let planned = self.with_index(plan);
        let records = planned.await.flatten().ok_or(JetStreamRefusal::IndexNotReady)?;
        let now = self.context.server.clock.elapsed();
        let mut outcomes = Vec::new();
        let propose = |(position, record)| {
            let (reply, outcome) = PublishReply::one();
            outcomes.push(outcome);
            Event::Publish(Proposal::of_removal(record, end.plus(position), reply, now))
        };
        self.post_events(Vec::from_iter((0..).zip(&records).map(propose)));
        for outcome in outcomes {
            outcome.await.unwrap_or(Err(PublishError::Closed))?;
        }
        self.until_indexed().await.map(drop)
    }

    /// Waits until all that the log has now is committed and in the index. Returns the end of that.
    ///
    /// # Errors
    /// When this replica does not lead, or its log cannot be read.
    pub async fn until_indexed(self: &Arc<Self>) -> Result<Offset, PublishError> {
        let end = self.published_state().seen().log_end;
        loop {
            let mut changed = pin!(self.published_state().changed());
            changed.as_mut().enable();
            let seen = self.published_state().seen();
            if !seen.leads {
                return Err(PublishError::NotLeader);
            }
            if seen.high_watermark >= end {
                break;
            }
            changed.await;
        }
        self.refresh_index().await.map_err(|_| JetStreamRefusal::IndexNotReady)?;
        Ok(end)
    }
}

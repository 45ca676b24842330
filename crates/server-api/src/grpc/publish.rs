//! The call `Publish`: one message and one answer.

use std::time::Duration;

use liftbridge_auth::Limit;
use liftbridge_broker::{AckInbox, Acked, Publish, PublishError, PublishOutcome, PublishReply};
use liftbridge_gate::{Caller, NeedsRights, Protocol};
use liftbridge_listener::{StoredContext, deadline};
use liftbridge_proto::api;
use liftbridge_types::{AckPolicy, duration_text};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::Status;

use super::admission::{Call, admit, timeout_of_publish};
use super::convert::{InvalidRequest, ReplyTo};
use super::{ApiService, convert, status};

/// How long a publish waits for its outcome if the caller has set no deadline. Some client libraries set none and
/// would wait forever. This is longer than it takes to replace a lost leader (2 s), and as long as the Go and Rust
/// clients wait for an ack.
const ACK_WAIT_MAX: Duration = Duration::from_secs(5);

impl ApiService {
    pub(super) async fn on_publish(
        &self,
        call: Call<api::PublishRequest>,
    ) -> Result<(api::PublishResponse, Duration), Status> {
        self.publish_and_answer(call, |wire| convert::publish(wire).map_err(|(error, _)| error)).await
    }

    /// Publishes what `read` makes of a request. Returns the answer, and how long a quota has delayed it.
    pub(super) async fn publish_and_answer<T>(
        &self,
        Call { caller, request }: Call<T>,
        read: impl FnOnce(T) -> Result<(Publish, ReplyTo), InvalidRequest>,
    ) -> Result<(api::PublishResponse, Duration), Status> {
        let _waits = self.lifetime.publishes.token();
        let deadline = deadline(request.metadata())?;
        let has_deadline = deadline.is_some();
        let compression = convert::wanted_compression(request.metadata()).map_err(|error| status::invalid(&error))?;
        let context = StoredContext::of(request.metadata().as_ref());
        let (mut publish, reply_to) = read(request.into_inner()).map_err(|error| status::invalid(&error))?;
        publish.compression = compression;
        context.add_to(&mut publish.message, self.broker.message_bytes_max());
        let policy = publish.ack_policy;
        let publish = admit(&caller, publish)?;
        let bytes = publish.request().payload_bytes();
        let delay = self.wait_to_publish(&caller, (publish.request(), bytes), &reply_to, deadline).await?;
        let (reply, outcome) = PublishReply::one();
        // A refusal must come before the wait ends, or its reason would be lost.
        let broker = if has_deadline { self.broker.clone() } else { self.broker.answering_within(ACK_WAIT_MAX) };
        let handing_over = broker.publishing().publish_with_acks(publish, reply, ack_inbox(&reply_to, None, policy));
        let counters = Protocol::Grpc.publishes();
        let wait = counters.begin_wait();
        let acked = if policy == AckPolicy::None {
            handing_over.await;
            refused_at_once(outcome)
        } else {
            let heard = async {
                handing_over.await;
                self.heard(outcome).await
            };
            in_time(has_deadline, heard).await?.map(Some)
        };
        wait.end();
        match &acked {
            Ok(_) => counters.count_ok(1),
            Err(error) => counters.count_refused(error, 1),
        }
        let (ack, async_error) = match acked {
            Ok(None) => (None, None),
            Ok(Some(acked)) => (Some(convert::ack(&acked, policy, reply_to)), status::duplicate(&acked)),
            Err(error) => (None, Some(status::of_stamp(&error).ok_or_else(|| status::publish(&error))?)),
        };
        Ok((api::PublishResponse { ack, async_error, correlation_id: String::new() }, delay))
    }

    /// Checks the inbox of a message that has passed the gate, and waits until the client's quota lets its bytes pass.
    /// Returns how long that has taken.
    pub(super) async fn wait_to_publish(
        &self,
        caller: &Caller,
        (publish, bytes): (&impl NeedsRights, usize),
        reply_to: &ReplyTo,
        deadline: Option<Instant>,
    ) -> Result<Duration, Status> {
        if !reply_to.ack_inbox.is_empty() {
            caller.admit_inbox(&reply_to.ack_inbox).map_err(status::refused)?;
        }
        let turn = caller.wait_for_turn(Limit::Produce, bytes as u64, timeout_of_publish(deadline));
        let delay = tokio::select! {
            biased;
            delay = turn => delay.map_err(status::refused)?,
            () = self.lifetime.stopping.cancelled() => return Err(status::publish(&PublishError::ShuttingDown)),
        };
        if !delay.is_zero() {
            caller.confirm(publish).map_err(status::refused)?;
        }
        Ok(delay)
    }

    /// Waits for the outcome of the message, for as long as the server runs.
    async fn heard(&self, outcome: oneshot::Receiver<PublishOutcome>) -> PublishOutcome {
        match self.lifetime.giving_up.run_until_cancelled(outcome).await {
            Some(outcome) => outcome.unwrap_or(Err(PublishError::Closed)),
            None => Err(PublishError::Stopped),
        }
    }
}

/// The inbox that the publisher has named for its acks. It gets the ack in addition to the answer to the call.
pub(super) fn ack_inbox(reply_to: &ReplyTo, subject: Option<String>, ack_policy: AckPolicy) -> Option<AckInbox> {
    if reply_to.ack_inbox.is_empty() {
        return None;
    }
    let ReplyTo { correlation_id, ack_inbox: inbox } = reply_to.clone();
    Some(AckInbox { inbox, correlation_id, subject, ack_policy })
}

/// Waits for `outcome`. The caller's deadline limits the wait, or [`ACK_WAIT_MAX`] if the caller has set none.
pub(super) async fn in_time<T>(has_deadline: bool, outcome: impl Future<Output = T>) -> Result<T, Status> {
    if has_deadline {
        return Ok(outcome.await);
    }
    tokio::time::timeout(ACK_WAIT_MAX, outcome).await.map_err(|_| status::unacknowledged(&duration_text(ACK_WAIT_MAX)))
}

/// Returns a refusal that is already known, because the server did not need the partition's log for it. A publisher
/// with the ack policy `NONE` gets no other errors.
fn refused_at_once(mut outcome: oneshot::Receiver<PublishOutcome>) -> Result<Option<Acked>, PublishError> {
    match outcome.try_recv() {
        Ok(Err(refused)) => Err(refused),
        Ok(Ok(_)) | Err(_) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::timeout;
    use tonic::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_caller_without_a_deadline_is_told_after_a_while_that_the_outcome_is_unknown() {
        let start = Instant::now();
        let status = in_time(false, pending::<()>()).await.unwrap_err();
        assert_eq!((status.code(), start.elapsed()), (Code::DeadlineExceeded, ACK_WAIT_MAX));
        assert!(status.message().ends_with("it may have been stored"), "{status}");
        assert_eq!(in_time(false, ready(7)).await.unwrap(), 7);
        assert!(
            timeout(ACK_WAIT_MAX * 10, in_time(true, pending::<()>())).await.is_err(),
            "the caller's deadline ends it"
        );
    }
}

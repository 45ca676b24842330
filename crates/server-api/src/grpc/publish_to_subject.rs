//! The call `PublishToSubject`: one message for all partitions on a subject, and one answer.

use std::time::Duration;

use liftbridge_broker::{PublishError, SubjectOutcome, SubjectRefusal, SubjectReply};
use liftbridge_gate::Protocol;
use liftbridge_listener::{StoredContext, deadline};
use liftbridge_proto::api;
use liftbridge_types::AckPolicy;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::Status;

use super::admission::{Call, admit};
use super::publish::{ack_inbox, in_time};
use super::{ApiService, convert, status};

/// The broker waits this much longer for an outcome than the caller does. So if no stream is on the subject, the call
/// ends at the caller's deadline and not with an error of the broker.
const TIMEOUT_SLACK: Duration = Duration::from_secs(1);

impl ApiService {
    pub(super) async fn on_publish_to_subject(
        &self,
        Call { caller, request }: Call<api::PublishToSubjectRequest>,
    ) -> Result<(api::PublishToSubjectResponse, Duration), Status> {
        let deadline = deadline(request.metadata())?;
        let context = StoredContext::of(request.metadata().as_ref());
        let (mut publish, reply_to) =
            convert::publish_to_subject(request.into_inner()).map_err(|error| status::invalid(&error))?;
        context.add_to(&mut publish.message, self.broker.message_bytes_max());
        let (policy, subject) = (publish.ack_policy, publish.subject.clone());
        let waits = policy != AckPolicy::None;
        let publish = admit(&caller, publish)?;
        let bytes = publish.request().message.payload_bytes();
        let delay = self.wait_to_publish(&caller, (publish.request(), bytes), &reply_to, deadline).await?;
        let timeout = deadline.filter(|_| waits).map(|deadline| deadline - Instant::now() + TIMEOUT_SLACK);
        let (reply, outcome) = SubjectReply::one();
        let acks = ack_inbox(&reply_to, Some(subject.clone()), policy)
            .and_then(|inbox| self.broker.publishing().acks_to(inbox));
        let handing_over = self.broker.publishing().publish_to_subject(publish, reply.with_acks(acks), timeout);
        let counters = Protocol::Grpc.publishes();
        let outcome = if waits {
            let heard = async {
                handing_over.await;
                // The wait begins only here, because the handover lasts until the deadline if no stream listens.
                let wait = counters.begin_wait();
                let heard = self.heard_of_subject(outcome).await;
                wait.end();
                heard
            };
            in_time(deadline.is_some(), heard).await?.filter(|outcome| deadline.is_some() || !reached_nothing(outcome))
        } else {
            handing_over.await;
            known_refusal(outcome)
        };
        match &outcome {
            Some(outcome) if reached_nothing(outcome) => {}
            Some(Err(refusal)) => counters.count_refused(&refusal.error, 1),
            Some(Ok(_)) | None => counters.count_ok(1),
        }
        let ack = match outcome {
            None => None,
            Some(Ok(acked)) => Some(api::Ack { msg_subject: subject, ..convert::ack(&acked, policy, reply_to) }),
            Some(Err(SubjectRefusal { route, error })) => match status::nack(&error) {
                Some(nack) => Some(convert::nack(nack, route.as_deref(), subject, policy, reply_to)),
                None => return Err(status::publish(&error)),
            },
        };
        Ok((api::PublishToSubjectResponse { ack }, delay))
    }

    /// Waits for the outcome of the message, for as long as the server runs.
    async fn heard_of_subject(&self, outcome: oneshot::Receiver<SubjectOutcome>) -> Option<SubjectOutcome> {
        match self.lifetime.giving_up.run_until_cancelled(outcome).await {
            Some(outcome) => outcome.ok(),
            None => Some(Err(SubjectRefusal { route: None, error: PublishError::Stopped })),
        }
    }
}

/// The answer for a publisher with the ack policy `NONE`: a refusal that is already known.
fn known_refusal(mut outcome: oneshot::Receiver<SubjectOutcome>) -> Option<SubjectOutcome> {
    let is_told =
        |outcome: &SubjectOutcome| outcome.as_ref().is_err_and(|refusal| refusal.error != PublishError::Closed);
    outcome.try_recv().ok().filter(is_told)
}

/// Whether no stream accepts messages on the subject. For a publisher without a deadline this is not an error.
fn reached_nothing(outcome: &SubjectOutcome) -> bool {
    let refusal = outcome.as_ref().err();
    refusal.is_some_and(|refusal| refusal.route.is_none() && refusal.error == PublishError::Closed)
}

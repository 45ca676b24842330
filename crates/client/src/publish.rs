//! Publishing: one message and its ack ([`Client::publish`]), many messages at once ([`Producer`]), or to a subject.
//!
//! Messages for a partition go to one broker over one publish stream, in the order of the calls. Another broker takes
//! over only when no message is outstanding, or together with all messages that the first broker certainly did not
//! get. A [`Producer`] sends the messages of a partition in batches for as long as that works, see [`batch_lane`].

mod ack;
mod ack_future;
mod atomic;
mod batch_lane;
mod doubt;
mod outbox;
mod outgoing;
mod partitioner;
mod pending;
mod producer;
mod publish_stream;
mod publisher;
mod route;
mod window;

use std::time::Duration;

use liftbridge_proto::api as wire;
use liftbridge_types::{AckPolicy, PartitionId};
use tonic::Code;

pub use ack::Ack;
pub use ack_future::AckFuture;
pub use outgoing::Outgoing;
pub(crate) use partitioner::Partitioning;
pub use partitioner::{Partitioner, RoundRobin, partition_of_key};
pub use producer::Producer;
pub(crate) use publisher::Publisher;

use crate::client::Client;
use crate::cluster::ApiClient;
use crate::convert;
use crate::error::{CallError, PublishError};
use crate::idempotence::{Lost, PartitionProducers};
pub use crate::limits::ProducerWindow;
use crate::publish::doubt::Doubt;
use crate::publish::publisher::Company;
use crate::retry::RetryFor;
use crate::spans;

impl Client {
    /// Publishes one message and waits for its ack. Without a choice of partition ([`Outgoing::by_key`]) it goes to
    /// partition 0, whatever its key. With [`AckPolicy::None`] there is no ack, and this returns once the message is
    /// on its way.
    ///
    /// If a message was certainly not stored, the client publishes it again within the request timeout
    /// ([`ClientBuilder::request_timeout`](crate::ClientBuilder::request_timeout)). So a publish can outlast the
    /// election of a new leader. Under [`AckPolicy::All`] it also repeats a message with an unknown outcome, within the
    /// ack timeout and without storing it twice (see [`Producer`]). Other such messages are repeated only with
    /// [`Outgoing::at_least_once`].
    ///
    /// # Errors
    /// When the message was refused, was not acknowledged in time, or could not be sent.
    pub async fn publish(&self, stream: &str, mut message: Outgoing) -> Result<Option<Ack>, PublishError> {
        let span = spans::begin_publish(stream, &mut message.headers);
        spans::end(span, self.publish_repeatedly(stream, message).await)
    }

    async fn publish_repeatedly(&self, stream: &str, message: Outgoing) -> Result<Option<Ack>, PublishError> {
        let limits = self.router().limits();
        let mut tries = limits.tries(RetryFor::Full);
        let mut doubt = None;
        loop {
            let (time, once) = (tries.time_left(), self.publish_once(stream, message.clone()));
            let published = match tries.number() {
                // The first try is not limited here: the ack has its own timeout, and while the publisher waits for
                // room in the window, nothing is sent.
                0 => once.await,
                _ => tokio::time::timeout(time, once).await.unwrap_or(Err(PublishError::AckTimeout { after: time })),
            };
            let error = match published {
                Ok(ack) => return Ok(ack),
                Err(error) => error,
            };
            let repeat = error.is_passing() || (message.repeats && error.outcome_unknown());
            // Without time for a full try, stop here. A try that is cut short would make a certain outcome uncertain.
            if !repeat || !tries.go_on() || tries.time_left() < limits.ack_timeout / 2 {
                return Err(error.or_doubt(doubt));
            }
            tracing::debug!(stream, %error, try_number = tries.number(), "publishing again");
            if error.outcome_unknown() {
                doubt = Some(error);
            }
            tries.pause().await;
        }
    }

    /// The same for programs that always want an ack. A message with [`AckPolicy::None`] gets [`AckPolicy::Leader`]
    /// instead.
    ///
    /// # Errors
    /// As [`Client::publish`].
    pub async fn publish_acked(&self, stream: &str, mut message: Outgoing) -> Result<Ack, PublishError> {
        if message.ack_policy == AckPolicy::None {
            message.ack_policy = AckPolicy::Leader;
        }
        let ack = self.publish(stream, message).await?;
        Ok(ack.expect("there is no ack only where none was asked for"))
    }

    async fn publish_once(&self, stream: &str, message: Outgoing) -> Result<Option<Ack>, PublishError> {
        self.publisher().send(stream, message, self.publisher().window(), Company::Alone).await?.await
    }

    /// A handle to publish many messages without waiting for each ack. It has a window of the client's default size.
    pub fn producer(&self) -> Producer {
        self.producer_with(self.router().limits().window)
    }

    /// A handle to publish many messages without waiting for each ack. `window` limits how much may be outstanding.
    pub fn producer_with(&self, window: ProducerWindow) -> Producer {
        Producer::new(self.publisher().clone(), window)
    }

    /// Opens the producer with this name, and shuts out the process that had it: its messages fail with
    /// [`PublishError::Fenced`] from now on. All messages of the producer are idempotent and published under
    /// [`AckPolicy::All`]. It has a window of the client's default size.
    ///
    /// # Errors
    /// When the name is invalid or belongs to another user, a later process has opened it at the same moment
    /// ([`Code::AlreadyExists`]), the cluster is too old, or no broker answers.
    pub async fn named_producer(&self, name: &str) -> Result<Producer, CallError> {
        Ok(Producer::new(self.publisher().open_named(name).await?, self.router().limits().window))
    }

    /// Stores messages in a row in one partition: all of them or none. Returns their acks in their order.
    ///
    /// The first message chooses the partition, the ack policy and the expected offset. [`AckPolicy::None`] counts as
    /// [`AckPolicy::Leader`]. The other messages must choose the same partition, or none. A batch has at most 10,000
    /// messages, with 1 MiB of keys, values and headers. It has no order with messages that are still outstanding.
    ///
    /// The client repeats a batch within the request timeout if it was certainly not stored. Under [`AckPolicy::All`]
    /// it also repeats a batch with an unknown outcome, without storing it twice.
    ///
    /// # Errors
    /// As [`Client::publish`]. The error holds for all messages. If the partition knows the [ids](Outgoing::id) of some
    /// messages but not of all, it is [`PublishError::Refused`] with [`Code::AlreadyExists`].
    pub async fn publish_atomic(
        &self,
        stream: &str,
        messages: impl IntoIterator<Item = Outgoing>,
    ) -> Result<Vec<Ack>, PublishError> {
        let publisher = self.publisher();
        publisher.check_open()?;
        let messages = messages.into_iter().collect();
        publisher.idle_identities().publish(self.router(), publisher.identity().losses(), stream, messages).await
    }

    /// Asks the leader of a partition which producers and how many message ids it knows.
    ///
    /// # Errors
    /// When there is no such partition, it is paused, or its leader does not answer.
    pub async fn describe_producers(
        &self,
        stream: &str,
        partition: PartitionId,
    ) -> Result<PartitionProducers, CallError> {
        PartitionProducers::fetch(self.router(), (stream, partition), None).await
    }

    /// The losses that were found since the last call, among the idempotent messages of [`Client::publish`],
    /// [`Client::publish_atomic`] and [`Client::producer`]. Each loss is also logged as a warning.
    pub fn take_losses(&self) -> Vec<Lost> {
        self.publisher().identity().losses().take()
    }

    /// Publishes to every partition that is attached to a matching subject, and waits for the first ack. There may be
    /// several acks or none. The partitioner, the expected offset and the sequence of `message` have no effect here,
    /// and the message is not idempotent.
    ///
    /// # Errors
    /// When no ack came in time, or the message was refused. There is also no ack when no stream is attached to the
    /// subject.
    pub async fn publish_to_subject(&self, subject: &str, message: Outgoing) -> Result<Option<Ack>, PublishError> {
        let ack_timeout = self.router().limits().ack_timeout;
        let wants_ack = message.ack_policy != AckPolicy::None;
        let doubt = &Doubt::new(message.repeats);
        let request = convert::publish_to_subject_request(subject, message);
        let call = |mut client: ApiClient, mut request: tonic::Request<_>| {
            request.set_timeout(ack_timeout);
            async move { client.publish_to_subject(request).await.map_err(|status| doubt.after_status(status)) }
        };
        let answer = self.router().call_any_unless_silent(request, call, |error| doubt.after_silence(error));
        let response = match tokio::time::timeout(ack_timeout, answer).await {
            Ok(Ok((response, _))) => response,
            Ok(Err(error)) => return Err(subject_error(error, doubt.arose(), ack_timeout)),
            Err(_) => return Err(PublishError::AckTimeout { after: ack_timeout }),
        };
        subject_ack(response, wants_ack)
    }
}

fn subject_ack(response: wire::PublishToSubjectResponse, wants_ack: bool) -> Result<Option<Ack>, PublishError> {
    match response.ack {
        Some(ack) => convert::acked(ack).map(Some),
        None if wants_ack => {
            Err(PublishError::Internal { message: "the server sent an answer without an ack".to_owned() })
        }
        None => Ok(None),
    }
}

/// The error of a publish to a subject. `may_be_stored` says whether one of the brokers that were asked may have
/// stored the message.
fn subject_error(error: CallError, may_be_stored: bool, ack_timeout: Duration) -> PublishError {
    match error.code {
        _ if error.never_sent && !may_be_stored => PublishError::NotSent { cause: error },
        _ if crate::error::may_be_stored(&error.message) => PublishError::OutcomeUnknown { cause: error },
        Code::DeadlineExceeded => PublishError::AckTimeout { after: ack_timeout },
        _ if may_be_stored => PublishError::OutcomeUnknown { cause: error },
        Code::Unavailable => PublishError::OutcomeUnknown { cause: error },
        _ => PublishError::Refused(error),
    }
}

#[cfg(test)]
mod tests;

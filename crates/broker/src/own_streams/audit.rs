//! The stream `__audit`, to which every server copies its audit records.
//!
//! Earlier versions let a client create a stream with this name. The servers never write to such a stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_partition::{Publish, PublishError, PublishReply};
use liftbridge_types::{AckPolicy, Message};
use thiserror::Error;

use crate::broker::OwnStreamCalls;
use crate::own_streams::make_own_stream;
use crate::publish::Publisher;
use crate::streams::{AUDIT, definition_of};

/// How long the stream's creation and the acknowledgements may take together.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Why audit records are not known to be in `__audit`. The caller can try again.
#[derive(Debug, Error)]
pub enum AuditStreamError {
    /// A user's stream has the name.
    #[error(
        "a user has created the stream `__audit`; delete it, or set `audit.stream: false`. But if it was \
         the internal stream until its replicas were changed, keep it and finalize the upgrade"
    )]
    Taken,
    /// The cluster has not created the stream.
    #[error("the stream `__audit` cannot be created yet: {0}")]
    NotCreated(String),
    /// A record was refused.
    #[error(transparent)]
    NotPublished(#[from] PublishError),
    /// No answer came in time.
    #[error("the records were not acknowledged within {TIMEOUT:?}")]
    Late,
}

impl OwnStreamCalls<'_> {
    /// Whether the servers' own `__audit` exists. A user's stream of that name does not count.
    pub fn has_audit_stream(self) -> bool {
        self.node.member.is_stream_own(AUDIT.name) == Some(true)
    }

    /// Creates `__audit` if needed, and publishes each line as a message with the policy `ALL`.
    ///
    /// # Errors
    /// See [`AuditStreamError`]. Some of the lines may be stored even so.
    #[boxed]
    pub async fn publish_audit(self, lines: &[Vec<u8>]) -> Result<(), AuditStreamError> {
        let publishing = async {
            let made = make_own_stream(self.node, definition_of(AUDIT, self.node.replicas.clock.now())).await;
            made.map_err(|error| AuditStreamError::NotCreated(error.to_string()))?;
            match self.node.member.is_stream_own(AUDIT.name) {
                Some(true) => Ok(self.publish_lines(lines).await?),
                Some(false) => Err(AuditStreamError::Taken),
                None => Err(AuditStreamError::NotCreated("this server has not heard of it".to_owned())),
            }
        };
        tokio::time::timeout(TIMEOUT, publishing).await.unwrap_or(Err(AuditStreamError::Late))
    }

    async fn publish_lines(self, lines: &[Vec<u8>]) -> Result<(), PublishError> {
        let (mut publisher, mut outcomes, stream) =
            (Publisher::new(self.broker.clone()), Vec::new(), Arc::<str>::from(AUDIT.name));
        for line in lines {
            let (reply, outcome) = PublishReply::one();
            outcomes.push(outcome);
            let message = Message { value: Bytes::copy_from_slice(line), ..Message::default() };
            let request = Publish::new(Arc::clone(&stream), 0, message, AckPolicy::All);
            if let Some(waiting) = publisher.publish(Authorized::internal(request), reply) {
                waiting.await;
            }
        }
        if let Some(waiting) = publisher.hand_over() {
            waiting.await;
        }
        for outcome in outcomes {
            match outcome.await.unwrap_or(Err(PublishError::Closed)) {
                // This record can never be published, and would block all later ones.
                Err(error @ PublishError::TooLarge { .. }) => tracing::error!(%error, "`__audit` misses a record"),
                outcome => drop(outcome?),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_metadata_raft::CreateStream;
    use liftbridge_types::{BrokerId, PartitionId, Timestamp};

    use liftbridge_metadata_raft::ReplicaCount;

    use super::*;
    use crate::broker::Broker;
    use crate::config::BrokerConfig;
    use crate::errors::ChangeStreamError;
    use crate::requests::{DeleteStream, Shutdown};

    async fn start() -> Broker {
        Broker::start(BrokerConfig::new(Arc::new(MemoryVolume::new()), BrokerId::new("a").unwrap())).await.unwrap()
    }

    async fn next_offset(broker: &Broker) -> u64 {
        let publishing =
            broker.own_streams().publish_own(AUDIT.name, PartitionId::default(), Message::default(), AckPolicy::All);
        publishing.await.unwrap().offset.get()
    }

    async fn delete(broker: &Broker) -> Result<(), ChangeStreamError> {
        broker.streams().delete_stream(Authorized::internal(DeleteStream { name: AUDIT.name.to_owned() })).await
    }

    #[tokio::test]
    async fn the_first_lines_create_the_stream_and_no_client_deletes_it() {
        let broker = start().await;
        assert!(!broker.own_streams().has_audit_stream() && broker.is_servers_stream(AUDIT.name));
        broker.own_streams().publish_audit(&[b"one".to_vec(), b"two".to_vec()]).await.unwrap();
        assert!(broker.own_streams().has_audit_stream());
        assert_eq!(next_offset(&broker).await, 2);
        assert_eq!(delete(&broker).await, Err(ChangeStreamError::Reserved));
        broker.shutdown(Shutdown::Fast).await;
    }

    #[tokio::test]
    async fn a_users_stream_of_an_earlier_version_is_not_taken_over() {
        let broker = start().await;
        let users = CreateStream { replicas: ReplicaCount::Exactly(1), ..definition_of(AUDIT, Timestamp::EPOCH) };
        make_own_stream(&broker.node, users).await.unwrap();
        assert!(matches!(broker.own_streams().publish_audit(&[b"one".to_vec()]).await, Err(AuditStreamError::Taken)));
        assert!(!broker.own_streams().has_audit_stream() && !broker.is_servers_stream(AUDIT.name));
        assert_eq!(next_offset(&broker).await, 0);
        delete(&broker).await.unwrap();
        broker.own_streams().publish_audit(&[b"one".to_vec()]).await.unwrap();
        assert!(broker.own_streams().has_audit_stream());
        broker.shutdown(Shutdown::Fast).await;
    }
}

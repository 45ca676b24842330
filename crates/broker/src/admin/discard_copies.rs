//! Gives up the messages that a server keeps although their partition's leader lacks them.

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_types::BrokerId;

use crate::broker::AdminCalls;
use crate::errors::DiscardCopiesError;
use crate::peers::calls::AskToDiscard;
use crate::requests::DiscardCopies;

impl AdminCalls<'_> {
    /// Deletes what a server keeps of a partition although the leader lacks it: the files of former replicas, and the
    /// log of a replica that is offline for that reason. Such a replica then copies the leader's log. Returns how many
    /// copies were deleted.
    ///
    /// # Errors
    /// See [`DiscardCopiesError`].
    #[boxed]
    pub async fn discard_copies(self, request: Authorized<DiscardCopies>) -> Result<u32, DiscardCopiesError> {
        let DiscardCopies { stream, partition, server } = request.into_request();
        let (name, _) = self.broker.agreed_partition(&stream, partition).ok_or(DiscardCopiesError::NotFound)?;
        let member = &self.node.member;
        let id = BrokerId::new(&server).ok().filter(|id| member.metadata.state().brokers().get(id).is_some());
        let id = id.ok_or(DiscardCopiesError::NoServer)?;
        let answer = member.ask(&id, AskToDiscard { partition: (name.stream_id, name.partition) }).await;
        match answer.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(0) => Err(DiscardCopiesError::NoCopy { server: id }),
            Ok(count) => Ok(count),
            Err(reason) => Err(DiscardCopiesError::Failed { reason }),
        }
    }
}

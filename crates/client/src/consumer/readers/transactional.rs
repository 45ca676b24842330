//! A consumer whose positions are committed in transactions. The results of a delivered message may commit only
//! together with the position behind it. So after any other end the consumer goes back to the group's positions.

use std::time::Instant;

use futures_util::{StreamExt, TryStreamExt};
use liftbridge_types::Stamp;
use tonic::Code;

use crate::consumer::Consumer;
use crate::consumer::readers::{AT_ONCE, PartitionKey, Reader};
use crate::cursors::InTransaction;
use crate::error::{ConsumerError, CursorError, PartitionName, TransactionError};
use crate::retry::RetryFor;

/// What is known of the messages that were delivered since the last commit.
#[derive(Debug, Default)]
pub(super) struct Uncommitted {
    /// When the first one was delivered.
    pub(super) since: Option<Instant>,
    /// A partition of theirs that went to another member.
    pub(super) lost: Option<PartitionName>,
    /// Whether they have to be delivered again.
    are_void: bool,
}

impl Consumer {
    /// Checks that the positions may be part of a transaction. `aborted_at` is the time of the producer's last abort.
    /// The messages count as aborted until the commit is known, because the caller may be cancelled.
    pub(crate) fn enter_transaction(&mut self, aborted_at: Instant) -> Result<(), TransactionError> {
        let checked = match &self.readers.uncommitted {
            _ if self.options.commit_interval.is_some() => Err(TransactionError::CommitsByItself),
            Uncommitted { lost: Some(lost), .. } => Err(TransactionError::Revoked(lost.clone())),
            Uncommitted { since: Some(since), are_void, .. } if *are_void || *since <= aborted_at => {
                Err(TransactionError::AfterAbort)
            }
            _ => Ok(()),
        };
        self.deliver_again();
        checked
    }

    /// Makes the consumer go back when the application asks for the next message.
    pub(crate) fn deliver_again(&mut self) {
        self.finish_current();
        self.readers.uncommitted.are_void = true;
    }

    /// Stores the positions in the transaction with this stamp.
    pub(crate) async fn store_positions(&self, transaction: Stamp) -> Result<(), TransactionError> {
        let moved = self.readers.readers.iter().filter(|(_, reader)| reader.has_uncommitted());
        let stores = Vec::from_iter(moved.map(|(key, reader)| self.store_position(key, reader, transaction)));
        futures_util::stream::iter(stores).buffer_unordered(AT_ONCE).try_collect().await
    }

    async fn store_position(
        &self,
        key: &PartitionKey,
        reader: &Reader,
        transaction: Stamp,
    ) -> Result<(), TransactionError> {
        let (client, member, place) = (&self.readers.client, self.membership.reader(reader.epoch), (&key.0[..], key.1));
        let refused = |error| match error {
            // The group stays where it is.
            CursorError::Call(call) if call.code == Code::AlreadyExists => TransactionError::Revoked(key.name()),
            error => TransactionError::Position(ConsumerError::Commit { partition: key.name(), error }),
        };
        let transaction = InTransaction { stamp: transaction, first_offset: reader.first_uncommitted };
        let (next, stream_id) = (reader.processed.unwrap_or_default(), reader.stream_id);
        client
            .commit_group_position(member, place, next, stream_id, Some(transaction), RetryFor::Full)
            .await
            .map_err(refused)
    }

    /// The positions behind all delivered messages are committed.
    pub(crate) fn on_all_committed(&mut self) {
        self.readers.uncommitted = Uncommitted::default();
        for reader in self.readers.readers.values_mut() {
            reader.committed = reader.committed.max(reader.processed);
        }
    }

    /// Ends the subscriptions that are ahead after an abort. The new ones ask for the group's positions, and that
    /// answer waits for a transaction whose outcome is still unknown.
    pub(in crate::consumer) fn maybe_go_back(&mut self) {
        let readers = &mut self.readers;
        if !readers.uncommitted.are_void {
            return;
        }
        readers.uncommitted = Uncommitted::default();
        for reader in readers.readers.values_mut().filter(|reader| reader.has_uncommitted()) {
            (reader.subscription, reader.processed, reader.behind_damage) = (None, None, None);
        }
        // Subscriptions that are being set up would continue behind the aborted messages.
        if let Some(beginning) = &mut readers.beginning {
            *beginning.subscribing.get_mut() = futures_util::stream::empty().boxed();
        }
        self.seen = 0;
        self.assigned.mark_changed();
    }
}

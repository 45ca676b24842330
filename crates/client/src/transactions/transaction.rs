//! One transaction. It asks for a commit only after all its messages and positions are acknowledged.

use tracing::warn;

use crate::consumer::Consumer;
use crate::error::{AbortCause, CallError, PublishError, TransactionError};
use crate::publish::Outgoing;
use crate::spans;
use crate::transactions::{Phase, TransactionalProducer, passes};

/// Messages that readers get all or not at all. Dropping it aborts it.
#[derive(Debug)]
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'a> {
    producer: &'a mut TransactionalProducer,
    /// Why it cannot commit. All later calls return this.
    failure: Option<TransactionError>,
    is_committed: bool,
}

/// The confirmation that a transaction is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed {
    /// Whether all its partitions know that already. Otherwise some readers get its messages a little later.
    pub is_visible: bool,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(producer: &'a mut TransactionalProducer) -> Self {
        Self { producer, failure: None, is_committed: false }
    }

    /// Adds a message. It is sent in a batch, and this waits only while 32 MiB have no ack. The commit waits for all
    /// in-sync replicas, whatever the message's ack policy is. Message ids are not compared.
    ///
    /// # Errors
    /// When this message or an earlier one cannot be stored. The transaction is aborted then.
    pub async fn publish(&mut self, stream: &str, mut message: Outgoing) -> Result<(), TransactionError> {
        self.open().await?;
        spans::carry_current(&mut message.headers);
        match self.producer.lines.push(self.producer.first, stream, message).await {
            Ok(()) => Ok(()),
            Err(error) => Err(Box::pin(self.fail(TransactionError::Publish(error))).await),
        }
    }

    /// Waits for the acks, and commits. While the outcome is unknown it asks again, however long the cluster is away.
    /// If the future is dropped, the transaction may have either outcome.
    ///
    /// # Errors
    /// When the transaction [is aborted](TransactionError::is_aborted), or the producer cannot go on.
    pub async fn commit(mut self) -> Result<Committed, TransactionError> {
        self.commit_after(async { Ok(()) }).await
    }

    /// Like [`Transaction::commit`], together with the positions behind all messages that `source` has delivered. After
    /// an abort, `source` delivers those messages again. To skip them instead, call [`Consumer::commit`].
    ///
    /// # Errors
    /// As [`Transaction::commit`]. It is aborted if `source` has lost the partition of such a message, or has delivered
    /// one before the abort of an earlier transaction. `source` needs
    /// [`commit_on_request`](crate::ConsumerOptions::commit_on_request).
    pub async fn commit_with(mut self, source: &mut Consumer) -> Result<Committed, TransactionError> {
        let entered = source.enter_transaction(self.producer.aborted_at);
        self.open().await?;
        if let Err(error) = entered {
            return Err(self.fail(error).await);
        }
        let committed = self.commit_after(source.store_positions(self.producer.first)).await?;
        source.on_all_committed();
        Ok(committed)
    }

    /// Aborts it. If no coordinator answers, readers wait for the next transaction or for the time-out.
    ///
    /// # Errors
    /// When the producer cannot go on. The transaction is aborted all the same.
    pub async fn abort(mut self) -> Result<(), TransactionError> {
        let ended = self.end_for(TransactionError::Aborted(AbortCause::Asked)).await;
        if ended.is_aborted() { Ok(()) } else { Err(ended) }
    }

    /// Aborts it, and makes `source` deliver all messages since its last commit again.
    ///
    /// # Errors
    /// As [`Transaction::abort`].
    pub async fn abort_with(self, source: &mut Consumer) -> Result<(), TransactionError> {
        source.deliver_again();
        self.abort().await
    }

    /// Gets the epoch of this transaction, if the one before has ended without an answer.
    async fn open(&mut self) -> Result<(), TransactionError> {
        if self.failure.is_none() {
            match self.producer.end().await {
                Ok(_) => self.producer.phase = Phase::Open,
                Err(cause) => self.failure = Some(unopened(cause)),
            }
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    async fn commit_after(
        &mut self,
        positions: impl Future<Output = Result<(), TransactionError>> + Send,
    ) -> Result<Committed, TransactionError> {
        self.open().await?;
        let messages = async { self.producer.lines.flush().await.map_err(TransactionError::Publish) };
        match tokio::try_join!(messages, positions) {
            Ok((last_messages, ())) => self.producer.choose_end(Some(last_messages)),
            Err(error) => return Err(self.fail(error).await),
        }
        let outcome = loop {
            match self.producer.end().await {
                Ok(outcome) => break outcome.expect("the transaction was open, so its end is chosen"),
                Err(error) if passes(&error) => warn!(%error, "the outcome of a commit is unknown: asking again"),
                Err(error) => return Err(TransactionError::refused(error)),
            }
            self.producer.pauses.pause().await;
        };
        self.is_committed = outcome.is_ok();
        self.producer.pauses.reset();
        outcome.map_err(TransactionError::Aborted)
    }

    async fn fail(&mut self, error: TransactionError) -> TransactionError {
        let error = self.end_for(error).await;
        self.producer.pauses.pause().await;
        error
    }

    /// Aborts because of `error`. Returns the coordinator's reason if it has one: a partition cannot tell a time-out
    /// from a new process.
    async fn end_for(&mut self, error: TransactionError) -> TransactionError {
        // Set before the wait, so that the transaction cannot go on if the caller cancels it.
        let failure = self.failure.get_or_insert(error);
        self.producer.give_up();
        match self.producer.end().await {
            Ok(Some(Err(cause))) if cause != AbortCause::Asked => *failure = TransactionError::Aborted(cause),
            Err(refusal) if !passes(&refusal) => *failure = TransactionError::refused(refusal),
            _ => {}
        }
        failure.clone()
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if !self.is_committed {
            self.producer.give_up();
            self.producer.end_in_background();
        }
    }
}

/// The error of a transaction that has got no epoch.
fn unopened(cause: CallError) -> TransactionError {
    if passes(&cause) {
        TransactionError::Publish(PublishError::NotSent { cause })
    } else {
        TransactionError::refused(cause)
    }
}

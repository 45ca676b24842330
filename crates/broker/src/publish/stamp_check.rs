//! Refuses the stamp of another user's producer, and an epoch that the cluster has not given out.
//!
//! The server that has the client decides, because only it knows the login. The agreed table decides about a producer
//! with a name, so that an operator can give it to another user. The id itself decides about all others.

use liftbridge_boxed::boxed;
use liftbridge_partition::PublishError;
use liftbridge_types::ProducerEpoch;
use tokio::time::{Instant, timeout_at};

use crate::cluster::CATCHING_UP_TIMEOUT;
use crate::node::Node;
use crate::publish::producer_ids::{Naming, is_of_another, naming_of};
use crate::publish::sent_stamp::SentStamp;

impl Node {
    /// Decides by the metadata that this server has now.
    pub(super) fn check_stamp(&self, SentStamp { stamp, sender, is_kafka }: SentStamp<'_>) -> Result<(), PublishError> {
        let (user, is_unnamed) = (sender.user_name(), naming_of(stamp.producer) == Some(Naming::Unnamed));
        if !is_unnamed && let Some(named) = self.member.metadata.state().producers().with_id(stamp.producer) {
            if !named.opened.owner.is_empty() && user != Some(&named.opened.owner) {
                return Err(PublishError::ProducerOfAnother);
            }
            // The partition fences a former id, whatever its epoch is.
            let is_ahead = stamp.producer == named.id && stamp.epoch > named.epoch;
            return if is_ahead { Err(PublishError::EpochAhead) } else { Ok(()) };
        }
        if is_of_another(stamp.producer, user) {
            return Err(PublishError::ProducerOfAnother);
        }
        let is_made_up = is_unnamed && !is_kafka && stamp.epoch != ProducerEpoch::default();
        if is_made_up { Err(PublishError::EpochNotGiven) } else { Ok(()) }
    }

    /// Like [`Self::check_stamp`], but waits for an epoch that another server may have given out a moment ago.
    pub(super) async fn await_stamp(&self, sent: SentStamp<'_>) -> Result<(), PublishError> {
        match self.check_stamp(sent) {
            Err(PublishError::EpochAhead) if !self.is_alone() => self.await_epoch(sent).await,
            outcome => outcome,
        }
    }

    fn is_alone(&self) -> bool {
        self.member.raft_status.borrow().alone
    }

    #[boxed]
    async fn await_epoch(&self, sent: SentStamp<'_>) -> Result<(), PublishError> {
        let agreement = &self.member.agreement;
        let end = Instant::now() + CATCHING_UP_TIMEOUT;
        loop {
            let (carried_out, outcome) = (agreement.carried_out(), self.check_stamp(sent));
            if outcome != Err(PublishError::EpochAhead)
                || !matches!(timeout_at(end, agreement.carried_out_after(carried_out)).await, Ok(Some(_)))
            {
                return outcome;
            }
        }
    }
}

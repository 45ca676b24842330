//! A mirror refuses publishers for good, unless a planned switch is the reason.
//!
//! The phase is a word in the setting that makes the stream a mirror: `link [PHASE] SOURCE`. So the two never differ.

use liftbridge_types::TopicConfigs;

use super::StreamPolicy;
use crate::PublishError;

/// How far a planned switch of a stream is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchPhase {
    /// It is not known yet which of the two clusters will be writable.
    UnderWay,
    /// The other cluster is writable, and this one is its former source.
    MovedAway,
}

impl SwitchPhase {
    /// The word in the metadata. Older servers show it to publishers, as a part of the source's name.
    pub fn word(self) -> &'static str {
        match self {
            Self::UnderWay => "(switching)",
            Self::MovedAway => "(switched)",
        }
    }

    /// `None` unless a switch makes the stream with these configs refuse publishers.
    pub fn of(configs: &TopicConfigs) -> Option<Self> {
        let inflow: String = configs.get(TopicConfigs::INFLOW)?;
        let word = inflow.split(' ').nth(1)?;
        [Self::UnderWay, Self::MovedAway].into_iter().find(|phase| phase.word() == word)
    }
}

impl StreamPolicy {
    /// Asks a publisher to try again while a switch is under way. This is not for messages of transactions: the switch
    /// waits for those to end, so they need the final refusal of [`Self::admits`].
    ///
    /// # Errors
    /// [`PublishError::Switching`].
    pub fn check_not_switching(&self) -> Result<(), PublishError> {
        if self.switch_phase == Some(SwitchPhase::UnderWay) { Err(PublishError::Switching) } else { Ok(()) }
    }
}

//! Why a JetStream stream refuses a message.

use thiserror::Error;

use crate::classes;
use crate::errors::Classified;

/// A JetStream stream has not stored a message. The first words of the limits' texts are those of nats-server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum JetStreamRefusal {
    /// The key of the message is none of the stream's subjects.
    #[error("the stream belongs to JetStream's API, so the key of a message must be one of its subjects")]
    OtherSubject,
    /// The stream has as many messages as it may, and discards new ones.
    #[error("maximum messages exceeded")]
    MessagesFull,
    /// The same for its bytes.
    #[error("maximum bytes exceeded")]
    BytesFull,
    /// The message has a new subject, and the index has no room for it.
    #[error("the index of subjects is full: use fewer subjects, or raise `limits.subjects.bytes`")]
    IndexFull,
    /// The message has to be compared with the index, which does not know the whole log yet.
    #[error("the index of subjects is being rebuilt, or waits for a repair: publish again later")]
    IndexNotReady,
    /// The message has a time to live. The index would go on counting it after that.
    #[error(
        "the stream belongs to JetStream's API, so a message cannot have a time to live: use the stream's `max_age`"
    )]
    TimeToLive,
}

classes!(JetStreamRefusal {
    Self::OtherSubject => BadMessage.because("not-a-subject-of-the-stream"),
    Self::MessagesFull => Full.because("max-messages"),
    Self::BytesFull => Full.because("max-bytes"),
    Self::IndexFull => Full.because("subject-index-full"),
    Self::IndexNotReady => Busy.because("subject-index-not-ready"),
    Self::TimeToLive => BadMessage.because("time-to-live-in-jetstream"),
});

impl JetStreamRefusal {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::OtherSubject,
        Self::MessagesFull,
        Self::BytesFull,
        Self::IndexFull,
        Self::IndexNotReady,
        Self::TimeToLive,
    ];

    /// The refusal whose class has this reason.
    pub fn with_reason(reason: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| refusal.class().reason == reason)
    }
}

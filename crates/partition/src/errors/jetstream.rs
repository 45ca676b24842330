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
    /// The same for the messages of its subject.
    #[error("maximum messages per subject exceeded")]
    SubjectFull,
    /// The stream seems full, but some of its messages may be finished.
    #[error("the stream is full, and cannot remove its finished messages now: publish again later")]
    FullForNow,
    /// The message has a new subject, and the index has no room for it.
    #[error("the index of subjects is full: use fewer subjects, or raise `limits.subjects.bytes`")]
    IndexFull,
    /// The message has to be compared with the index, which does not know the whole log yet.
    #[error("the index of subjects is being rebuilt, or waits for a repair: publish again later")]
    IndexNotReady,
    /// The message has our own header for a time to live. The index would go on counting it after that.
    #[error("the stream belongs to JetStream's API, so a time to live needs `allow_msg_ttl` and the header `Nats-TTL`")]
    TimeToLive,
    /// The message has the header `Nats-TTL`, and the stream does not allow that.
    #[error("per-message TTL is disabled: set `allow_msg_ttl` for the stream")]
    TimesToLiveOff,
    /// That header has a wrong value.
    #[error("invalid per-message TTL: it takes seconds such as 90, a time such as 1m30s, or `never`, and at least 1s")]
    InvalidTimeToLive,
    /// That header says `never`, but the age limit takes the messages in their order.
    #[error("`Nats-TTL: never` is not supported in a stream with `max_age`: give each other message a time to live")]
    OutlivesMaxAge,
    /// The message has the header `Nats-Rollup`, and the stream does not allow that.
    #[error("rollup not permitted: set `allow_rollup_hdrs` for the stream")]
    RollupsOff,
    /// That header has another value than `sub`.
    #[error("rollup value invalid: only `sub` is supported, so purge the stream instead of `all`")]
    InvalidRollup,
}

classes!(JetStreamRefusal {
    Self::OtherSubject => BadMessage.because("not-a-subject-of-the-stream"),
    Self::MessagesFull => Full.because("max-messages"),
    Self::BytesFull => Full.because("max-bytes"),
    Self::SubjectFull => Full.because("max-messages-per-subject"),
    Self::FullForNow => Busy.because("finished-messages-not-removed"),
    Self::IndexFull => Full.because("subject-index-full"),
    Self::IndexNotReady => Busy.because("subject-index-not-ready"),
    Self::TimeToLive => BadMessage.because("time-to-live-in-jetstream"),
    Self::TimesToLiveOff => BadMessage.because("nats-ttl-disabled"),
    Self::InvalidTimeToLive => BadMessage.because("nats-ttl-invalid"),
    Self::OutlivesMaxAge => BadMessage.because("nats-ttl-beyond-max-age"),
    Self::RollupsOff => BadMessage.because("nats-rollup-disabled"),
    Self::InvalidRollup => BadMessage.because("nats-rollup-invalid"),
});

impl JetStreamRefusal {
    /// All of them.
    pub const ALL: [Self; 13] = [
        Self::OtherSubject,
        Self::MessagesFull,
        Self::BytesFull,
        Self::SubjectFull,
        Self::FullForNow,
        Self::IndexFull,
        Self::IndexNotReady,
        Self::TimeToLive,
        Self::TimesToLiveOff,
        Self::InvalidTimeToLive,
        Self::OutlivesMaxAge,
        Self::RollupsOff,
        Self::InvalidRollup,
    ];

    /// The refusal whose class has this reason.
    pub fn with_reason(reason: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| refusal.class().reason == reason)
    }
}

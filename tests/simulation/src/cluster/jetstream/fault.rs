//! Faults that make correct servers look broken. Each shows that a rule about JetStream can fail.

/// A planted fault. Most are in the wire between a client and its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JetStreamFault {
    /// The wire gives each ack of a publish the next sequence.
    WrongSequence,
    /// The wire turns the ack of a publish into "no responders".
    FalseRefusal,
    /// The wire doubles the messages without headers.
    DoublePublish,
    /// The wire drops the second value of a repeated header.
    LostHeader,
    /// The stream is purged without the knowledge of the rules.
    SecretPurge,
    /// The wire acknowledges some deliveries of the pull consumer, and drops them.
    LostDelivery,
    /// The wire reverses the deliveries of a pull that arrive together.
    Reordering,
    /// The wire confirms an ack to its client, and drops it.
    FalseConfirmation,
    /// The wire adds a message to the count of a stream.
    WrongCount,
    /// The wire says that no message remains after a delivery.
    NonePending,
    /// The wire confirms a purge to its client, and drops it.
    LostPurge,
    /// A purge comes between the look at the running index and the restart.
    ForgetfulRestart,
    /// The wire drops some deliveries of an ordered consumer.
    Gap,
    /// The wire doubles them.
    Repetition,
}

impl JetStreamFault {
    const ALL: [Self; 14] = [
        Self::WrongSequence,
        Self::FalseRefusal,
        Self::DoublePublish,
        Self::LostHeader,
        Self::SecretPurge,
        Self::LostDelivery,
        Self::Reordering,
        Self::FalseConfirmation,
        Self::WrongCount,
        Self::NonePending,
        Self::LostPurge,
        Self::ForgetfulRestart,
        Self::Gap,
        Self::Repetition,
    ];
}

impl std::str::FromStr for JetStreamFault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|fault| format!("{fault:?}") == name);
        found.ok_or_else(|| format!("there is no fault `{name}`: choose one of {:?}", Self::ALL))
    }
}

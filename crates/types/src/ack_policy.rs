//! The ack policies: what a publisher waits for.

/// What must have happened to a message before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum AckPolicy {
    /// The partition's leader has written the message to its log. The message survives a crash of the process, but
    /// not of the machine.
    #[default]
    Leader,
    /// Every in-sync replica has the message on stable storage. The message survives the loss of any minority of the
    /// replicas.
    All,
    /// The message is not acknowledged.
    None,
}

//! The flag of the commands that read messages.

/// Which messages of transactions are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
pub(crate) enum Isolation {
    /// Only committed ones.
    ReadCommitted,
    /// Open and aborted ones, too.
    ReadUncommitted,
}

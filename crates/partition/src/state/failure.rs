//! Why a partition can store nothing, and until when.

use liftbridge_commitlog::AppendError;
use liftbridge_types::BrokerId;

/// How long a partition stays offline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// Until the server starts again.
    Restart,
    /// Until there are file descriptors and space for its files. Nothing is broken.
    Resources,
    /// Until the master keys are read again. The one for this partition is missing.
    MasterKeys,
    /// Until a broker other than this one leads. This one lacks records that are committed here.
    AnotherLeads(BrokerId),
    /// The log may have committed records that the leader lacks. It is kept as a copy, and the replica begins anew.
    NewLog,
}

/// The log cannot be written any more, or must not be.
#[derive(Debug)]
pub(crate) struct LogFailed {
    /// The storage's error text, or why the log must not be written.
    pub(crate) reason: String,
    /// How long the partition stays offline because of it.
    pub(crate) until: Until,
}

impl LogFailed {
    /// A replica that lacked space or files begins again when they are there.
    pub(crate) fn of(error: AppendError) -> Self {
        let until = match &error {
            AppendError::Failed { shortage: Some(_), .. } => Until::Resources,
            AppendError::Storage(error) if error.shortage().is_some() => Until::Resources,
            _ => Until::Restart,
        };
        Self { reason: error.to_string(), until }
    }
}

impl From<String> for LogFailed {
    /// The storage's error text. The partition stays offline until the server restarts.
    fn from(reason: String) -> Self {
        Self { reason, until: Until::Restart }
    }
}

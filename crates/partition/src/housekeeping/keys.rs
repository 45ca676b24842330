//! The keys that encrypt a partition's files. The partition's turn looks at them, so that nothing is written
//! meanwhile.

use std::collections::BTreeMap;

use liftbridge_commitlog::{KeyFileError, master_keys_in_use};
use tokio::sync::oneshot;

use crate::context::PartitionContext;
use crate::state::index_file;

/// What to do about this server's master keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ChangeKeys {
    /// Nothing: only report.
    #[default]
    Nothing,
    /// Read the master keys again from their source. The last one is used for new data keys. Partitions that were
    /// offline because their master key was missing are opened.
    ReadAgain,
    /// Wrap every data key with the current master key, if an older one opens it now.
    Rewrap,
}

/// What was found out about a partition's keys.
#[derive(Debug, Default)]
pub struct PartitionKeys {
    /// How many data keys each master key opens.
    pub in_use: BTreeMap<String, usize>,
    /// How many data keys were wrapped again.
    pub rewrapped: usize,
}

/// Where the result goes.
pub(crate) type KeysReply = oneshot::Sender<Result<PartitionKeys, KeyFileError>>;

/// Reports the keys that a partition's files need. With `rewraps`, wraps each of them again before that.
pub(crate) fn look_at_keys(context: &PartitionContext, rewraps: bool) -> Result<PartitionKeys, KeyFileError> {
    let storage = context.storage();
    if rewraps {
        index_file::rewrap(context);
    }
    let rewrapped = if rewraps { context.log_keys().rewrap(&*storage)? } else { 0 };
    Ok(PartitionKeys { in_use: master_keys_in_use(&*storage)?, rewrapped })
}

//! Finds where a leader epoch ends, in the files or in the archive.
//!
//! An unclean election, or a power cut on a stream that does not sync, takes messages out of a log. Other messages get
//! their offsets, from a later leader. So a reader that returns under a later epoch goes back to the end of its own.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_partition::{Partition, ReadFailure};
use liftbridge_types::{LeaderEpoch, Offset};
use tokio::time::timeout;

use crate::broker::ReadCalls;
use crate::requests::FetchError;

/// How long a search waits for the archive. Its download goes on, so the next search gets further.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(1);

impl ReadCalls<'_> {
    /// The offset before which no message is of a later epoch. `None` if damage hides it. The archive is searched only
    /// up to the reader's `position`, which usually takes one download.
    pub(crate) async fn end_of_epoch(
        self,
        replica: &Arc<Partition>,
        epoch: LeaderEpoch,
        position: Offset,
    ) -> Result<Option<Offset>, FetchError> {
        let end = match replica.end_of_epoch(epoch).await {
            Ok((Some(_), end)) => return Ok(Some(end)),
            Ok((None, first_in_files)) => first_in_files.min(position),
            Err(ReadFailure::Damaged(_)) => return Ok(None),
            Err(error) => return Err(FetchError::unavailable(&error)),
        };

        // The files have only later epochs, so this one may end in the archive.
        let Some(pointer) = replica.published_state().archived().filter(|it| end <= it.end) else {
            return Ok(Some(end));
        };
        let search = self.node.replicas.archive.archives().end_of_epoch(&pointer, epoch, end);
        let found = timeout(ARCHIVE_TIMEOUT, search)
            .await
            .map_err(|_| FetchError::unavailable(&"the archive does not answer"))?;
        found.map(Some).map_err(|error| FetchError::unavailable(&error))
    }
}

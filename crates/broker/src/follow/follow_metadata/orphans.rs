//! Files of streams and partitions that do not belong on this server any more.

use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_metadata_raft::{DeletedStream, LogIndex};
use liftbridge_types::StreamId;

use crate::directories;
use crate::streams::LocalReplicas;

/// Removes the files of streams that did not exist any more at `index`, and releases those of partitions that only
/// other servers keep. Returns the deleted streams of which some files are left.
pub(super) async fn remove_orphans(replicas: &Arc<LocalReplicas>, index: LogIndex) -> Vec<DeletedStream> {
    let streams = replicas.streams.all();
    // A stream that could not be opened here still exists.
    let agreed = replicas.member.metadata.streams_and_settings().streams;
    let live: BTreeSet<StreamId> = streams.iter().map(|it| it.id).chain(agreed.iter().map(|it| it.id)).collect();
    let replicas = Arc::clone(replicas);
    let removed = liftbridge_partition::spawn_blocking(move || {
        let LocalReplicas { volume, clock, kept_copies, .. } = &*replicas;
        for stream in streams {
            let kept = stream.replicas().map(|replica| replica.route().partition).collect();
            match directories::release_vacated(&**volume, stream.id, &stream.name, &kept, clock.now()) {
                Ok(copies) => kept_copies.add(copies, clock.elapsed()),
                Err(error) => tracing::warn!(stream = %stream.name, %error,
                    "could not release the files of partitions that moved to other servers"),
            }
        }
        let orphans = directories::orphans(&**volume, index, &live)?;
        Ok::<_, std::io::Error>(directories::remove_streams(&**volume, orphans))
    });
    match removed.await {
        Ok(Ok(left)) => return left,
        Ok(Err(error)) => tracing::warn!(%error, "could not search for files of deleted streams"),
        Err(error) => tracing::error!(%error, "removing deleted streams' files did not finish"),
    }
    Vec::new()
}

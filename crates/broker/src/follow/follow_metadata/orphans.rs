//! Files of streams and partitions that do not belong on this server any more.

use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_metadata_raft::{DeletedStream, LogIndex};
use liftbridge_types::StreamId;

use crate::directories;
use crate::streams::LocalReplicas;

/// Removes the files of streams that did not exist any more at `index`, and of partitions that only other servers
/// keep. Returns the deleted streams of which some files are left.
pub(super) async fn remove_orphans(replicas: &Arc<LocalReplicas>, index: LogIndex) -> Vec<DeletedStream> {
    let streams = replicas.streams.all();
    let live: BTreeSet<StreamId> = streams.iter().map(|stream| stream.id).collect();
    let volume = Arc::clone(&replicas.volume);
    let removed = liftbridge_partition::spawn_blocking(move || {
        for stream in streams {
            let kept = stream.replicas().map(|replica| replica.route().partition).collect();
            if let Err(error) = directories::remove_vacated(&*volume, stream.id, &stream.name, &kept) {
                tracing::warn!(stream = %stream.name, %error, "could not remove leftover files of partitions that moved to other servers");
            }
        }
        let orphans = directories::orphans(&*volume, index, &live)?;
        Ok::<_, std::io::Error>(directories::remove_streams(&*volume, orphans))
    });
    match removed.await {
        Ok(Ok(left)) => return left,
        Ok(Err(error)) => tracing::warn!(%error, "could not search for files of deleted streams"),
        Err(error) => tracing::error!(%error, "removing deleted streams' files did not finish"),
    }
    Vec::new()
}

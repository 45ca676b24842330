//! The directories of streams on the volume, and how they are removed.
//!
//! ```text
//! streams/<stream id>-<name>/<partition>/     one partition's log
//! streams/<stream id>-<name>/<other name>/    the files of a former replica, see `KeptCopy`
//! streams/deleted-<stream id>-<name>/         a stream that is being removed
//! ```
//!
//! The id gives a new stream of an old name another directory. A directory is removed only after the deletion of its
//! stream was committed. So a half-removed stream is never mistaken for a whole one: this server never opens the
//! directory of a deleted id, and the metadata does not forget the deletion before the directory is gone. The
//! partitions' directories are removed first, each when its log is closed, unless publishers need the disk. The rest of
//! the stream's directory is renamed before it is removed. From then on its name shows that it is not a stream any
//! more, so the metadata may forget the deletion, and the removal may take its time.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use liftbridge_commitlog::Volume;
use liftbridge_metadata_raft::{DeletedStream, LogIndex, Stream};
use liftbridge_partition::{KeptCopy, place_of};
use liftbridge_types::{BrokerId, PartitionId, StreamId, StreamName, Timestamp};

use crate::errors::StartError;

const ROOT: &str = "streams";
/// The directory of an existing stream begins with a digit.
const DELETED_PREFIX: &str = "deleted-";
/// The directories that the server needs to start. Those of partitions are not among them: a partition whose
/// directory cannot be read is offline.
const NEEDED: [&str; 4] = ["", "raft", "raft/snapshots", ROOT];

/// Checks that every directory that the server needs to start can be read.
pub(crate) fn check_readable(volume: &dyn Volume) -> Result<(), StartError> {
    for directory in NEEDED {
        volume.list_directories(directory).map_err(|error| unreadable(volume, directory, &error))?;
    }
    Ok(())
}

/// The error for a directory that cannot be read, with its full path.
pub(crate) fn unreadable(volume: &dyn Volume, directory: &str, error: &io::Error) -> StartError {
    let reason = format!("cannot read `{}`: {error}", place_of(volume, directory));
    StartError::Storage { reason }
}

/// Whether `directory` is that of a partition of these streams, and the broker `me` is one of its replicas.
pub(crate) fn is_kept(directory: &str, streams: &[Arc<Stream>], me: &BrokerId) -> bool {
    let kept = || {
        let (stream, partition) = directory.strip_prefix(ROOT)?.strip_prefix('/')?.split_once('/')?;
        let id = StreamId::new(stream.split_once('-')?.0.parse().ok()?);
        let stream = streams.iter().find(|stream| stream.id == id)?;
        Some(stream.partition(PartitionId::new(partition.parse().ok()?)?)?.replicas.contains(me))
    };
    kept().unwrap_or(false)
}

/// The directory of a partition's log.
pub(crate) fn of_partition(id: StreamId, name: &StreamName, partition: PartitionId) -> String {
    format!("{ROOT}/{id}-{name}/{partition}")
}

/// Durably marks the directory of a deleted stream as garbage, and returns its new path. It is no error if the
/// directory does not exist.
pub(crate) fn mark_deleted(volume: &dyn Volume, id: StreamId, name: &StreamName) -> io::Result<String> {
    let deleted = format!("{ROOT}/{DELETED_PREFIX}{id}-{name}");
    // If a crash interrupted an earlier removal, its rest would block the rename.
    volume.remove_directory(&deleted)?;
    volume.rename_directory(&format!("{ROOT}/{id}-{name}"), &deleted)?;
    Ok(deleted)
}

/// Removes the directories of deleted streams. Returns the streams of which files are left.
pub(crate) fn remove_streams(volume: &dyn Volume, mut deleted: Vec<DeletedStream>) -> Vec<DeletedStream> {
    deleted.retain(|DeletedStream { id, name }| {
        let removed = mark_deleted(volume, *id, name).and_then(|path| volume.remove_directory(&path));
        if let Err(error) = &removed {
            tracing::warn!(stream = %name, %error, "a deleted stream's files were not removed; it is tried again");
        }
        removed.is_err()
    });
    deleted
}

/// Removes what interrupted removals left.
pub(crate) fn remove_leftovers(volume: &dyn Volume) -> io::Result<()> {
    for name in volume.list_directories(ROOT)? {
        if name.starts_with(DELETED_PREFIX) {
            volume.remove_directory(&format!("{ROOT}/{name}"))?;
        }
    }
    Ok(())
}

/// Streams that have files here although they do not exist any more. `agreed` contains the streams that exist at
/// index `up_to`. The id of a stream is the index of its creation. So an id up to `up_to` that is not in `agreed`
/// belongs to a deleted stream.
pub(crate) fn orphans(
    volume: &dyn Volume,
    up_to: LogIndex,
    agreed: &BTreeSet<StreamId>,
) -> io::Result<Vec<DeletedStream>> {
    let stream = |name: String| {
        let (id, name) = name.split_once('-')?;
        let id = StreamId::new(id.parse().ok()?);
        Some(DeletedStream { id, name: StreamName::new(name).ok()? })
    };
    let found = volume.list_directories(ROOT)?.into_iter().filter_map(stream);
    Ok(found.filter(|stream| stream.id.get() <= up_to.get() && !agreed.contains(&stream.id)).collect())
}

/// Releases the files of all partitions of a stream that are not in `kept`. Other servers took them over while this
/// one was down. Returns the files of all former replicas of the stream.
pub(crate) fn release_vacated(
    volume: &dyn Volume,
    id: StreamId,
    name: &StreamName,
    kept: &BTreeSet<PartitionId>,
    now: Timestamp,
) -> io::Result<Vec<KeptCopy>> {
    let parent = format!("{ROOT}/{id}-{name}");
    let mut copies = Vec::new();
    for directory in volume.list_directories(&parent)? {
        match directory.parse().ok().and_then(PartitionId::new) {
            Some(partition) if kept.contains(&partition) => {}
            Some(partition) => {
                tracing::info!(stream = %name, %partition, "this partition moved to other servers: its files here are \
                    removed once its leader has all their messages");
                copies.push(KeptCopy::release(volume, id, &parent, partition, now)?);
            }
            None => copies.extend(KeptCopy::named(id, &parent, &directory)),
        }
    }
    Ok(copies)
}

/// Whether the volume has partitions in a directory that is not named like one of this server's streams.
pub(crate) fn any_foreign_stream(volume: &dyn Volume) -> io::Result<bool> {
    for name in volume.list_directories(ROOT)? {
        let is_own = name.starts_with(DELETED_PREFIX) || name.starts_with(|first: char| first.is_ascii_digit());
        if !is_own && volume.list_directories(&format!("{ROOT}/{name}"))?.iter().any(|directory| directory == "0") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether there are streams on the volume.
pub(crate) fn any_stream(volume: &dyn Volume) -> io::Result<bool> {
    Ok(volume.list_directories(ROOT)?.iter().any(|name| !name.starts_with(DELETED_PREFIX)))
}

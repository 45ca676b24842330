//! The file `raft/member`. It holds the raft id and the cluster that a server got when it joined. It is written
//! before the server takes part, and rewritten only if it is damaged.
//!
//! The founder has no such file. Its raft id is always the same.

use std::io;
use std::sync::Arc;

use liftbridge_commitlog::{LogError, Storage, Volume};
use thiserror::Error;

use crate::codec::{JoinedMember, decode_member, encode_member};
use crate::framed_file::{FramedReadError, read_framed, read_framed_medium, write_framed};
use crate::node_id::RaftId;
use crate::raft_storage::{LOG_DIRECTORY, OpenMetadataError, SNAPSHOT_DIRECTORY};

const MAGIC: [u8; 4] = *b"LBMM";
const FILE: &str = "member";
const UNFINISHED: &str = "member.unfinished";

/// The metadata on a volume before it is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// No metadata: a cluster can be founded or joined.
    Nothing,
    /// The server has joined a cluster, and has received no metadata yet.
    Joined {
        /// Its raft id.
        raft_id: RaftId,
        /// The cluster's id.
        cluster_id: String,
    },
    /// There is metadata, from founding a cluster or from another server.
    State,
}

/// The file could not be written.
#[derive(Debug, Error)]
pub enum NoteJoinedError {
    /// The volume holds metadata already.
    #[error("there is metadata of a cluster already")]
    NotEmpty,
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] LogError),
    /// The existing files could not be read.
    #[error(transparent)]
    Open(#[from] OpenMetadataError),
}

/// Checks whether there is metadata on the volume.
///
/// # Errors
/// When the storage fails or the file `raft/member` is damaged.
pub fn metadata_presence(volume: &dyn Volume) -> Result<Presence, OpenMetadataError> {
    let files = |directory: &str| -> Result<Vec<String>, OpenMetadataError> {
        let listed = volume.directory(directory).list();
        let listed = listed.map_err(crate::framed_file::failed("list", directory))?;
        Ok(listed.into_iter().map(|file| file.name).collect())
    };
    let any_snapshot = files(SNAPSHOT_DIRECTORY)?.iter().any(|name| name.ends_with(".snapshot"));
    let joined = load(&*volume.directory(LOG_DIRECTORY))?;
    let any_entry = files(LOG_DIRECTORY)?.iter().any(|name| name.ends_with(".log"));
    Ok(match (any_snapshot, joined) {
        (true, _) => Presence::State,
        (false, Some(JoinedMember { raft_id, cluster_id })) => Presence::Joined { raft_id, cluster_id },
        // A log without a snapshot is damage, which opening reports.
        (false, None) if any_entry => Presence::State,
        (false, None) => Presence::Nothing,
    })
}

/// Durably records the cluster that this server has joined, and its raft id. Call it before opening the metadata.
///
/// # Errors
/// When there is metadata already, or the storage fails.
pub fn note_joined(volume: &dyn Volume, raft_id: RaftId, cluster_id: &str) -> Result<(), NoteJoinedError> {
    if metadata_presence(volume)? != Presence::Nothing {
        return Err(NoteJoinedError::NotEmpty);
    }
    let member = JoinedMember { raft_id, cluster_id: cluster_id.to_owned() };
    Ok(write(&*volume.directory(LOG_DIRECTORY), &member)?)
}

/// The open file of a server that joined. Its contents are in memory, so damage does no harm until the next start.
#[derive(Debug)]
pub(crate) struct MemberFile {
    storage: Arc<dyn Storage>,
    member: JoinedMember,
}

impl MemberFile {
    /// Its path below the data directory.
    pub(crate) const NAME: &str = "raft/member";

    /// Opens the file in a directory. `None` on the founder.
    pub(crate) fn open(storage: Arc<dyn Storage>) -> Result<Option<Self>, OpenMetadataError> {
        Ok(load(&*storage)?.map(|member| Self { storage, member }))
    }

    /// The contents of the file.
    pub(crate) fn member(&self) -> &JoinedMember {
        &self.member
    }

    /// Rewrites the file if the medium no longer has what was written. Returns whether that was so.
    pub(crate) fn mend(&self) -> Result<bool, LogError> {
        let is_whole = match read_framed_medium(&*self.storage, MAGIC, FILE) {
            Ok(body) => body == encode_member(&self.member),
            Err(FramedReadError::Storage(error)) if error.source.kind() != io::ErrorKind::NotFound => {
                return Err(error);
            }
            Err(_) => false,
        };
        if !is_whole {
            write(&*self.storage, &self.member)?;
        }
        Ok(!is_whole)
    }
}

fn write(storage: &dyn Storage, member: &JoinedMember) -> Result<(), LogError> {
    write_framed(storage, MAGIC, UNFINISHED, FILE, &encode_member(member))
}

/// The contents of the file. `None` on the founder.
fn load(storage: &dyn Storage) -> Result<Option<JoinedMember>, OpenMetadataError> {
    match read_framed(storage, MAGIC, FILE) {
        Ok(body) => decode_member(&body).map(Some).map_err(|_| OpenMetadataError::Member),
        Err(FramedReadError::Damaged { .. }) => Err(OpenMetadataError::Member),
        Err(FramedReadError::Storage(error)) if error.source.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::FaultyVolume;

    use super::*;
    use crate::test_commands::raft_id;

    #[test]
    fn a_directory_joins_once() {
        let volume = FaultyVolume::new(1);
        assert_eq!(metadata_presence(&volume).unwrap(), Presence::Nothing);
        note_joined(&volume, raft_id(3), "c1").unwrap();
        volume.crash();
        let joined = Presence::Joined { raft_id: raft_id(3), cluster_id: "c1".to_owned() };
        assert_eq!(metadata_presence(&volume).unwrap(), joined);
        let member = JoinedMember { raft_id: raft_id(3), cluster_id: "c1".to_owned() };
        assert_eq!(load(&*volume.directory(LOG_DIRECTORY)).unwrap(), Some(member));
        assert!(matches!(note_joined(&volume, raft_id(4), "c1"), Err(NoteJoinedError::NotEmpty)));
    }

    #[test]
    fn a_damaged_file_is_never_taken_for_none_and_the_way_out_is_told() {
        let volume = FaultyVolume::new(2);
        note_joined(&volume, raft_id(3), "c1").unwrap();
        volume.flip_bit("raft/member", 25, 1).unwrap();
        let damaged = metadata_presence(&volume).unwrap_err();
        assert!(matches!(damaged, OpenMetadataError::Member));
        assert!(damaged.to_string().contains("liftbridge-admin cluster remove"), "{damaged}");
    }
}

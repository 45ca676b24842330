//! Raft's storage: hard state, membership, the entries since the newest snapshot, and snapshots. It keeps memory and
//! medium the same.
//!
//! Opening it distinguishes these cases:
//!
//! | case | snapshots | log | what happens |
//! |---|---|---|---|
//! | `missing` | none | empty | refused if there is data, because a new cluster would not know of it |
//! | `founding` | none | empty | the cluster is founded: a snapshot at index 1 and term 1 is written |
//! | `joined` | none, but the server has a raft id | no entry | the server starts empty and receives a snapshot |
//! | `resuming` | newest whole | continues it | it is used |
//! | `falling back` | newest damaged, an older one whole | continues the older one | it is used, with a warning |
//! | `sent` | newest whole, sent by another server | other entry at its index | the log is void, the snapshot used |
//! | `unreachable` | none whole that the log continues | any | refused: the committed metadata is unknown |
//! | `forgetful` | beyond index 1, or there is data | no hard state | refused: it could vote twice in one term |

mod renewing;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_commitlog::{LogError, Shortage, Volume};
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use thiserror::Error;

use crate::cluster_state::ClusterState;
use crate::codec::{DecodeError, JoinedMember, SnapshotContents, decode_snapshot, encode_snapshot};
use crate::encryption_at_rest::EncryptionAtRest;
use crate::framed_file::FramedReadError;
use crate::log_index::LogIndex;
use crate::member_file::MemberFile;
use crate::node_id::RaftId;
use crate::raft_log::{PersistError, RaftLog, RaftLogError, Replayed};
use crate::reserve::Reserve;
use crate::snapshot_store::SnapshotStore;

/// The directory of the raft log and the reserve, on the volume.
pub(crate) const LOG_DIRECTORY: &str = "raft";
/// The directory of the snapshots.
pub(crate) const SNAPSHOT_DIRECTORY: &str = "raft/snapshots";
/// The founding snapshot takes the place of the first log entry. So a server that joins later always receives a
/// snapshot that contains the membership. It never replays a membership change without one.
const FOUNDING_INDEX: LogIndex = LogIndex::new(1);
const FOUNDING_TERM: u64 = 1;
/// The index before every entry, for a server that joined and has received nothing yet.
const NOTHING_YET: LogIndex = LogIndex::new(0);

/// What an operator can do if the server is one of several: its peers have all the metadata.
pub(crate) const REJOIN: &str = "where the server is one of several, run `liftbridge-admin cluster remove` for it and let it \
    join again with an empty data directory, never with an older copy of this one; where it is the only one, restore the \
    directory `raft` from a backup";

/// The metadata could not be opened.
#[derive(Debug, Error)]
pub enum OpenMetadataError {
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] LogError),
    /// The raft log could not be opened or read.
    #[error("raft log: {0}")]
    Log(#[from] RaftLogError),
    /// A snapshot or the file `raft/member` could not be read.
    #[error(transparent)]
    Snapshot(#[from] FramedReadError),
    /// A snapshot or an entry has a good checksum, but its content is invalid here.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The file with the server's raft id and cluster, written when it joined, is damaged.
    #[error("`raft/member`, which says as which member of its cluster this server takes part, is damaged; {REJOIN}")]
    Member,
    /// The metadata is missing though there is data.
    #[error("the directory `raft` is missing or empty though there is data; {REJOIN}")]
    Missing,
    /// The log continues none of the whole snapshots.
    #[error(
        "the committed metadata cannot be read back: no whole snapshot in `raft/snapshots` is continued by the log in \
         `raft`; {REJOIN}"
    )]
    Unreachable,
    /// The hard state with the latest vote is missing.
    #[error("the log in `raft` lost its hard state; {REJOIN}")]
    Forgetful,
    /// Raft refuses the stored state, or could not commit the entries in the log.
    #[error("raft: {reason}")]
    Raft {
        /// The reason.
        reason: String,
    },
}

impl OpenMetadataError {
    /// Whether another try would certainly fail in the same way.
    pub fn is_lasting(&self) -> bool {
        matches!(self, Self::Decode(_) | Self::Member | Self::Missing | Self::Unreachable | Self::Forgetful)
    }
}

/// Raft's storage, in memory and on the medium.
#[derive(Debug)]
pub(crate) struct RaftStorage {
    log: RaftLog,
    reserve: Reserve,
    snapshots: SnapshotStore,
    /// The entries after `snapshot_index`, contiguous.
    entries: VecDeque<Entry>,
    hard_state: HardState,
    /// The members as of the last applied entry.
    membership: ConfState,
    snapshot_index: LogIndex,
    snapshot_term: u64,
    /// The members as of the newest snapshot.
    snapshot_membership: ConfState,
    /// The raft id and cluster that this server got when it joined. `None` if it founded the cluster.
    joined: Option<Arc<MemberFile>>,
    /// A newer snapshot than the one on the medium, for servers that the stored one does not list as members yet.
    for_others: Option<Snapshot>,
    /// Whether another server needs a newer snapshot than the stored one.
    newer_wanted: AtomicBool,
}

/// An opened storage, and the state from its newest usable snapshot.
#[derive(Debug)]
pub(crate) struct OpenedStorage {
    pub(crate) storage: RaftStorage,
    pub(crate) state: ClusterState,
    /// Whether the cluster was founded by this call.
    pub(crate) founded: bool,
}

impl RaftStorage {
    /// Opens the storage on the volume. If there is none, founds a cluster in the state `founding`, if that is given.
    pub(crate) fn open(
        volume: &dyn Volume,
        snapshot_retain: usize,
        founding: Option<&ClusterState>,
        at_rest: &EncryptionAtRest,
    ) -> Result<OpenedStorage, OpenMetadataError> {
        let mut snapshots =
            SnapshotStore::open(volume.directory(SNAPSHOT_DIRECTORY), snapshot_retain, at_rest.clone())?;
        let (mut log, replayed) = RaftLog::open(volume.directory(LOG_DIRECTORY), at_rest)?;
        let joined = MemberFile::open(volume.directory(LOG_DIRECTORY))?;
        let founded = joined.is_none() && snapshots.kept().is_empty() && log.is_empty();
        if founded {
            let state = founding.ok_or(OpenMetadataError::Missing)?;
            let founder = [RaftId::FOUNDER.get()];
            snapshots.write(FOUNDING_INDEX, &encode_snapshot(FOUNDING_INDEX, FOUNDING_TERM, &founder, &[], state))?;
        }
        let contents = match &joined {
            Some(file) if snapshots.kept().is_empty() => nothing_yet(file.member(), &replayed)?,
            _ => newest_usable(&snapshots, &replayed)?,
        };
        let has_nothing = contents.index == NOTHING_YET;
        let hard_state = match replayed.hard_state {
            Some(state) => state,
            // Nothing was ever committed. That is certain only if the volume holds no data, which `founding` tells.
            None if contents.index == FOUNDING_INDEX && replayed.entries.is_empty() && founding.is_some() => {
                HardState::default()
            }
            // This raft id is new, so no other server has asked for its vote yet.
            None if has_nothing && log.is_empty() => HardState::default(),
            None => return Err(OpenMetadataError::Forgetful),
        };
        let hard_state = not_behind(hard_state, &contents);
        let is_void = is_void(&replayed.entries, &contents);
        if is_void {
            let finished = log.reset(contents.index, &hard_state);
            finished.map_err(|error| OpenMetadataError::Raft { reason: error.to_string() })?;
        }
        let followers = replayed.entries.into_iter().filter(|entry| !is_void && entry.index > contents.index.get());
        let entries = followers.collect();
        let membership = ConfState::from((contents.voters.clone(), contents.learners.clone()));
        let storage = Self {
            log,
            reserve: Reserve::open(volume.directory(LOG_DIRECTORY)),
            snapshots,
            entries,
            hard_state,
            snapshot_membership: membership.clone(),
            membership,
            snapshot_index: contents.index,
            snapshot_term: contents.term,
            joined: joined.map(Arc::new),
            for_others: None,
            newer_wanted: AtomicBool::new(false),
        };
        Ok(OpenedStorage { storage, state: contents.state, founded })
    }

    /// This server's raft id.
    pub(crate) fn raft_id(&self) -> RaftId {
        self.joined.as_ref().map_or(RaftId::FOUNDER, |file| file.member().raft_id)
    }

    /// The members as of the last applied entry.
    pub(crate) fn membership(&self) -> &ConfState {
        &self.membership
    }

    /// Sets the members.
    pub(crate) fn set_membership(&mut self, membership: ConfState) {
        self.membership = membership;
    }

    /// Whether another server has needed a newer snapshot than the stored one since the last call.
    pub(crate) fn take_newer_wanted(&mut self) -> bool {
        std::mem::take(self.newer_wanted.get_mut())
    }

    /// Keeps a snapshot of `state` for other servers. The entry at `index` was the last one applied.
    pub(crate) fn offer(&mut self, index: LogIndex, term: u64, state: &ClusterState) {
        let body = self.encode_snapshot(index, term, state);
        self.for_others = Some(raft_snapshot(index, term, &self.membership, body));
    }

    /// Installs a snapshot that another server sent, with its hard state. Both are durable on return.
    ///
    /// The vote is written first, with the old commit index. Then comes the snapshot, then the record that the log is
    /// void. If a crash comes in between, opening recognises the case `sent`.
    pub(crate) fn take_in(&mut self, snapshot: &Snapshot, hard_state: &HardState) -> Result<(), InstallSnapshotError> {
        let metadata = snapshot.get_metadata();
        let index = LogIndex::new(metadata.index);
        let vote = HardState { commit: self.hard_state.commit, ..hard_state.clone() };
        self.persist(&[], Some(&vote))?;
        self.snapshots.write(index, &snapshot.data)?;
        let hard_state = HardState { commit: metadata.index, ..vote };
        self.log.reset(index, &hard_state)?;
        self.hard_state = hard_state;
        self.entries.clear();
        (self.snapshot_index, self.snapshot_term) = (index, metadata.term);
        self.snapshot_membership = metadata.get_conf_state().clone();
        self.membership = self.snapshot_membership.clone();
        self.for_others = None;
        self.snapshots.prune()?;
        Ok(())
    }

    /// The last entry in the newest snapshot.
    pub(crate) fn snapshot_index(&self) -> LogIndex {
        self.snapshot_index
    }

    /// Stores entries, and the hard state if it changed. Both are durable on return. On a full disk it uses the
    /// reserve.
    ///
    /// The stored commit index never exceeds the last stored entry. A follower may know of a higher one, but a log
    /// that ends before its own commit index would be taken for damaged.
    pub(crate) fn persist(&mut self, entries: &[Entry], hard_state: Option<&HardState>) -> Result<(), PersistError> {
        if entries.is_empty() && hard_state.is_none() {
            return Ok(());
        }
        let last = entries.last().map_or(self.last(), |entry| entry.index);
        let hard_state = hard_state.map(|state| HardState { commit: state.commit.min(last), ..state.clone() });
        loop {
            match self.log.append(entries, hard_state.as_ref()) {
                Err(error) if error.is_disk_full() && self.reserve.give_up_slice() => {}
                appended => break appended?,
            }
        }
        if entries.iter().any(|entry| !entry.data.is_empty()) {
            // The first command after each start is the server's registration. The start is complete with it.
            self.reserve.keep_for_starts();
        }
        if let Some(first) = entries.first() {
            while self.entries.back().is_some_and(|last| last.index >= first.index) {
                self.entries.pop_back();
            }
            self.entries.extend(entries.iter().cloned());
        }
        if let Some(state) = hard_state {
            self.hard_state = state;
        }
        Ok(())
    }

    /// Fills up the reserve, as far as there is room.
    pub(crate) fn replenish_reserve(&mut self) {
        self.reserve.replenish();
    }

    /// Sets the commit index. It reaches the medium with the next entries. If it is lost in a restart, the entries in
    /// the log are committed again.
    pub(crate) fn set_commit(&mut self, commit: u64) {
        self.hard_state.commit = commit;
    }

    /// Encodes a snapshot of `state`, which is the state after the entry at `index`.
    pub(crate) fn encode_snapshot(&self, index: LogIndex, term: u64, state: &ClusterState) -> Vec<u8> {
        encode_snapshot(index, term, &self.membership.voters, &self.membership.learners, state)
    }

    /// Writes a snapshot and removes what it makes superfluous: entries in memory, older snapshots, and log records
    /// that not even the oldest remaining snapshot needs.
    pub(crate) fn install_snapshot(
        &mut self,
        index: LogIndex,
        term: u64,
        membership: ConfState,
        body: &[u8],
    ) -> Result<(), InstallSnapshotError> {
        self.snapshots.write(index, body)?;
        while self.entries.front().is_some_and(|entry| entry.index <= index.get()) {
            self.entries.pop_front();
        }
        self.snapshot_index = index;
        self.snapshot_term = term;
        self.snapshot_membership = membership;
        self.for_others = None;
        if let Some(oldest) = self.snapshots.prune()? {
            self.log.compact(oldest.next().get(), &self.hard_state)?;
        }
        Ok(())
    }

    /// Closes the files cleanly and stores the commit index, so that the next start notices missing entries.
    pub(crate) fn close(&mut self) -> Result<(), PersistError> {
        self.log.append(&[], Some(&self.hard_state))?;
        Ok(self.log.close()?)
    }

    fn first(&self) -> u64 {
        self.snapshot_index.next().get()
    }

    fn last(&self) -> u64 {
        self.entries.back().map_or(self.snapshot_index.get(), |entry| entry.index)
    }

    fn position(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.first())?).ok()
    }
}

/// A snapshot could not be written, or the files it makes superfluous could not be removed.
#[derive(Debug, Error)]
pub(crate) enum InstallSnapshotError {
    #[error(transparent)]
    Storage(#[from] LogError),
    #[error(transparent)]
    Log(#[from] PersistError),
}

impl InstallSnapshotError {
    /// What ran short, space or file descriptors, if nothing is broken and a retry may succeed.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        match self {
            Self::Storage(error) => error.shortage(),
            Self::Log(error) => error.shortage(),
        }
    }
}

impl Storage for RaftStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.membership.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.first() {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let (Some(start), Some(end)) = (self.position(low), self.position(high)) else {
            return Err(raft::Error::Store(StorageError::Unavailable));
        };
        if start > end || end > self.entries.len() {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let mut entries: Vec<Entry> = self.entries.range(start..end).cloned().collect();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.snapshot_index.get() {
            return Ok(self.snapshot_term);
        }
        let Some(position) = self.position(index) else {
            return Err(raft::Error::Store(StorageError::Compacted));
        };
        self.entries.get(position).map(|entry| entry.term).ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// The newest snapshot that lists `to` as a member. A server ignores a snapshot that does not list it.
    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let takes_part = |membership: &ConfState| membership.voters.contains(&to) || membership.learners.contains(&to);
        if let Some(offered) = &self.for_others {
            let metadata = offered.get_metadata();
            if metadata.index >= request_index && takes_part(metadata.get_conf_state()) {
                return Ok(offered.clone());
            }
        }
        if request_index <= self.snapshot_index.get() && takes_part(&self.snapshot_membership) {
            let read = self.snapshots.read(self.snapshot_index);
            let snapshot =
                |body| raft_snapshot(self.snapshot_index, self.snapshot_term, &self.snapshot_membership, body);
            if let Ok(body) = read {
                return Ok(snapshot(body));
            }
        }
        self.newer_wanted.store(true, Ordering::Relaxed);
        Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}

fn raft_snapshot(index: LogIndex, term: u64, membership: &ConfState, body: Vec<u8>) -> Snapshot {
    let mut snapshot = Snapshot::default();
    snapshot.set_data(body.into());
    let metadata = snapshot.mut_metadata();
    (metadata.index, metadata.term) = (index.get(), term);
    metadata.set_conf_state(membership.clone());
    snapshot
}

/// The contents for a server that has joined a cluster and received nothing yet.
fn nothing_yet(member: &JoinedMember, replayed: &Replayed) -> Result<SnapshotContents, OpenMetadataError> {
    if !replayed.entries.is_empty() {
        return Err(OpenMetadataError::Unreachable);
    }
    let state = ClusterState { digest: None, ..ClusterState::founded(member.cluster_id.clone()) };
    Ok(SnapshotContents { index: NOTHING_YET, term: 0, voters: Vec::new(), learners: Vec::new(), state })
}

/// Whether the log has a different entry at the snapshot's index. Then another server sent the snapshot to replace
/// the log, and a crash came before the log was marked as void.
fn is_void(entries: &[Entry], snapshot: &SnapshotContents) -> bool {
    entries.iter().any(|entry| entry.index == snapshot.index.get() && entry.term != snapshot.term)
}

/// The newest snapshot that is whole, if the log continues it. A snapshot with a good checksum that cannot be decoded
/// is not damaged, so it is refused and not skipped.
fn newest_usable(snapshots: &SnapshotStore, replayed: &Replayed) -> Result<SnapshotContents, OpenMetadataError> {
    for index in snapshots.kept().iter().rev() {
        match snapshots.read(*index) {
            Ok(body) => {
                let contents = decode_snapshot(&body)?;
                return if is_continued(contents.index, replayed) {
                    Ok(contents)
                } else {
                    Err(OpenMetadataError::Unreachable)
                };
            }
            Err(FramedReadError::Damaged { file }) => {
                tracing::warn!(file, "metadata snapshot is damaged, trying the one before");
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(OpenMetadataError::Unreachable)
}

/// Whether the log continues the snapshot without a gap and reaches the commit index.
fn is_continued(snapshot: LogIndex, replayed: &Replayed) -> bool {
    let commit = replayed.hard_state.as_ref().map_or(0, |state| state.commit);
    let last = replayed.entries.last().map_or(0, |entry| entry.index);
    let connected = match replayed.entries.first() {
        Some(first) => first.index <= snapshot.next().get(),
        None => true,
    };
    connected && commit <= last.max(snapshot.get())
}

/// Raises the hard state to the snapshot's index and term if it is behind. A hard state may reach the medium later
/// than a snapshot, but everything in a snapshot is committed, and its term has been reached.
fn not_behind(mut state: HardState, contents: &SnapshotContents) -> HardState {
    state.commit = state.commit.max(contents.index.get());
    if state.term < contents.term {
        state.term = contents.term;
        state.vote = 0;
    }
    state
}

#[cfg(test)]
mod tests;

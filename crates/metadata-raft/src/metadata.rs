//! The handle to the cluster's metadata. It runs raft on its own thread and limits how many requests may wait for it.

mod options;
mod stepping;

use std::fmt;
use std::ops::{ControlFlow, Deref};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use liftbridge_commitlog::{LogError, Volume};
use liftbridge_types::BrokerId;
use parking_lot::{Mutex, RwLock};

use crate::admission::Join;
use crate::agreed_state::AgreedState;
use crate::call_reply::{CallReply, JoinAnswer};
use crate::cluster_event::{Applied, ClusterEvent, DeletedStream};
use crate::cluster_state::ClusterState;
use crate::codec::encode_command;
use crate::command::Command;
use crate::encryption_at_rest::RewrapMetadataError;
use crate::log_index::LogIndex;
use crate::node_id::RaftId;
use crate::proposal::{ProposalReply, Unavailable};
use crate::raft_node::{NodeFailure, NodeOptions, Ports, RaftNode};
use crate::raft_status::RaftProgress;
use crate::raft_storage::{OpenMetadataError, OpenedStorage, RaftStorage};
use crate::scrub::{DamagedFiles, StoredFiles};
use crate::sessions::{Heartbeat, HeartbeatAnswer};
use crate::state::AgreedStreams;
use crate::state::Stream;
use crate::stored_level::StoredLevel;
pub use options::MetadataOptions;
use stepping::Stepped;

/// The most proposals that callers should have waiting at once. All requests share one queue to raft's thread. A
/// proposal that finds it full is refused as [`Unavailable::Busy`].
pub const PROPOSALS_WAITING_MAX: usize = 1024;
/// The places added to the queue for messages and calls from other servers. One that finds the queue full is dropped,
/// as the network might have done.
const MESSAGES_WAITING_MAX: usize = 256;
/// The largest encoded command in bytes. The largest useful one lists every partition of the largest stream.
const COMMAND_BYTES_MAX: usize = 128 * 1024;
/// How often storing is tried again on a full disk while commands wait for room.
const ROOM_RETRY: Duration = Duration::from_secs(1);

/// What opening the metadata found. The state holds the rest, but it cannot tell which data of deleted streams must
/// still be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// Whether there was no metadata, so that the cluster was founded.
    pub founded: bool,
    /// This server's raft id.
    pub raft_id: RaftId,
    /// The last applied entry. The caller reports it as carried out once it has removed the deleted streams.
    pub index: LogIndex,
    /// The streams deleted since the newest snapshot. Their data may still be there.
    pub deleted: Vec<DeletedStream>,
}

/// The cluster's metadata. It is cheap to clone, and all clones share the same metadata.
#[derive(Clone)]
pub struct Metadata {
    shared: Arc<Shared>,
    requests: SyncSender<Request>,
}

struct Shared {
    state: Arc<AgreedState>,
    carried_out: AtomicU64,
    stored_level: StoredLevel,
    /// Whether a [`Request::CarriedOut`] is on its way to the thread. One at a time is enough.
    nudged: AtomicBool,
    failure: RwLock<Option<Unavailable>>,
    files: StoredFiles,
    /// The files that were found damaged and are not rewritten yet.
    damaged: RwLock<Vec<String>>,
    thread: Mutex<Option<JoinHandle<()>>>,
    /// The node, if it has no thread.
    stepped: Mutex<Option<Stepped>>,
}

enum Request {
    Propose {
        command: Vec<u8>,
        reply: ProposalReply,
    },
    Message {
        from: BrokerId,
        bytes: Bytes,
    },
    Join {
        join: Join,
        reply: CallReply<JoinAnswer>,
    },
    Heartbeat {
        beat: Heartbeat,
        reply: CallReply<HeartbeatAnswer>,
    },
    Resign,
    /// Rewrite damaged files.
    Renew {
        log_is_damaged: bool,
    },
    RewrapKeys {
        reply: CallReply<Result<usize, RewrapMetadataError>>,
    },
    CarriedOut,
    Close,
}

impl Metadata {
    /// Opens the metadata on `volume`, or founds the cluster. If this server is the only voter, all committed entries
    /// are applied on return. If it has peers, those entries are applied that it knows to be committed. Raft's thread
    /// passes everything applied later to `ports.deliver`, in order.
    ///
    /// # Errors
    /// When the metadata cannot be read back completely. A server never starts with less than what was committed.
    pub fn open(
        volume: &dyn Volume,
        options: &MetadataOptions,
        ports: Ports,
    ) -> Result<(Self, Recovery), OpenMetadataError> {
        let (metadata, recovery) = Self::open_without_thread(volume, options, ports)?;
        let Stepped { node, requests, .. } = metadata.shared.stepped.lock().take().expect("it was opened just now");
        let shared = metadata.shared.clone();
        let thread = std::thread::Builder::new().name("metadata".to_owned()).spawn(move || shared.run(node, &requests));
        let thread = thread.map_err(|error| OpenMetadataError::Raft { reason: error.to_string() })?;
        *metadata.shared.thread.lock() = Some(thread);
        Ok((metadata, recovery))
    }

    /// Like [`Self::open`], but raft runs only in [`Self::step`].
    ///
    /// # Errors
    /// See [`Self::open`].
    pub fn open_without_thread(
        volume: &dyn Volume,
        options: &MetadataOptions,
        ports: Ports,
    ) -> Result<(Self, Recovery), OpenMetadataError> {
        let OpenedStorage { storage, state, founded } = options.open_storage(volume)?;
        let (carried_out, raft_id, files) = (storage.snapshot_index(), storage.raft_id(), storage.files(volume));
        let state = Arc::new(AgreedState::new(state, carried_out));
        let (mut node, deleted) = replay(storage, &state, options.of_node(), ports)?;
        node.store_feature_level(carried_out).map_err(|error| OpenMetadataError::Raft { reason: error.to_string() })?;
        let recovery = Recovery { founded, raft_id, index: node.applied(), deleted };
        let shared = Arc::new(Shared {
            state,
            carried_out: AtomicU64::new(carried_out.get()),
            stored_level: StoredLevel::default(),
            nudged: AtomicBool::new(false),
            failure: RwLock::new(None),
            files,
            damaged: RwLock::default(),
            thread: Mutex::new(None),
            stepped: Mutex::new(None),
        });
        shared.stored_level.note(node.stored_feature_level());
        // One place more than for proposals and messages, for [`Request::CarriedOut`].
        let (requests, received) = sync_channel(PROPOSALS_WAITING_MAX + MESSAGES_WAITING_MAX + 1);
        *shared.stepped.lock() = Some(Stepped::new(node, received));
        Ok((Self { shared, requests }, recovery))
    }

    /// The present state. No entry is applied while the caller holds the returned guard, so drop it soon.
    pub fn state(&self) -> impl Deref<Target = ClusterState> + '_ {
        self.shared.state.read()
    }

    /// How far this server's raft log has come.
    pub fn progress(&self) -> RaftProgress {
        *self.shared.state.progress.lock()
    }

    /// All streams at this moment, and the last entry that this state contains.
    pub fn streams(&self) -> (LogIndex, Vec<Arc<Stream>>) {
        self.shared.state.look(|state| state.streams().iter().cloned().collect())
    }

    /// Like [`Self::streams`], with the settings that were agreed on at the same index.
    pub fn streams_and_settings(&self) -> AgreedStreams {
        let (index, mut agreed) = self.shared.state.look(|state| AgreedStreams {
            index: LogIndex::default(),
            streams: state.streams().iter().cloned().collect(),
            settings: state.agreed_settings().cloned(),
        });
        agreed.index = index;
        agreed
    }

    /// Proposes a command. Never blocks. Commands proposed at the same time are stored together.
    pub fn propose(&self, command: Command, reply: ProposalReply) {
        if let Some(failure) = self.failure() {
            return reply.answer(Err(failure.into()));
        }
        let command = encode_command(command);
        if command.len() > COMMAND_BYTES_MAX {
            let too_large = Unavailable::TooLarge { bytes: command.len(), limit: COMMAND_BYTES_MAX };
            return reply.answer(Err(too_large.into()));
        }
        match self.requests.try_send(Request::Propose { command, reply }) {
            Ok(()) | Err(TrySendError::Disconnected(_)) => {}
            Err(TrySendError::Full(request)) => {
                if let Request::Propose { reply, .. } = request {
                    reply.answer(Err(Unavailable::Busy.into()));
                }
            }
        }
    }

    /// Accepts a raft message from another server. Never blocks. The message is dropped if there is no room for it.
    pub fn receive(&self, from: BrokerId, bytes: Bytes) {
        let _ = self.requests.try_send(Request::Message { from, bytes });
    }

    /// Lets another server join the cluster, or answers why it cannot. Never blocks. The answer may have to wait
    /// until a change of membership is committed.
    pub fn join(&self, join: Join, reply: CallReply<JoinAnswer>) {
        // If there is no room, the reply is dropped, which answers the caller.
        let _ = self.requests.try_send(Request::Join { join, reply });
    }

    /// Accepts a heartbeat from a broker. Never blocks. Only the controller renews sessions.
    pub fn heartbeat(&self, beat: Heartbeat, reply: CallReply<HeartbeatAnswer>) {
        let _ = self.requests.try_send(Request::Heartbeat { beat, reply });
    }

    /// Hands the controller role to another server, if this server has it and another one can take it. The change is
    /// reported like any other change of this server's role.
    pub fn resign(&self) {
        let _ = self.requests.try_send(Request::Resign);
    }

    /// Reads all stored files and has damaged ones rewritten from memory. Returns the damaged files. `on_bytes`
    /// receives the number of bytes read, may block to slow the scrub down, and may end it. Blocks on file I/O.
    ///
    /// # Errors
    /// When a file cannot be read at all, or `raft/member` cannot be written.
    pub fn scrub(&self, mut on_bytes: impl FnMut(u64) -> ControlFlow<()>) -> Result<Vec<String>, LogError> {
        let DamagedFiles { mut names, log: log_is_damaged } = self.shared.files.scrub(&mut on_bytes)?;
        if !names.is_empty() {
            self.shared.damaged.write().clone_from(&names);
            // If there is no room for the request, the next scrub finds the damage again.
            let _ = self.requests.try_send(Request::Renew { log_is_damaged });
        }
        names.extend(self.shared.files.mend_member()?);
        Ok(names)
    }

    /// The files that were found damaged and could not be rewritten yet.
    pub fn damaged_files(&self) -> Vec<String> {
        self.shared.damaged.read().clone()
    }

    /// Encrypts the data keys of log and snapshots with the current master key, so that older master keys can be
    /// removed. Never blocks. Answers how many files did not use the current one.
    pub fn rewrap_keys(&self, reply: CallReply<Result<usize, RewrapMetadataError>>) {
        // If there is no room, the reply is dropped, which answers the caller.
        let _ = self.requests.try_send(Request::RewrapKeys { reply });
    }

    /// Reports that this server has carried out all events up to `index`, so that a snapshot may contain them.
    pub fn carried_out(&self, index: LogIndex) {
        self.shared.carried_out.fetch_max(index.get(), Ordering::AcqRel);
        if !self.shared.nudged.swap(true, Ordering::AcqRel) {
            // Sending fails if the thread has ended, and then no snapshot is due. It also fails if the queue is full.
            // Then the next call tries again.
            if self.requests.try_send(Request::CarriedOut).is_err() {
                self.shared.nudged.store(false, Ordering::Release);
            }
        }
    }

    /// Calls `then` once the cluster has reached the feature `level`, and this server's data directory makes releases
    /// of lower levels refuse to start. That may be now, or later on raft's thread. `then` must not block.
    pub fn once_level_is_stored(&self, level: u32, then: impl FnOnce() + Send + 'static) {
        self.shared.stored_level.once_at(level, Box::new(then));
    }

    /// Why nothing can be committed any more. `None` while the metadata works.
    pub fn failure(&self) -> Option<Unavailable> {
        self.shared.failure.read().clone()
    }

    /// Finishes the commands proposed before, writes clean files and ends the thread. Commands that do not fit on a
    /// full disk are answered with [`Unavailable::Closed`]. Blocks until all is done. A second call does nothing.
    pub fn close(&self) {
        if let Some(stepped) = self.shared.stepped.lock().take() {
            return stepped.close(&self.shared);
        }
        // If the thread has ended already, there is nothing to close.
        let _ = self.requests.send(Request::Close);
        let thread = self.shared.thread.lock().take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("metadata thread ended with a panic");
        }
    }
}

impl fmt::Debug for Metadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metadata").field("failure", &self.failure()).finish_non_exhaustive()
    }
}

/// Starts the node, which applies the entries in its log. Returns the streams that these entries deleted.
fn replay(
    storage: RaftStorage,
    state: &Arc<AgreedState>,
    options: NodeOptions,
    ports: Ports,
) -> Result<(RaftNode, Vec<DeletedStream>), OpenMetadataError> {
    let deleted = Arc::new(Mutex::new(Vec::new()));
    let noted = deleted.clone();
    let note = move |applied: Applied| {
        let gone = applied.events.into_iter().filter_map(|event| match event {
            ClusterEvent::StreamDeleted(stream) => Some(stream),
            _ => None,
        });
        noted.lock().extend(gone);
    };
    let mut node = RaftNode::start(storage, state.clone(), options, Ports::alone(note))?;
    node.connect(ports);
    let deleted = std::mem::take(&mut *deleted.lock());
    Ok((node, deleted))
}

impl Shared {
    /// Runs raft's thread. Raft panics if one of its invariants is broken. Such a panic ends the metadata log, not
    /// the server.
    fn run(&self, mut node: RaftNode, requests: &Receiver<Request>) {
        let served = catch_unwind(AssertUnwindSafe(|| self.serve(&mut node, requests)));
        let reason = match served {
            Ok(Ok(())) => return node.close(self.carried_out()),
            Ok(Err(failure)) => failure.to_string(),
            Err(panic) => {
                format!("metadata stopped at a broken invariant: {}; restart the server", panic_text(&*panic))
            }
        };
        refuse_until_closed(requests, &self.fail(node, reason));
    }

    /// Ends the node, and answers the callers that wait for it.
    fn fail(&self, mut node: RaftNode, reason: String) -> Unavailable {
        tracing::error!(reason, "metadata log failed, streams can no longer be changed");
        let failure = Unavailable::LogFailed { reason };
        *self.failure.write() = Some(failure.clone());
        node.refuse_waiting(&failure);
        failure
    }

    fn carried_out(&self) -> LogIndex {
        LogIndex::new(self.carried_out.load(Ordering::Acquire))
    }

    fn serve(&self, node: &mut RaftNode, requests: &Receiver<Request>) -> Result<(), NodeFailure> {
        let started = Instant::now();
        loop {
            let first = match next_request(requests, timeout(node, started.elapsed())) {
                // All handles were dropped.
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
                first => first.ok(),
            };
            let now = started.elapsed();
            if self.work(node, now, first.into_iter().chain(requests.try_iter()))? {
                return Ok(());
            }
            node.note_work(started.elapsed().saturating_sub(now));
        }
    }

    /// Handles these requests, and does all that is due. Returns `true` if one of them was the last one.
    fn work(
        &self,
        node: &mut RaftNode,
        now: Duration,
        requests: impl Iterator<Item = Request>,
    ) -> Result<bool, NodeFailure> {
        node.advance_to(now)?;
        let mut closing = false;
        for request in requests {
            closing |= self.take(node, request)?;
        }
        node.drive()?;
        let carried_out = self.carried_out();
        node.maybe_write_snapshot(carried_out)?;
        node.store_feature_level(carried_out)?;
        self.stored_level.note(node.stored_feature_level());
        if node.maybe_renew(carried_out)? {
            self.damaged.write().clear();
        }
        self.files.note_needed_from(node.log_needed_from());
        node.replenish_reserve();
        Ok(closing)
    }

    /// Handles a request. Returns `true` for the last one.
    fn take(&self, node: &mut RaftNode, request: Request) -> Result<bool, NodeFailure> {
        match request {
            Request::Propose { command, reply } => node.propose(command, reply).map(|()| false),
            Request::Message { from, bytes } => node.receive(&from, &bytes).map(|()| false),
            Request::Join { join, reply } => node.join(join, reply).map(|()| false),
            Request::Heartbeat { beat, reply } => {
                reply.answer(node.on_heartbeat(&beat));
                Ok(false)
            }
            Request::Resign => {
                node.resign();
                Ok(false)
            }
            Request::Renew { log_is_damaged } => {
                node.renew(log_is_damaged);
                Ok(false)
            }
            Request::RewrapKeys { reply } => {
                reply.answer(node.rewrap_keys().map_err(Into::into));
                Ok(false)
            }
            Request::CarriedOut => {
                self.nudged.store(false, Ordering::Release);
                Ok(false)
            }
            Request::Close => Ok(true),
        }
    }
}

/// How long the thread may wait for a request: until the next tick, or until storing is tried again on a full disk.
/// `None` = without limit.
fn timeout(node: &RaftNode, now: Duration) -> Option<Duration> {
    let tick = node.next_tick().map(|due| due.saturating_sub(now));
    let room = node.waits_for_room().then_some(ROOM_RETRY);
    tick.into_iter().chain(room).min()
}

/// Blocks until a request arrives or `timeout` has passed.
fn next_request(requests: &Receiver<Request>, timeout: Option<Duration>) -> Result<Request, RecvTimeoutError> {
    match timeout {
        Some(timeout) => requests.recv_timeout(timeout),
        None => requests.recv().map_err(|_| RecvTimeoutError::Disconnected),
    }
}

fn refuse_until_closed(requests: &Receiver<Request>, failure: &Unavailable) {
    for request in requests {
        match request {
            Request::Propose { reply, .. } => reply.answer(Err(failure.clone().into())),
            // Dropping these requests answers their callers.
            Request::Message { .. }
            | Request::Join { .. }
            | Request::Heartbeat { .. }
            | Request::Resign
            | Request::Renew { .. }
            | Request::RewrapKeys { .. }
            | Request::CarriedOut => {}
            Request::Close => return,
        }
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("unknown")
}

#[cfg(test)]
mod tests;

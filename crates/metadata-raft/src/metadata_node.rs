//! The cluster's metadata without a thread or a clock of its own. Its owner passes in the time and the messages. Each
//! call is one step, and the same calls always have the same results.
//!
//! Servers use [`Metadata`](crate::Metadata). This is the same node for callers that control time themselves, such as
//! a simulation of a whole cluster in one thread.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::Volume;
use liftbridge_types::BrokerId;

use crate::admission::Join;
use crate::agreed_state::AgreedState;
use crate::call_reply::{CallReply, JoinAnswer};
use crate::cluster_state::ClusterState;
use crate::codec::encode_command;
use crate::command::Command;
use crate::log_index::LogIndex;
use crate::metadata::{MetadataOptions, Recovery, replay};
use crate::proposal::{ProposalReply, Unavailable};
use crate::raft_node::{NodeFailure, Ports, RaftNode};
use crate::raft_storage::{OpenMetadataError, OpenedStorage};
use crate::sessions::{Heartbeat, HeartbeatAnswer};

/// One server's raft node, driven by its owner.
pub struct MetadataNode {
    node: RaftNode,
    state: Arc<AgreedState>,
}

impl MetadataNode {
    /// Opens the metadata on `volume`, or founds it, as [`Metadata::open`](crate::Metadata::open) does.
    ///
    /// # Errors
    /// When it cannot be read back completely.
    pub fn open(
        volume: &dyn Volume,
        options: &MetadataOptions,
        ports: Ports,
    ) -> Result<(Self, Recovery), OpenMetadataError> {
        let OpenedStorage { storage, state, founded } = options.open_storage(volume)?;
        let raft_id = storage.raft_id();
        let state = Arc::new(AgreedState::new(state, storage.snapshot_index()));
        let (node, deleted) = replay(storage, &state, options.of_node(), ports)?;
        let recovery = Recovery { founded, raft_id, index: node.applied(), deleted };
        Ok((Self { node, state }, recovery))
    }

    /// The committed state, as far as it is applied here.
    pub fn state(&self) -> impl Deref<Target = ClusterState> + '_ {
        self.state.read()
    }

    /// The last entry applied here.
    pub fn applied(&self) -> LogIndex {
        self.node.applied()
    }

    /// The feature level that every snapshot of this server has.
    pub fn stored_feature_level(&self) -> u32 {
        self.node.stored_feature_level()
    }

    /// Sets the current time, counted from any fixed moment.
    ///
    /// # Errors
    /// When the node cannot go on. All later calls then fail, too.
    pub fn advance_to(&mut self, now: Duration) -> Result<(), Unavailable> {
        self.node.advance_to(now).map_err(failed)
    }

    /// Proposes a command.
    ///
    /// # Errors
    /// When the node cannot go on.
    pub fn propose(&mut self, command: Command, reply: ProposalReply) -> Result<(), Unavailable> {
        self.node.propose(encode_command(command), reply).map_err(failed)
    }

    /// Accepts a raft message from another server.
    ///
    /// # Errors
    /// When the node cannot go on.
    pub fn receive(&mut self, from: &BrokerId, bytes: &[u8]) -> Result<(), Unavailable> {
        self.node.receive(from, bytes).map_err(failed)
    }

    /// Lets another server join the cluster, or answers why it cannot.
    ///
    /// # Errors
    /// When the node cannot go on.
    pub fn join(&mut self, join: Join, reply: CallReply<JoinAnswer>) -> Result<(), Unavailable> {
        self.node.join(join, reply).map_err(failed)
    }

    /// Accepts a heartbeat from a broker.
    pub fn heartbeat(&mut self, beat: &Heartbeat) -> HeartbeatAnswer {
        self.node.on_heartbeat(beat)
    }

    /// Hands the controller role to another server, if there is one that can take it.
    pub fn resign(&mut self) {
        self.node.resign();
    }

    /// Does all work that follows from the earlier calls: stores, sends, applies, delivers and answers. The caller
    /// reports that it has carried out all events up to `carried_out`, so that a snapshot may contain them.
    ///
    /// # Errors
    /// When the node cannot go on.
    pub fn settle(&mut self, carried_out: LogIndex) -> Result<(), Unavailable> {
        self.node.drive().map_err(failed)?;
        self.node.maybe_write_snapshot(carried_out).map_err(failed)?;
        self.node.store_feature_level(carried_out).map_err(failed)?;
        self.node.replenish_reserve();
        Ok(())
    }

    /// Closes the files cleanly and writes a snapshot if all events up to the last applied entry were carried out.
    pub fn close(mut self, carried_out: LogIndex) {
        self.node.close(carried_out);
    }
}

impl fmt::Debug for MetadataNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetadataNode").field("applied", &self.applied()).finish_non_exhaustive()
    }
}

fn failed(failure: NodeFailure) -> Unavailable {
    Unavailable::LogFailed { reason: failure.to_string() }
}

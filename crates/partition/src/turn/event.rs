//! The events that can happen to a partition. `mailbox` keeps their order, and `task` carries them out.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_commitlog::{Compaction, LogView};
use liftbridge_replication::{Assignment, Body, Explanation, Message};
use liftbridge_types::{BrokerId, BrokerIncarnation, Offset, PartitionEpoch, StreamSettings};
use tokio::sync::oneshot;

use crate::housekeeping::{ChangeKeys, KeysReply};
use crate::producers::{ProducersQuery, ProducersReport};
use crate::turn::upkeep::Duty;
use crate::write::{Proposal, RoomAnswer, Synced};

/// Everything that can happen to a partition.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most events are publishes, and a box would cost each an allocation")]
pub(crate) enum Event {
    /// A publisher wants messages to be stored.
    Publish(Proposal),
    /// The broker wants something to be done. The sender tells it when that is done.
    Command(Command, oneshot::Sender<()>),
    /// An event from the other servers, or about them.
    Peer(PeerEvent),
    /// A sync that ran outside of the turns has ended.
    Synced(Synced),
    /// A scheduled duty is due.
    Duty(Duty),
    /// A part of the log was compacted and has to be put in its place. A compactor that waits goes on with the pass
    /// when the sender returns it.
    Compacted(Box<Compaction>, Option<oneshot::Sender<Box<Compaction>>>),
}

/// The events from the other servers, or about them.
#[derive(Debug)]
pub enum PeerEvent {
    /// A peer sent a message about this partition.
    Message {
        /// The peer.
        from: BrokerId,
        /// Its message.
        message: Message,
    },
    /// The connection to a peer opened or closed.
    Link {
        /// The peer.
        to: BrokerId,
        /// Whether messages get through from now on.
        is_up: bool,
    },
    /// This broker's session with the controller lapsed or was renewed, or the controller has learned of other
    /// impairments from the brokers' sessions. The host has the present state of both.
    Session,
    /// A change of the in-sync replicas that this partition asked for will certainly never be committed.
    InSyncRefused {
        /// The version of the partition that the change was to follow.
        epoch: PartitionEpoch,
    },
    /// Stored records were found to be damaged.
    Damage {
        /// Their offsets.
        offsets: Range<Offset>,
    },
}

impl PeerEvent {
    /// The bytes of record batches in it.
    pub(crate) fn batch_bytes(&self) -> usize {
        match self {
            Self::Message { message: Message { body: Body::Append { batches, producers, .. }, .. }, .. } => {
                batches.iter().chain(producers).map(Bytes::len).sum()
            }
            Self::Message { message: Message { body: Body::Repair { batches, .. }, .. }, .. } => {
                batches.iter().map(Bytes::len).sum()
            }
            Self::Message { .. }
            | Self::Link { .. }
            | Self::Session
            | Self::InSyncRefused { .. }
            | Self::Damage { .. } => 0,
        }
    }
}

/// What the broker can ask of a partition.
#[derive(Debug)]
pub(crate) enum Command {
    /// Close the files until resumed.
    Pause,
    /// Open them again.
    Resume,
    /// Bring the replicas up to date, although the partition is paused.
    CatchUp,
    /// Tell the leader that there is no room here, before it sends anything.
    DiskFull,
    /// Remove the archived records before this offset.
    ShedArchived(Offset),
    /// Delete the log if it is offline because the leader lacks its messages, and answer whether it was.
    DiscardDiverged(oneshot::Sender<bool>),
    /// Give a view of the log, and open it for that if it is paused. The sender is dropped unused if that fails.
    View(oneshot::Sender<LogView>),
    /// Refuse publishes, or accept them again.
    SetReadonly(bool),
    /// Apply new stream settings.
    Settings(Box<StreamSettings>),
    /// Apply this assignment, with this incarnation of the broker.
    Assign(Box<Assignment>, Option<BrokerIncarnation>),
    /// Explain how the partition stands, if this broker leads it. Otherwise the sender is dropped unused.
    Explain(oneshot::Sender<Explanation>),
    /// Report the producers and message ids.
    Producers {
        /// Which producers.
        query: ProducersQuery,
        /// Gets the report. Dropped unused if the log is not open.
        reply: oneshot::Sender<ProducersReport>,
    },
    /// Report which master keys the files need.
    Keys {
        /// What to do about the keys before that.
        change: ChangeKeys,
        /// Gets the report. Dropped unused if there are no files.
        reply: KeysReply,
    },
    /// Do a duty that has waited for its step.
    Chore(Duty),
    /// Clean the log now, because much of it is removed.
    Clean,
    /// Store or refuse the publishes that wait for room.
    EndWaitForRoom(RoomAnswer),
    /// Nothing. Its completion shows that the earlier publishes are appended, refused, or waiting for room.
    Drain,
    /// Remove everything.
    Delete,
    /// Close cleanly, for good.
    Shutdown,
}

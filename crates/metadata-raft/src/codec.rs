//! Encodes commands, snapshots and messages as protobuf messages of `liftbridge.v1`. No other module of this crate
//! knows these messages.
//!
//! The bytes come from disk and from other servers. So decoding trusts no length, number or name, and every error has
//! a type.

mod archive;
mod balancing;
mod command;
mod housekeeping;
mod kafka;
pub(crate) mod links;
mod membership;
mod overrides;
mod producers;
mod queues;
mod raft_message;
mod raft_record;
mod rejection;
mod state;
mod tables;

use liftbridge_types::{
    BrokerId, ConsumerId, GroupId, InvalidName, InvalidStreamCompression, InvalidSubject, InvalidSyncPolicy,
    PartitionId, UnknownSetting,
};
use thiserror::Error;

use crate::command::Command;
use crate::node_id::{DirectoryId, RaftId};
use crate::rejection::Rejection;

pub(crate) use command::{decode_command, encode_command};
pub(crate) use membership::{
    JoinedMember, decode_member, decode_membership_change, encode_member, encode_membership_change,
};
pub(crate) use raft_message::{decode_message, encode_message};
pub(crate) use raft_record::{RaftRecord, decode_record, encode_entry, encode_hard_state, encode_reset};
pub(crate) use rejection::{decode_rejection, encode_rejection};
pub(crate) use state::{SnapshotContents, decode_snapshot, encode_snapshot};

impl Command {
    /// Encodes the command. The server that proposes it and the log use the same bytes.
    pub fn encode(self) -> Vec<u8> {
        encode_command(self)
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// When the bytes are not a command that this version knows.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_command(bytes)
    }
}

impl Rejection {
    /// Encodes the rejection for the server that asked for the command.
    pub fn encode(self) -> Vec<u8> {
        encode_rejection(self)
    }

    /// Decodes a rejection.
    ///
    /// # Errors
    /// When the bytes are not a rejection that this version knows.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_rejection(bytes)
    }
}

/// The bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The bytes are not the expected protobuf message.
    #[error("malformed message: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// A newer version of this software has written the message.
    #[error("`{message}` has version {version}, this server reads up to {supported}: upgrade it before starting")]
    NewerVersion {
        /// The kind of message.
        message: &'static str,
        /// The message's version.
        version: u32,
        /// The newest version known here.
        supported: u32,
    },
    /// This version does not know this kind of command, record or entry.
    #[error("unknown kind of {message}: written by a newer version of this server, upgrade it before starting")]
    UnknownKind {
        /// The kind of message.
        message: &'static str,
    },
    /// A required field is missing.
    #[error("`{field}` is missing")]
    Missing {
        /// The field's name.
        field: &'static str,
    },
    /// A number is outside its range.
    #[error("`{field}` is {value}, out of range")]
    OutOfRange {
        /// The field's name.
        field: &'static str,
        /// Its value.
        value: u64,
    },
    /// A text is not a valid name.
    #[error("`{field}` is no name: {source}")]
    Name {
        /// The field's name.
        field: &'static str,
        /// The reason.
        source: InvalidName,
    },
    /// The text is not the name of a compression.
    #[error("stream settings: {0}")]
    Compression(#[from] InvalidStreamCompression),
    /// This version does not know the sync policy of a stream.
    #[error(transparent)]
    Sync(#[from] InvalidSyncPolicy),
    /// This version does not know a setting.
    #[error(transparent)]
    Setting(#[from] UnknownSetting),
    /// This version does not take a setting of a queue.
    #[error(transparent)]
    QueueSetting(#[from] liftbridge_types::InvalidQueueSetting),
    /// A text is not a valid subject.
    #[error("stream subject: {0}")]
    Subject(#[from] InvalidSubject),
    /// A rule, a user or a quota is not valid.
    #[error(transparent)]
    Access(#[from] liftbridge_access_wire::InvalidMessage),
    /// Names that must be unique and ascending are not.
    #[error("`{field}` are not in order")]
    OutOfOrder {
        /// The field's name.
        field: &'static str,
    },
}

/// Refuses messages of newer versions and messages without a version.
fn check_version(message: &'static str, version: u32, supported: u32) -> Result<(), DecodeError> {
    match version {
        0 => Err(DecodeError::Missing { field: "version" }),
        _ if version > supported => Err(DecodeError::NewerVersion { message, version, supported }),
        _ => Ok(()),
    }
}

fn partition_id(number: u32) -> Result<PartitionId, DecodeError> {
    PartitionId::new(number).ok_or(DecodeError::OutOfRange { field: "partition", value: number.into() })
}

fn broker_id(text: &str) -> Result<BrokerId, DecodeError> {
    BrokerId::new(text).map_err(|source| DecodeError::Name { field: "broker id", source })
}

fn group_id(text: &str) -> Result<GroupId, DecodeError> {
    GroupId::new(text).map_err(|source| DecodeError::Name { field: "group", source })
}

fn consumer_id(text: &str) -> Result<ConsumerId, DecodeError> {
    ConsumerId::new(text).map_err(|source| DecodeError::Name { field: "consumer", source })
}

fn directory_id(text: &str) -> Result<DirectoryId, DecodeError> {
    DirectoryId::new(text).map_err(|source| DecodeError::Name { field: "directory", source })
}

fn raft_id(number: u64) -> Result<RaftId, DecodeError> {
    RaftId::new(number).ok_or(DecodeError::OutOfRange { field: "raft id", value: number })
}

fn port(number: u32) -> Result<u16, DecodeError> {
    u16::try_from(number).map_err(|_| DecodeError::OutOfRange { field: "port", value: number.into() })
}

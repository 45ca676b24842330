//! The records of `__kafka_groups`. `docs/internals/kafka.md` has their format. The newest record of a key counts, and
//! an empty value deletes the key.

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_kafka_codec::{DecodeError, Field, Form, messages};
use liftbridge_metadata_raft::Stream;
use liftbridge_partition::Producer;
use liftbridge_types::{Header, Message, ProducerEpoch, ProducerId, TIME_TO_LIVE_HEADER};

use crate::outputs::OutputIds;
use crate::pending::Transaction;

/// Keys and values are written like flexible Kafka messages. A later release can add tagged fields.
pub(super) const FORM: Form = Form { version: 0, is_flexible: true };
// The kinds of keys. Stored in logs: never reuse a number.
const GROUP: i8 = 1;
const OFFSET: i8 = 2;
const EPOCH: i8 = 3;
const CONSUMER: i8 = 4;
/// After this time, compaction keeps only the key of a deletion.
const DELETION_TIME_TO_LIVE: &str = "24h";
/// The header with the owners of a record's entries. Earlier releases pass over it.
const OWNERS_HEADER: &str = "owners";
/// The header with the pending offsets of a partition, the oldest first. Restores and earlier releases pass over it.
pub(super) const PENDING_HEADER: &str = "pending";

messages! {
    /// An empty text stands for an entry without an owner.
    struct StoredOwners {
        owners: Vec<String>,
    }

    struct Key {
        kind: i8,
        group: String,
        topic: String,
        partition: i32,
    }

    /// An offset of a group.
    pub struct Committed {
        /// The id of the stream. The offset does not count for a later stream of the same name.
        stream_id: i64,
        /// The next offset to read.
        offset: i64,
        leader_epoch: i32,
        metadata: String,
        /// When it was committed, in milliseconds since 1970.
        at: i64,
    }

    /// A group after its last completed rebalance.
    pub(super) struct StoredGroup {
        protocol_type: String,
        generation: i32,
        protocol: Option<String>,
        leader: Option<String>,
        /// When the record was written, in milliseconds since 1970.
        at: i64,
        members: Vec<StoredMember>,
    }

    pub(super) struct StoredMember {
        id: String,
        instance_id: Option<String>,
        client_id: String,
        host: String,
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32,
        subscription: Bytes,
        assignment: Bytes,
    }

    struct StoredPending {
        producer_id: i64,
        producer_epoch: i16,
        serial: i64,
        owner: String,
        committed: Committed,
    }

    /// A group has the type `consumer` while it has this record.
    pub(super) struct StoredEpoch {
        epoch: i32,
        /// When the record was written, in milliseconds since 1970.
        at: i64,
    }

    /// A member of such a group.
    pub(super) struct StoredConsumer {
        profile: Profile,
        epoch: i32,
        previous_epoch: i32,
        assigned: Vec<StoredPartition>,
        revoking: Vec<StoredPartition>,
    }

    pub(super) struct StoredPartition {
        stream_id: i64,
        number: i32,
        since_epoch: i32,
    }

    /// Who such a member is, and what it asks for.
    pub struct Profile {
        id: String,
        instance_id: Option<String>,
        rack_id: Option<String>,
        client_id: String,
        host: String,
        rebalance_timeout_ms: i32,
        /// The topics that it names, ascending. Some may not exist.
        names: Vec<String>,
        /// Empty if it has none.
        pattern: String,
        assignor: Option<String>,
        /// What its names and its pattern stood for at its last heartbeat, ascending.
        topics: Vec<Topic>,
        /// Only a classic member chooses its own.
        session_timeout_ms: i32,
        /// Only a classic member has any.
        protocols: Vec<Protocol>,
    }

    /// A stream whose partitions the coordinator assigns.
    pub struct Topic {
        name: String,
        stream_id: i64,
        partition_count: i32,
    }

    pub struct Protocol {
        name: String,
        metadata: Bytes,
    }
}

impl Committed {
    /// Whether the offset is one of this stream, which has the name of its topic now.
    pub fn counts_for(&self, stream: Option<&Stream>) -> bool {
        stream.is_some_and(|stream| stream.id.get() == self.stream_id.cast_unsigned())
    }
}

/// One record. `None` deletes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum GroupRecord {
    Group(String, Option<StoredGroup>),
    Offset(String, (String, i32), Option<Committed>),
    Epoch(String, Option<StoredEpoch>),
    /// With the slot of the member.
    Consumer(String, i32, Option<Box<StoredConsumer>>),
}

impl GroupRecord {
    pub(super) fn encode(self) -> Message {
        let (key, value) = match self {
            Self::Group(group, stored) => {
                (Key { kind: GROUP, group, ..Key::default() }, stored.map(|it| it.encode(FORM)))
            }
            Self::Offset(group, (topic, partition), committed) => {
                (Key { kind: OFFSET, group, topic, partition }, committed.map(|it| it.encode(FORM)))
            }
            Self::Epoch(group, stored) => {
                (Key { kind: EPOCH, group, ..Key::default() }, stored.map(|it| it.encode(FORM)))
            }
            Self::Consumer(group, slot, stored) => {
                (Key { kind: CONSUMER, group, partition: slot, ..Key::default() }, stored.map(|it| it.encode(FORM)))
            }
        };
        let deletion = || Header { name: TIME_TO_LIVE_HEADER.into(), value: DELETION_TIME_TO_LIVE.into() };
        let headers = Vec::from_iter(value.is_none().then(deletion));
        Message { key: Some(key.encode(FORM).into()), value: value.unwrap_or_default().into(), headers }
    }

    /// `None` for a record of a kind that a later release has added.
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Option<Self>, DecodeError> {
        fn stored<T: Field>(value: &[u8]) -> Result<Option<T>, DecodeError> {
            // A copy, because a slice would keep the whole batch in memory.
            (!value.is_empty()).then(|| T::decode(Bytes::copy_from_slice(value), FORM)).transpose()
        }
        let Key { kind, group, topic, partition } = Key::decode(Bytes::copy_from_slice(key), FORM)?;
        Ok(match kind {
            GROUP => Some(Self::Group(group, stored(value)?)),
            OFFSET => Some(Self::Offset(group, (topic, partition), stored(value)?)),
            EPOCH => Some(Self::Epoch(group, stored(value)?)),
            CONSUMER => Some(Self::Consumer(group, partition, stored(value)?.map(Box::new))),
            _ => None,
        })
    }
}

/// Adds the owners of a record's entries: that of an offset, or those of a group, its assignments and each member.
pub(super) fn with_owners<'a>(mut record: Message, owners: impl IntoIterator<Item = Option<&'a Owner>>) -> Message {
    let owners = Vec::from_iter(owners.into_iter().map(|owner| owner.map_or("", Owner::as_str).to_owned()));
    if owners.iter().any(|owner| !owner.is_empty()) {
        let value = StoredOwners { owners }.encode(FORM).into();
        record.headers.push(Header { name: OWNERS_HEADER.into(), value });
    }
    record
}

/// The owners that [`with_owners`] has added. A record of an earlier release has none.
pub(super) fn owners_in(headers: &[Header]) -> impl Iterator<Item = Option<Owner>> + use<> {
    let header = headers.iter().find(|header| header.name == OWNERS_HEADER);
    let stored = header.and_then(|header| StoredOwners::decode(header.value.clone(), FORM).ok());
    stored.unwrap_or_default().owners.into_iter().map(|owner| Owner::parse(&owner))
}

/// An offset in memory.
#[derive(Clone, Debug)]
pub struct KeptOffset {
    pub committed: Committed,
    /// Whether a link or a restore has stored it.
    pub is_copy: bool,
    /// A pending offset has none: they come with its marker.
    pub outputs: OutputIds,
    pub(super) owner: Option<Owner>,
}

impl KeptOffset {
    /// One that a client has committed here.
    pub(super) fn new(committed: Committed, owner: Option<Owner>) -> Self {
        Self { committed, is_copy: false, outputs: OutputIds::default(), owner }
    }
}

/// An offset that counts if its transaction commits.
#[derive(Clone, Debug)]
pub(super) struct PendingOffset {
    pub(super) transaction: Transaction,
    pub(super) kept: KeptOffset,
}

/// Adds pending offsets to the record of an offset.
pub(super) fn with_pending(mut record: Message, pending: &[PendingOffset]) -> Message {
    let stored = |PendingOffset { transaction, kept }: &PendingOffset| StoredPending {
        producer_id: transaction.producer.id.get().cast_signed(),
        producer_epoch: transaction.producer.epoch.get().cast_signed(),
        serial: transaction.serial.cast_signed(),
        owner: kept.owner.as_ref().map_or("", Owner::as_str).to_owned(),
        committed: kept.committed.clone(),
    };
    if !pending.is_empty() {
        // Without an offset that counts, the record looks like a deletion. But it must not expire.
        record.headers.retain(|header| header.name != TIME_TO_LIVE_HEADER);
        let value = Vec::from_iter(pending.iter().map(stored)).encode(FORM).into();
        record.headers.push(Header { name: PENDING_HEADER.into(), value });
    }
    record
}

/// The offsets that [`with_pending`] has added.
pub(super) fn pending_in(headers: &[Header]) -> Result<Vec<PendingOffset>, DecodeError> {
    let Some(header) = headers.iter().find(|header| header.name == PENDING_HEADER) else { return Ok(Vec::new()) };
    let pending = |StoredPending { producer_id, producer_epoch, serial, owner, committed }| {
        let id = ProducerId::new(producer_id.cast_unsigned()).ok()?;
        let epoch = ProducerEpoch::new(producer_epoch.cast_unsigned().into()).ok()?;
        let transaction = Transaction { producer: Producer { id, epoch }, serial: serial.cast_unsigned() };
        Some(PendingOffset { transaction, kept: KeptOffset::new(committed, Owner::parse(&owner)) })
    };
    Ok(Vec::<StoredPending>::decode(header.value.clone(), FORM)?.into_iter().filter_map(pending).collect())
}

//! The records of `__kafka_groups`. `docs/kafka.md` has their format. The newest record of a key counts, and an empty
//! value deletes the key.

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_kafka_codec::{DecodeError, Field, Form, messages};
use liftbridge_metadata_raft::Stream;
use liftbridge_types::{Header, Message, TIME_TO_LIVE_HEADER};

/// Keys and values are written like flexible Kafka messages. A later release can add tagged fields.
const FORM: Form = Form { version: 0, is_flexible: true };
// The kinds of keys. Stored in logs: never reuse a number.
const GROUP: i8 = 1;
const OFFSET: i8 = 2;
/// After this time, compaction keeps only the key of a deletion.
const DELETION_TIME_TO_LIVE: &str = "24h";
/// The header with the owners of a record's entries. Earlier releases pass over it.
const OWNERS_HEADER: &str = "owners";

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

//! A cursor as a record of the stream `__cursors`: its key, its partition and its value.
//!
//! ```text
//! key:    "{cursor},{stream},{partition}"        decides the partition (docs/reference/grpc.md)
//!         and ";{bytes of the stream's name}"    behind it where that has commas: else two cursors could have one key
//! value:  | version: 1 (u8) | position (i64, little-endian) | stream id (u64, little-endian) |
//!         and of a group that was moved | begins: 0 or 1 (u8) | end (u64, little-endian) |
//!         or nothing: the cursor is deleted
//! header: owner: "user:ada"                      whose share the cursor takes; earlier releases pass over it
//! header: pending: | producer (u64) | epoch (u16) | serial (u64) | the value if that transaction commits |
//! header: copy, empty                            a link or a restore has stored the position
//! header: outputs                                see `outputs`
//! ```
//!
//! The id of the stream is stored because a position in a deleted stream means nothing in a new stream of that
//! name. 0 = the stream was not known when the cursor was set.

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_partition::Producer;
use liftbridge_types::{Header, Message, Offset, ProducerEpoch, ProducerId, StreamId};

use crate::pending::Transaction;

/// Written to disk, so never use a number again for another format.
const VERSION: u8 = 1;
const BEGINS: u8 = 1;
const VALUE_BYTES: usize = 26;
const OWNER_HEADER: &str = "owner";
const PENDING_HEADER: &str = "pending";

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    /// The position as the API numbers it. Any number can be stored but -1, which means that there is none.
    pub(super) position: i64,
    /// The id of the stream that the position is in; `None` = not known.
    pub(super) stream: Option<StreamId>,
    /// Set for a consumer group that was moved, until it reaches the end that the partition had at that time.
    pub(super) replay: Option<Replay>,
}

/// The messages that a moved group reads again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Replay {
    /// Whether no member has begun to read them yet.
    pub(super) begins: bool,
    /// The end of the partition when the group was moved. The group had processed no message at or after it.
    pub(super) end: Offset,
}

impl Cursor {
    /// Whether the position counts for `stream`, the one that has the name now. It does not if it is in another
    /// stream.
    pub(super) fn is_of(self, stream: Option<StreamId>) -> bool {
        self.stream.is_none() || stream.is_none() || self.stream == stream
    }

    /// The value of the cursor's record.
    pub(super) fn encode(self) -> Bytes {
        let mut value = Vec::with_capacity(VALUE_BYTES);
        value.push(VERSION);
        value.extend(self.position.to_le_bytes());
        value.extend(self.stream.map_or(0, StreamId::get).to_le_bytes());
        if let Some(Replay { begins, end }) = self.replay {
            value.push(u8::from(begins));
            value.extend(end.get().to_le_bytes());
        }
        value.into()
    }

    /// Reads the value of a record. `None` if the cursor was deleted, or if a client has published something else
    /// there.
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let (&VERSION, rest) = value.split_first()? else { return None };
        let (position, rest) = rest.split_first_chunk::<8>()?;
        let (stream, later) = rest.split_first_chunk::<8>()?;
        let stream = Some(u64::from_le_bytes(*stream)).filter(|id| *id != 0).map(StreamId::new);
        let replay = later.split_first().map(|(begins, end)| {
            // Older records do not have the end, so the group may be anywhere.
            let end = end.first_chunk::<8>().map_or(u64::MAX, |end| u64::from_le_bytes(*end));
            Replay { begins: *begins == BEGINS, end: Offset::new(end) }
        });
        Some(Self { position: i64::from_le_bytes(*position), stream, replay })
    }
}

/// A position that counts if its transaction commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pending {
    pub(super) transaction: Transaction,
    /// `None` = the cursor is deleted.
    pub(super) cursor: Option<Cursor>,
}

impl Pending {
    pub(super) fn header(self) -> Header {
        let Transaction { producer: Producer { id, epoch }, serial } = self.transaction;
        let cursor = self.cursor.map(Cursor::encode).unwrap_or_default();
        let value = [&id.get().to_le_bytes()[..], &epoch.get().to_le_bytes(), &serial.to_le_bytes(), &cursor].concat();
        Header { name: PENDING_HEADER.into(), value: value.into() }
    }

    pub(super) fn in_headers(headers: &[Header]) -> Option<Self> {
        let (id, rest) = headers.iter().find(|header| header.name == PENDING_HEADER)?.value.split_first_chunk()?;
        let (epoch, rest) = rest.split_first_chunk()?;
        let (serial, cursor) = rest.split_first_chunk()?;
        let id = ProducerId::new(u64::from_le_bytes(*id)).ok()?;
        let producer = Producer { id, epoch: ProducerEpoch::new(u16::from_le_bytes(*epoch).into()).ok()? };
        Some(Self {
            transaction: Transaction { producer, serial: u64::from_le_bytes(*serial) },
            cursor: Cursor::decode(cursor),
        })
    }
}

/// The record of a cursor.
pub(super) fn message(key: Bytes, value: Bytes, owner: Option<&Owner>) -> Message {
    let header = |owner: &Owner| Header { name: OWNER_HEADER.into(), value: owner.as_str().to_owned().into() };
    Message { key: Some(key), value, headers: Vec::from_iter(owner.map(header)) }
}

/// The owner in the headers of a record.
pub(super) fn owner_in(headers: &[Header]) -> Option<Owner> {
    let header = headers.iter().find(|header| header.name == OWNER_HEADER)?;
    Owner::parse(std::str::from_utf8(&header.value).ok()?)
}

/// The key of the cursor's record.
pub(super) fn key(cursor: &str, stream: &str, partition: i32) -> Bytes {
    if stream.contains(',') {
        return format!("{cursor},{stream},{partition};{}", stream.len()).into();
    }
    clients_key(cursor, stream, partition)
}

/// The key as clients compute it.
pub(super) fn clients_key(cursor: &str, stream: &str, partition: i32) -> Bytes {
    format!("{cursor},{stream},{partition}").into()
}

/// The parts of a key: the name of the cursor, the stream and the partition.
pub(super) fn parts_of(key: &[u8]) -> Option<(&str, &str, i32)> {
    let (names, partition) = std::str::from_utf8(key).ok()?.rsplit_once(',')?;
    let (partition, comma) = match partition.split_once(';') {
        Some((partition, bytes)) => (partition, names.len().checked_sub(bytes.parse::<usize>().ok()?)?.checked_sub(1)?),
        None => (partition, names.rfind(',')?),
    };
    let (cursor, stream) = names.split_at_checked(comma)?;
    Some((cursor, stream.strip_prefix(',')?, partition.parse().ok()?))
}

/// The partition that keeps the cursor of this key, if there are `partition_count`. Clients compute the same.
pub(super) fn partition_of(key: &[u8], partition_count: usize) -> usize {
    let count = u32::try_from(partition_count).unwrap_or(u32::MAX).max(1);
    usize::try_from(crc32fast::hash(key) % count).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn golden_bytes_of_a_cursor() {
        let cursor = Cursor { position: 258, stream: Some(StreamId::new(7)), replay: None };
        assert_eq!(&*cursor.encode(), b"\x01\x02\x01\0\0\0\0\0\0\x07\0\0\0\0\0\0\0");
        let moved = Cursor { replay: Some(Replay { begins: true, end: Offset::new(259) }), ..cursor };
        let value = b"\x01\x02\x01\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x01\x03\x01\0\0\0\0\0\0";
        assert_eq!(&*moved.encode(), value);
        let anywhere = Some(Replay { begins: true, end: Offset::new(u64::MAX) });
        assert_eq!(Cursor::decode(&value[..18]), Some(Cursor { replay: anywhere, ..cursor }), "it was written so once");
        assert_eq!(&*key("__group:g", "orders", 3), b"__group:g,orders,3");
    }

    /// The keys and their partitions are from the Go client's own test of its partitioner.
    #[test]
    fn a_cursor_is_where_existing_clients_look_for_it() {
        assert_eq!((partition_of(b"foobarbazqux", 2), partition_of(b"blah", 2)), (1, 0));
        assert_eq!(partition_of(b"blah", 0), 0);
    }

    #[test]
    fn a_position_in_a_deleted_stream_means_nothing_in_the_next() {
        let cursor = Cursor { position: 1, stream: Some(StreamId::new(7)), replay: None };
        assert!(cursor.is_of(Some(StreamId::new(7))) && cursor.is_of(None));
        assert!(!cursor.is_of(Some(StreamId::new(8))));
        assert!(Cursor { stream: None, ..cursor }.is_of(Some(StreamId::new(8))));
    }

    proptest! {
        #[test]
        fn a_key_tells_of_which_cursor_it_is(cursor in "[ab,;1]{0,6}", stream in "[ab,;1]{0,6}", partition: i32) {
            let key = key(&cursor, &stream, partition);
            prop_assert_eq!(parts_of(&key), Some((&*cursor, &*stream, partition)));
        }

        #[test]
        fn any_key_is_that_of_a_cursor_or_of_none(key in proptest::collection::vec(any::<u8>(), 0..20)) {
            let _ = parts_of(&key);
        }

        #[test]
        fn cursors_come_back_as_they_were(position: i64, id in 1..u64::MAX, replay: Option<(bool, u64)>) {
            let replay = replay.map(|(begins, end)| Replay { begins, end: Offset::new(end) });
            for stream in [None, Some(StreamId::new(id))] {
                let cursor = Cursor { position, stream, replay };
                prop_assert_eq!(Cursor::decode(&cursor.encode()), Some(cursor));
            }
        }

        #[test]
        fn any_bytes_are_a_cursor_or_none(bytes in proptest::collection::vec(any::<u8>(), 0..20)) {
            let _ = Cursor::decode(&bytes);
        }
    }
}

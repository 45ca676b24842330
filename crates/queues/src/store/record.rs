//! The records of `__queues`.
//!
//! ```text
//! key     slot: 4 bytes, big-endian
//! value   1  head  floor  digest  owner      the head of a state
//!         2  id  page                        a page of that state
//!         (empty)                            a free slot
//! ```
//!
//! `encoding` has the parts. Compaction keeps a deleted key for ever, so a key names no queue and no offset. Slots are
//! used again, and the stream never has more keys than the table once had entries.

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_coordinator::Slot;
use liftbridge_types::{Message, Offset};

use crate::encoding::{Malformed, Reader, put, put_text};
use crate::state::{Head, Page, StateId};

const HEAD: u8 = 1;
const PAGE: u8 = 2;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Head(StoredHead),
    Page(StateId, Box<Page>),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct StoredHead {
    pub(super) head: Head,
    /// No message before this offset is pending.
    pub(super) floor: Offset,
    /// The sum of the checksums of the pages. It shows after damage whether one of them is lost.
    pub(super) digest: u32,
    pub(super) owner: Option<Owner>,
}

pub(super) fn of_head(slot: Slot, StoredHead { head, floor, digest, owner }: &StoredHead) -> Message {
    let mut value = [&[HEAD], &head.encode()[..]].concat();
    put(&mut value, [floor.get(), u64::from(*digest)]);
    put_text(&mut value, owner.as_ref().map_or("", Owner::as_str));
    message(slot, value)
}

pub(super) fn of_page(slot: Slot, id: StateId, page: &[u8]) -> Message {
    let mut value = vec![PAGE];
    id.write(&mut value);
    value.extend_from_slice(page);
    message(slot, value)
}

pub(super) fn of_free(slot: Slot) -> Message {
    message(slot, Vec::new())
}

fn message(slot: Slot, value: Vec<u8>) -> Message {
    Message { key: Some(Bytes::copy_from_slice(&slot.to_be_bytes())), value: value.into(), headers: Vec::new() }
}

pub(super) fn slot(key: &[u8]) -> Result<Slot, Malformed> {
    key.try_into().map(Slot::from_be_bytes).map_err(|_| Malformed { field: "slot" })
}

/// `None` for a free slot.
pub(super) fn decode(value: &[u8]) -> Result<Option<Entry>, Malformed> {
    let Some((&kind, rest)) = value.split_first() else { return Ok(None) };
    let mut reader = Reader(rest);
    Ok(Some(match kind {
        HEAD => Entry::Head(StoredHead {
            head: Head::read(&mut reader)?,
            floor: Offset::new(reader.number("floor")?),
            digest: reader.number("digest")?,
            owner: Owner::parse(reader.text("owner")?),
        }),
        PAGE => Entry::Page(StateId::read(&mut reader)?, Box::new(Page::decode(reader.0)?)),
        _ => return Err(Malformed { field: "kind" }),
    }))
}

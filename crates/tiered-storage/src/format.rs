//! The bytes of manifests, tables of contents and pins, and the frame that they share with catalogues.
//! Numbers are little-endian.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use liftbridge_types::{ArchiveId, ArchiveWriter, BrokerIncarnation, ObjectId, Offset, Place, Timestamp};

// The first bytes of each kind. The last one is the version. Stored: never reuse a value.
const MANIFEST: [u8; 4] = *b"LBM\x01";
const OBJECT_LIST: [u8; 4] = *b"LBP\x01";
const TABLE: [u8; 4] = *b"LBT\x01";
pub(crate) const CATALOGUE: [u8; 4] = *b"LBC\x01";

/// One entry of a manifest: a block of batches, or a link to a leaf. A leaf is a manifest with older blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) offsets: Range<Offset>,
    pub(crate) place: Place,
    /// The number of blocks in the leaf. 0 = this is a block itself.
    pub(crate) linked_count: u32,
    pub(crate) bytes: u64,
    pub(crate) messages: u64,
    pub(crate) newest_time: Timestamp,
    /// The latest time that Kafka's consumers see, in milliseconds.
    pub(crate) client_time: i64,
    /// The wrapped data key of a block. Empty if it is not encrypted.
    pub(crate) key: Arc<[u8]>,
}

impl Span {
    pub(crate) fn is_link(&self) -> bool {
        self.linked_count > 0
    }

    pub(crate) fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.offsets.start.max(offsets.start) < self.offsets.end.min(offsets.end)
    }

    /// The link to a leaf with these blocks.
    pub(crate) fn link(blocks: &[Self], place: Place) -> Self {
        let edge = |block: Option<&Self>| block.map(|block| block.offsets.clone()).unwrap_or_default();
        Self {
            offsets: edge(blocks.first()).start..edge(blocks.last()).end,
            place,
            linked_count: u32::try_from(blocks.len()).unwrap_or(u32::MAX),
            bytes: total(blocks, |block| block.bytes),
            messages: total(blocks, |block| block.messages),
            newest_time: blocks.iter().map(|block| block.newest_time).max().unwrap_or_default(),
            client_time: blocks.iter().map(|block| block.client_time).max().unwrap_or(-1),
            key: Arc::default(),
        }
    }
}

pub(crate) fn total(spans: &[Span], measure: fn(&Span) -> u64) -> u64 {
    spans.iter().map(measure).fold(0, u64::saturating_add)
}

/// The kind, the CRC-32C of the body, and the body.
pub(crate) fn frame(kind: [u8; 4], body: &[u8]) -> Vec<u8> {
    [&kind, &crc_fast::crc32_iscsi(body).to_le_bytes(), body].concat()
}

/// The body, if the frame is of this kind and whole.
pub(crate) fn unframe(kind: [u8; 4], bytes: &[u8]) -> Option<&[u8]> {
    let (crc, body) = bytes.strip_prefix(&kind)?.split_first_chunk()?;
    (crc_fast::crc32_iscsi(body) == u32::from_le_bytes(*crc)).then_some(body)
}

pub(crate) fn encode_manifest(spans: &[Span]) -> Vec<u8> {
    let mut body = Vec::new();
    for span in spans {
        body.put_u64_le(span.offsets.start.get());
        body.put_u64_le(span.offsets.end.get());
        put_object(&mut body, span.place.object);
        body.put_u32_le(span.place.position);
        body.put_u32_le(span.place.length);
        body.put_u32_le(span.linked_count);
        body.put_u64_le(span.bytes);
        body.put_u64_le(span.messages);
        body.put_i64_le(span.newest_time.as_nanos());
        body.put_i64_le(span.client_time);
        body.put_u8(u8::try_from(span.key.len()).expect("a wrapped key has at most 133 bytes"));
        body.put_slice(&span.key);
    }
    frame(MANIFEST, &body)
}

/// `None` if the bytes are damaged. The spans follow each other without a gap.
pub(crate) fn decode_manifest(bytes: &[u8]) -> Option<Vec<Span>> {
    let (mut rest, mut spans) = (unframe(MANIFEST, bytes)?, Vec::<Span>::new());
    while !rest.is_empty() {
        let span = get_span(&mut rest)?;
        if span.offsets.is_empty() || spans.last().is_some_and(|last| last.offsets.end != span.offsets.start) {
            return None;
        }
        spans.push(span);
    }
    Some(spans)
}

fn get_span(rest: &mut &[u8]) -> Option<Span> {
    Some(Span {
        offsets: Offset::new(rest.try_get_u64_le().ok()?)..Offset::new(rest.try_get_u64_le().ok()?),
        place: Place {
            object: get_object(rest)?,
            position: rest.try_get_u32_le().ok()?,
            length: rest.try_get_u32_le().ok()?,
        },
        linked_count: rest.try_get_u32_le().ok()?,
        bytes: rest.try_get_u64_le().ok()?,
        messages: rest.try_get_u64_le().ok()?,
        newest_time: Timestamp::from_nanos(rest.try_get_i64_le().ok()?),
        client_time: rest.try_get_i64_le().ok()?,
        key: rest.try_get_u8().ok().and_then(|length| rest.split_off(..usize::from(length)))?.into(),
    })
}

/// The table of contents of a data object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    /// The streams of the manifests, as the bytes of a catalogue.
    pub(crate) catalogue: Bytes,
    /// By their positions in the data object.
    pub(crate) manifests: BTreeMap<u32, Bytes>,
}

impl Table {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let put_sized = |body: &mut Vec<u8>, bytes: &[u8]| {
            body.put_u64_le(bytes.len() as u64);
            body.put_slice(bytes);
        };
        let mut body = Vec::new();
        put_sized(&mut body, &self.catalogue);
        for (position, manifest) in &self.manifests {
            body.put_u32_le(*position);
            put_sized(&mut body, manifest);
        }
        frame(TABLE, &body)
    }

    /// `None` if the bytes are damaged.
    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let get_sized = |rest: &mut &[u8]| {
            let length = usize::try_from(rest.try_get_u64_le().ok()?).ok()?;
            Some(bytes.slice_ref(rest.split_off(..length)?))
        };
        let mut rest = unframe(TABLE, bytes)?;
        let mut table = Self { catalogue: get_sized(&mut rest)?, manifests: BTreeMap::new() };
        while !rest.is_empty() {
            table.manifests.insert(rest.try_get_u32_le().ok()?, get_sized(&mut rest)?);
        }
        Some(table)
    }
}

pub(crate) fn encode_objects(objects: impl Iterator<Item = ObjectId>) -> Vec<u8> {
    let mut body = Vec::new();
    objects.for_each(|object| put_object(&mut body, object));
    frame(OBJECT_LIST, &body)
}

pub(crate) fn decode_objects(bytes: &[u8]) -> Option<Vec<ObjectId>> {
    let mut rest = unframe(OBJECT_LIST, bytes)?;
    std::iter::from_fn(|| (!rest.is_empty()).then(|| get_object(&mut rest))).collect()
}

fn put_object(target: &mut Vec<u8>, ObjectId { archive, writer, number }: ObjectId) {
    target.put_u64_le(archive.0);
    target.put_u64_le(writer.incarnation.get());
    target.put_u32_le(writer.salt);
    target.put_u64_le(number);
}

fn get_object(rest: &mut &[u8]) -> Option<ObjectId> {
    let archive = ArchiveId(rest.try_get_u64_le().ok()?);
    let incarnation = BrokerIncarnation::new(rest.try_get_u64_le().ok()?);
    let writer = ArchiveWriter { incarnation, salt: rest.try_get_u32_le().ok()? };
    Some(ObjectId { archive, writer, number: rest.try_get_u64_le().ok()? })
}

/// The name of an object within the folders `data` and `contents` of its archive.
pub(crate) fn object_name(ObjectId { writer, number, .. }: ObjectId) -> String {
    format!("{:020}-{:08x}/{number:020}", writer.incarnation.get(), writer.salt)
}

/// `None` for a name that no server has given.
pub(crate) fn parse_object_name(archive: ArchiveId, name: &str) -> Option<ObjectId> {
    let (writer, number) = name.split_once('/')?;
    let (incarnation, salt) = writer.split_once('-')?;
    let incarnation = BrokerIncarnation::new(incarnation.parse().ok()?);
    let writer = ArchiveWriter { incarnation, salt: u32::from_str_radix(salt, 16).ok()? };
    Some(ObjectId { archive, writer, number: number.parse().ok()? }).filter(|object| object_name(*object) == name)
}

/// The text that binds an encrypted block to its place, so that it cannot be decrypted anywhere else.
pub(crate) fn sealing_place(Place { object, position, .. }: Place) -> String {
    format!("archive/{:016x}/{}/{position}", object.archive.0, object_name(object))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span() -> Span {
        let writer = ArchiveWriter { incarnation: BrokerIncarnation::new(4), salt: 5 };
        Span {
            offsets: Offset::new(1)..Offset::new(2),
            place: Place { object: ObjectId { archive: ArchiveId(3), writer, number: 6 }, position: 7, length: 8 },
            linked_count: 9,
            bytes: 10,
            messages: 11,
            newest_time: Timestamp::from_nanos(12),
            client_time: 13,
            key: [14].into(),
        }
    }

    #[test]
    fn the_bytes_of_a_manifest_never_change() {
        let widths = [8, 8, 8, 8, 4, 8, 4, 4, 4, 8, 8, 8, 8];
        let numbers = (1_u64..).zip(widths).flat_map(|(number, width)| number.to_le_bytes().into_iter().take(width));
        let bytes = encode_manifest(&[span()]);
        assert_eq!((&bytes[..4], &bytes[8..]), (&b"LBM\x01"[..], &numbers.chain([1, 14]).collect::<Vec<u8>>()[..]));
        assert_eq!(decode_manifest(&bytes), Some(vec![span()]));
    }

    #[test]
    fn a_manifest_with_a_wrong_bit_a_cut_or_an_overlap_is_refused() {
        let bytes = encode_manifest(&[span()]);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!((decode_manifest(&damaged), decode_manifest(&bytes[..at])), (None, None), "{at}");
        }
        assert_eq!(decode_manifest(&encode_manifest(&[span(), span()])), None);
    }

    #[test]
    fn the_bytes_of_a_table_never_change_and_a_cut_one_is_refused() {
        let table = Table { catalogue: "c".into(), manifests: [(7, "mm".into())].into() };
        let bytes = Bytes::from(table.encode());
        let body = b"\x01\0\0\0\0\0\0\0c\x07\0\0\0\x02\0\0\0\0\0\0\0mm";
        assert_eq!((&bytes[..4], &bytes[8..], Table::decode(&bytes)), (&b"LBT\x01"[..], &body[..], Some(table)));
        assert_eq!(Table::decode(&frame(TABLE, &body[..body.len() - 1]).into()), None);
        assert!((0..bytes.len()).all(|length| Table::decode(&bytes.slice(..length)).is_none()));
    }

    #[test]
    fn only_our_own_names_are_objects() {
        let (object, name) = (span().place.object, "00000000000000000004-00000005/00000000000000000006");
        assert_eq!((object_name(object).as_str(), parse_object_name(ArchiveId(3), name)), (name, Some(object)));
        assert_eq!(parse_object_name(ArchiveId(3), "4-5/6"), None);
        assert_eq!(decode_objects(&encode_objects([object].into_iter())), Some(vec![object]));
    }
}

//! The format of an entry: bytes of a log file, and their place. `docs/internals/journal.md` describes it.

use crate::checksum::crc32c;
use crate::codec::Cursor;
use crate::file_names;
use crate::journal::paths::split_path;
use crate::storage::BLOCK_BYTES;

/// Stored on disk: never reuse it. The format version follows it.
const MAGIC: [u8; 3] = *b"LBJ";
const FORMAT_VERSION: u8 = 1;
/// A file of the ring begins with an empty entry of this version, which has the file's salt in place of a position.
pub(super) const RING_VERSION: u8 = 2;
/// The magic, the version and the checksum of the rest of the header.
const PREFIX_BYTES: usize = 8;
/// The header without the path.
const FIXED_BYTES: usize = 28;

/// Bytes that belong at one place of a log file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    /// The path of the file, from the root of the volume.
    pub(super) path: &'a str,
    pub(super) position: u64,
    pub(super) bytes: &'a [u8],
}

/// Random bytes that precede each entry in a file of the ring. They are new for each use of the file. So neither an
/// old entry nor an old message that looks like one is taken for an entry.
pub(super) type Salt = [u8; 8];

/// The result of reading one entry.
enum Read<'a> {
    Whole(Entry<'a>),
    /// Its header is right, so the next entry can be found.
    Damaged,
    RingHeader(Salt),
    Newer(u8),
}

impl Entry<'_> {
    /// The file position after its bytes.
    pub(super) fn end(&self) -> u64 {
        self.position.saturating_add(self.bytes.len() as u64)
    }

    /// What stands before its bytes in the journal. `None` if a length does not fit into its field.
    pub(super) fn header(&self) -> Option<Vec<u8>> {
        self.header_of(FORMAT_VERSION)
    }

    fn header_of(&self, version: u8) -> Option<Vec<u8>> {
        let mut header = Vec::with_capacity(FIXED_BYTES + self.path.len());
        header.extend(MAGIC);
        header.extend([version, 0, 0, 0, 0]);
        header.extend(self.position.to_le_bytes());
        header.extend(u32::try_from(self.bytes.len()).ok()?.to_le_bytes());
        header.extend(crc32c(self.bytes).to_le_bytes());
        header.extend(u32::try_from(self.path.len()).ok()?.to_le_bytes());
        header.extend(self.path.as_bytes());
        let crc = header_crc(version, &header[PREFIX_BYTES..]);
        header[4..PREFIX_BYTES].copy_from_slice(&crc.to_le_bytes());
        Some(header)
    }
}

/// The first block of a file of the ring.
pub(super) fn ring_header(salt: Salt) -> Vec<u8> {
    let empty = Entry { path: "", position: u64::from_le_bytes(salt), bytes: &[] };
    let mut block = empty.header_of(RING_VERSION).unwrap_or_default();
    block.resize(BLOCK_BYTES, 0);
    block
}

/// The checksum depends on the version, so that a flipped bit is not taken for a newer format.
fn header_crc(version: u8, rest: &[u8]) -> u32 {
    crc32c(rest) ^ u32::from(version)
}

/// The entries of a journal file. In format 1, they end at the first header that is not valid: a crash has torn the
/// last round there. Nothing behind it is searched, because a message may contain bytes that look like an entry.
pub(super) fn entries(content: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    reads(content).filter_map(|read| if let Read::Whole(entry) = read { Some(entry) } else { None })
}

/// The version of the first entry that a newer version of this software has written.
pub(super) fn newer_version(content: &[u8]) -> Option<u8> {
    reads(content).find_map(|read| if let Read::Newer(version) = read { Some(version) } else { None })
}

fn reads(content: &[u8]) -> impl Iterator<Item = Read<'_>> {
    let first = read(&mut Cursor::new(content));
    let mut cursor = Cursor::new(content);
    let mut position = BLOCK_BYTES;
    let next = move || match first {
        Some(Read::RingHeader(salt)) => read_salted(content, &mut position, salt),
        _ => read(&mut cursor),
    };
    std::iter::from_fn(next).fuse()
}

/// The entry at `position`, or else the first entry of a later round. Each round begins a block.
fn read_salted<'a>(content: &'a [u8], position: &mut usize, salt: Salt) -> Option<Read<'a>> {
    loop {
        if let Some(mut cursor) = content.get(*position..)?.strip_prefix(&salt).map(Cursor::new)
            && let Some(found) = read(&mut cursor)
        {
            *position = content.len() - cursor.remaining();
            return Some(found);
        }
        *position = (*position + 1).next_multiple_of(BLOCK_BYTES);
    }
}

fn read<'a>(cursor: &mut Cursor<'a>) -> Option<Read<'a>> {
    let (magic, [version], crc) = (cursor.array().ok()?, cursor.array().ok()?, cursor.u32().ok()?);
    let rest = cursor.rest();
    let (position, length, bytes_crc) = (cursor.u64().ok()?, cursor.u32().ok()?, cursor.u32().ok()?);
    let path_length = usize::try_from(cursor.u32().ok()?).ok()?;
    let path = cursor.take(path_length).ok()?;
    if magic != MAGIC || crc != header_crc(version, rest.get(..rest.len() - cursor.remaining())?) {
        return None;
    }
    let bytes = cursor.take(usize::try_from(length).ok()?).ok()?;
    match version {
        FORMAT_VERSION => {}
        RING_VERSION => return Some(Read::RingHeader(position.to_le_bytes())),
        _ => return Some(Read::Newer(version)),
    }
    // Only log files have entries, and they are smaller than 4 GiB.
    let path = str::from_utf8(path).ok().filter(|path| file_names::parse_log(split_path(path).1).is_some());
    Some(match path {
        Some(path) if crc32c(bytes) == bytes_crc && u32::try_from(position).is_ok() => {
            Read::Whole(Entry { path, position, bytes })
        }
        _ => Read::Damaged,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PATH: &str = "streams/7-orders/0/00000000000000000000.log";

    fn stored(entry: &Entry<'_>) -> Vec<u8> {
        [&entry.header().unwrap()[..], entry.bytes].concat()
    }

    #[test]
    fn an_entry_has_the_bytes_of_the_fixture() {
        let fixture = include_bytes!("../../tests/fixtures/journal-entry-v1.bin");
        let entry = Entry { path: PATH, position: 0x0102_0304, bytes: b"a batch" };
        assert_eq!(stored(&entry), fixture);
        assert_eq!(entries(fixture).collect::<Vec<_>>(), [entry]);
    }

    #[test]
    fn no_flipped_bit_and_no_cut_makes_another_entry() {
        let written = [b"one", b"two"].map(|bytes| Entry { path: PATH, position: 9, bytes });
        let content = written.map(|entry| stored(&entry)).concat();
        for length in 0..content.len() {
            assert!(written.starts_with(&entries(&content[..length]).collect::<Vec<_>>()));
        }
        for bit in 0..content.len() * 8 {
            let mut flipped = content.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let found: Vec<_> = entries(&flipped).collect();
            assert!(found.len() < 2 && found.iter().all(|entry| written.contains(entry)), "bit {bit}");
            assert_eq!(newer_version(&flipped), None, "bit {bit}");
        }
    }

    #[test]
    fn damaged_bytes_cost_only_their_own_entry() {
        let second = Entry { path: PATH, position: 3, bytes: b"two" };
        let mut content = stored(&Entry { path: PATH, position: 0, bytes: b"one" });
        *content.last_mut().unwrap() ^= 1;
        content.extend(stored(&second));
        assert_eq!(entries(&content).collect::<Vec<_>>(), [second]);
    }

    #[test]
    fn an_entry_for_another_file_than_a_log_file_is_left_out() {
        assert_eq!(entries(&stored(&Entry { path: "server-id", position: 0, bytes: b"x" })).count(), 0);
    }

    #[test]
    fn a_newer_version_is_recognised() {
        let mut content = stored(&Entry { path: PATH, position: 0, bytes: b"one" });
        content[3] = 3;
        content[4] ^= FORMAT_VERSION ^ 3;
        assert_eq!((newer_version(&content), entries(&content).count()), (Some(3), 0));
        let older = stored(&Entry { path: PATH, position: 0, bytes: b"old" });
        assert_eq!(newer_version(&[older, content].concat()), Some(3));
    }

    /// The fixture has a round of two entries, a round of one, and a round from the file's use before.
    #[test]
    fn a_file_of_the_ring_has_only_the_entries_with_its_salt_and_damage_costs_one_round() {
        let mut fixture = include_bytes!("../../tests/fixtures/journal-file-v2.bin").to_vec();
        let found = |content: &[u8]| Vec::from_iter(entries(content).map(|entry| entry.bytes.to_vec()));
        assert_eq!(fixture[..BLOCK_BYTES], ring_header(*b"new salt"));
        assert_eq!(found(&fixture), [b"one", b"two", b"six"]);
        fixture[BLOCK_BYTES + 20] ^= 1;
        assert_eq!(found(&fixture), [b"six"]);
        fixture[..BLOCK_BYTES].copy_from_slice(&ring_header(*b"old salt"));
        assert_eq!(found(&fixture), [b"old"]);
    }

    proptest! {
        #[test]
        fn any_bytes_behind_the_magic_are_no_entry(rest: Vec<u8>) {
            prop_assert_eq!(entries(&[b"LBJ\x01", &rest[..]].concat()).count(), 0);
        }
    }
}

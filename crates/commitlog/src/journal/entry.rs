//! The format of an entry: bytes of a log file, and their place. `docs/internals/journal.md` describes it.

use std::ops::Range;

use smallvec::SmallVec;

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

/// A crash tears a write only between sectors.
const SECTOR_BYTES: usize = 512;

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

/// A header or a path. Those of a server usually need no allocation.
pub(super) type ShortBytes = SmallVec<u8, 128>;

/// The result of reading one entry.
enum Read<'a> {
    /// Its bytes are not verified yet.
    Entry {
        entry: Entry<'a>,
        bytes_crc: u32,
    },
    /// Its header is right, so the next entry can be found.
    Damaged,
    RingHeader(Salt),
    Newer(u8),
}

/// What was read at a place in a file of the ring.
struct Found<'a> {
    read: Read<'a>,
    place: Range<usize>,
}

impl<'a> Read<'a> {
    fn verified(self) -> Option<Entry<'a>> {
        match self {
            Self::Entry { entry, bytes_crc } if crc32c(entry.bytes) == bytes_crc => Some(entry),
            _ => None,
        }
    }
}

impl Entry<'_> {
    /// The file position after its bytes.
    pub(super) fn end(&self) -> u64 {
        self.position.saturating_add(self.bytes.len() as u64)
    }

    /// What stands before its bytes in the journal. `None` if a length does not fit into its field.
    pub(super) fn header(&self) -> Option<ShortBytes> {
        self.header_of(FORMAT_VERSION)
    }

    fn header_of(&self, version: u8) -> Option<ShortBytes> {
        let mut header = ShortBytes::with_capacity(FIXED_BYTES + self.path.len());
        header.extend(MAGIC);
        header.extend([version, 0, 0, 0, 0]);
        header.extend(self.position.to_le_bytes());
        header.extend(u32::try_from(self.bytes.len()).ok()?.to_le_bytes());
        header.extend(crc32c(self.bytes).to_le_bytes());
        header.extend(u32::try_from(self.path.len()).ok()?.to_le_bytes());
        header.extend_from_slice_copy(self.path.as_bytes());
        let crc = header_crc(version, &header[PREFIX_BYTES..]);
        header[4..PREFIX_BYTES].copy_from_slice(&crc.to_le_bytes());
        Some(header)
    }
}

/// The first block of a file of the ring.
pub(super) fn ring_header(salt: Salt) -> Vec<u8> {
    let empty = Entry { path: "", position: u64::from_le_bytes(salt), bytes: &[] };
    let mut block = empty.header_of(RING_VERSION).unwrap_or_default().into_vec();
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
    reads(content).filter_map(Read::verified)
}

/// Whether a file of the ring has lost entries that were durable. A crash can tear only the last round, so this is
/// certain where another round begins after the lost entries.
pub(super) fn is_damaged(content: &[u8]) -> bool {
    let known_salt = salt_of(content);
    let has_header = read(&mut Cursor::new(content)).is_some();
    let mut blocks = (BLOCK_BYTES..content.len()).step_by(BLOCK_BYTES);
    let salt = if has_header { known_salt } else { blocks.find_map(|position| salt_at(content, position)) };
    let Some(salt) = salt else { return false };
    let mut has_lost = known_salt.is_none();
    let mut end = BLOCK_BYTES;
    let mut is_verified = false;
    while let Some(Found { read, place }) = read_salted(content, end, salt) {
        let skipped = &content[end..place.start];
        let is_padding = skipped.len() < BLOCK_BYTES && skipped.iter().all(|byte| *byte == 0);
        // A sector that a crash has left unwritten may have zeros, too. But then it has no bytes of the last entry.
        let is_sector_written = is_verified && content[end - end % SECTOR_BYTES..end].iter().any(|byte| *byte != 0);
        if has_lost && is_padding && is_sector_written && !skipped.is_empty() {
            return true;
        }
        is_verified = read.verified().is_some();
        has_lost |= !is_padding || !is_verified;
        end = place.end;
    }
    false
}

/// The version of the first entry that a newer version of this software has written.
pub(super) fn newer_version(content: &[u8]) -> Option<u8> {
    reads(content).find_map(|read| if let Read::Newer(version) = read { Some(version) } else { None })
}

fn reads(content: &[u8]) -> impl Iterator<Item = Read<'_>> {
    let salt = salt_of(content);
    let mut cursor = Cursor::new(content);
    let mut position = BLOCK_BYTES;
    let next = move || {
        let Some(salt) = salt else { return read(&mut cursor) };
        let found = read_salted(content, position, salt)?;
        position = found.place.end;
        Some(found.read)
    };
    std::iter::from_fn(next).fuse()
}

/// `None` unless it is a file of the ring. If its header is damaged, the first round has the salt, too. But that round
/// may be from an earlier use, so either the header's salt or its checksum must confirm it.
fn salt_of(content: &[u8]) -> Option<Salt> {
    match read(&mut Cursor::new(content)) {
        Some(Read::RingHeader(salt)) => Some(salt),
        Some(_) => None,
        None => salt_at(content, BLOCK_BYTES).filter(|salt| {
            let expected = ring_header(*salt);
            let agrees = |part: Range<usize>| content.get(part.clone()) == expected.get(part);
            let is_confirmed = agrees(0..PREFIX_BYTES) || agrees(PREFIX_BYTES..PREFIX_BYTES + salt.len());
            is_confirmed && agrees(FIXED_BYTES..BLOCK_BYTES)
        }),
    }
}

/// The bytes at `position`, if an entry follows them. Zeros are what a crash leaves, and no salt.
fn salt_at(content: &[u8], position: usize) -> Option<Salt> {
    let mut cursor = Cursor::new(content.get(position..)?);
    cursor.array().ok().filter(|salt| *salt != Salt::default() && read(&mut cursor).is_some())
}

/// The entry at `position`, or else the first entry of a later round. Each round begins a block.
fn read_salted(content: &[u8], mut position: usize, salt: Salt) -> Option<Found<'_>> {
    loop {
        if let Some(mut cursor) = content.get(position..)?.strip_prefix(&salt).map(Cursor::new)
            && let Some(read) = read(&mut cursor)
        {
            return Some(Found { read, place: position..content.len() - cursor.remaining() });
        }
        position = (position + 1).next_multiple_of(BLOCK_BYTES);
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
        Some(path) if u32::try_from(position).is_ok() => {
            Read::Entry { entry: Entry { path, position, bytes }, bytes_crc }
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

    const OVERHEAD_BYTES: usize = size_of::<Salt>() + FIXED_BYTES + PATH.len();

    /// A file of the ring whose rounds each have entries that take these sizes.
    fn ring_file(round_count: usize, sizes: &[usize]) -> Vec<u8> {
        let mut round = Vec::new();
        for size in sizes {
            round.extend(b"new salt");
            round.extend(stored(&Entry { path: PATH, position: 0, bytes: &vec![7; size - OVERHEAD_BYTES] }));
        }
        round.resize(round.len().next_multiple_of(BLOCK_BYTES), 0);
        [ring_header(*b"new salt"), round.repeat(round_count)].concat()
    }

    #[test]
    fn a_flipped_bit_before_the_last_two_rounds_is_either_harmless_or_reported() {
        for position in (0..FIXED_BYTES).chain(BLOCK_BYTES..BLOCK_BYTES + 300) {
            let mut content = ring_file(3, &[139; 40]);
            content[position] ^= 1;
            assert_eq!(entries(&content).count() == 120, position < FIXED_BYTES, "{position}");
            assert_eq!(is_damaged(&content), position >= FIXED_BYTES, "{position}");
        }
    }

    #[test]
    fn a_salt_that_the_header_does_not_confirm_brings_no_entry_back() {
        for wiped_bytes in [SECTOR_BYTES, 2 * BLOCK_BYTES] {
            let mut content = ring_file(3, &[139]);
            content[..wiped_bytes].fill(0);
            assert_eq!(entries(&content).count(), 0);
            assert!(is_damaged(&content));
        }
    }

    proptest! {
        #[test]
        fn a_torn_last_round_is_no_damage(old_sectors: [bool; 24], old_byte in 0..2_u8, size in 100..2000_usize) {
            // The last entry begins a block, as if it were another round.
            let mut content = ring_file(2, &[300, 2 * BLOCK_BYTES - 300 - size, size, 300]);
            for (sector, is_old) in content[4 * BLOCK_BYTES..].chunks_mut(SECTOR_BYTES).zip(old_sectors) {
                if is_old {
                    sector.fill(old_byte);
                }
            }
            prop_assert!(!is_damaged(&content));
        }

        #[test]
        fn any_bytes_behind_the_magic_are_no_entry(rest: Vec<u8>) {
            prop_assert_eq!(entries(&[b"LBJ\x01", &rest[..]].concat()).count(), 0);
        }
    }
}

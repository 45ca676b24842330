//! Reads one bucket of a Bolt database. That is a B+ tree of pages, with little-endian numbers.

use bytes::Buf;

const MAGIC: u32 = 0xED0C_DAED;
const PAGE_HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
/// The part of a meta page that its checksum covers.
const META_BYTES: usize = 56;
const BRANCH: u16 = 1;
const LEAF: u16 = 2;

type Entry<'a> = (&'a [u8], &'a [u8]);

/// The keys and values of a bucket, in order. `None` if the file is damaged or lacks the bucket.
pub(crate) fn bucket<'a>(file: &'a [u8], name: &[u8]) -> Option<Vec<Entry<'a>>> {
    let first = Meta::of(file);
    let second = file.get(first.map_or(4096, |meta| meta.page_bytes)..).and_then(Meta::of);
    let meta = first.into_iter().chain(second).max_by_key(|meta| meta.transaction)?;
    let (_, mut header) = meta.entries(file, meta.page(file, meta.root)?)?.into_iter().find(|(key, _)| *key == name)?;
    let (root, _sequence) = (header.try_get_u64_le().ok()?, header.try_get_u64_le().ok()?);
    // A small bucket has its only page right after its header.
    meta.entries(file, if root == 0 { header } else { meta.page(file, root)? })
}

#[derive(Clone, Copy)]
struct Meta {
    page_bytes: usize,
    root: u64,
    transaction: u64,
}

impl Meta {
    fn of(page: &[u8]) -> Option<Self> {
        let (mut meta, mut rest) = page.get(PAGE_HEADER_BYTES..)?.split_at_checked(META_BYTES)?;
        let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        let checksum = meta.iter().fold(0xcbf2_9ce4_8422_2325, fnv);
        let [magic, _version, page_bytes, _flags] = [(); 4].map(|()| meta.get_u32_le());
        let [root, _sequence, _free_list, _end, transaction] = [(); 5].map(|()| meta.get_u64_le());
        let is_intact = magic == MAGIC && rest.try_get_u64_le().ok()? == checksum;
        is_intact.then_some(Self { page_bytes: page_bytes as usize, root, transaction })
    }

    fn page(self, file: &[u8], number: u64) -> Option<&[u8]> {
        file.get(usize::try_from(number).ok()?.checked_mul(self.page_bytes)?..)
    }

    fn entries<'a>(self, file: &'a [u8], root: &'a [u8]) -> Option<Vec<Entry<'a>>> {
        // A tree cannot have more elements than fit into its file. A damaged one may have a cycle.
        let (mut pages, mut entries, mut elements_left) = (vec![root], Vec::new(), file.len() / ELEMENT_BYTES);
        while let Some(page) = pages.pop() {
            let mut header = page.get(8..PAGE_HEADER_BYTES)?;
            let (kind, count) = (header.get_u16_le(), usize::from(header.get_u16_le()));
            elements_left = elements_left.checked_sub(count)?;
            let elements = (0..count).map(|index| page.get(PAGE_HEADER_BYTES + index * ELEMENT_BYTES..));
            match kind {
                BRANCH => {
                    for element in elements.rev() {
                        pages.push(self.page(file, element?.get(8..ELEMENT_BYTES)?.get_u64_le())?);
                    }
                }
                LEAF => {
                    for element in elements {
                        let mut fields = element?.get(4..ELEMENT_BYTES)?;
                        let [position, key, value] = [(); 3].map(|()| fields.get_u32_le() as usize);
                        let (key, rest) = element?.get(position..)?.split_at_checked(key)?;
                        entries.push((key, rest.get(..value)?));
                    }
                }
                _ => return None,
            }
        }
        Some(entries)
    }
}

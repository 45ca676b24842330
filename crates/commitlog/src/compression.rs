//! Compresses and decompresses the records of a batch. Decides what is worth compressing, and limits the decompressed
//! size.
//!
//! ```text
//! plain bytes   u32     bytes of the records before they were compressed
//! packed        bytes   gzip: one member; snappy: a raw block; lz4: a block; zstd: one frame
//! ```
//!
//! Each codec is a feature of the crate. Without the feature, the crate stores records uncompressed and refuses
//! records that another program compressed with this codec.

#[cfg(feature = "zstd")]
use std::cell::RefCell;
use std::fmt;
#[cfg(feature = "gzip")]
use std::io::{Read as _, Write as _};

use liftbridge_types::{Codec, Compression};

use crate::batch::{BATCH_BYTES_MAX, HEADER_BYTES};

/// Compressing fewer bytes of records is not worth the time.
const PLAIN_BYTES_MIN: usize = 128;
/// Compressed records must be smaller by at least this fraction of their size. Otherwise they stay uncompressed,
/// because every reader would spend time on decompression for nothing.
const GAIN_DIVISOR: usize = 16;
/// The uncompressed length before the compressed bytes.
const PREFIX_BYTES: usize = 4;
/// The maximum size of the records of a batch, compressed or not.
const PLAIN_BYTES_MAX: usize = BATCH_BYTES_MAX as usize - HEADER_BYTES;

/// The Zstandard compressor with its level. Creating it takes as long as compressing a small batch.
#[cfg(feature = "zstd")]
type ZstdCompressor = Option<(u8, zstd::bulk::Compressor<'static>)>;
#[cfg(not(feature = "zstd"))]
type ZstdCompressor = ();

/// Compresses the records of one batch after another in its own buffer.
#[derive(Default)]
pub(crate) struct Packer {
    /// Space for a header, followed by the compressed records of the last batch. The buffer only grows, so that it
    /// need not be cleared for each batch.
    buffer: Vec<u8>,
    /// Size of the last batch in the buffer. 0 = it was not worth compressing.
    packed_bytes: usize,
    zstd: ZstdCompressor,
}

impl fmt::Debug for Packer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Packer").field("packed_bytes", &self.packed_bytes).finish_non_exhaustive()
    }
}

impl Packer {
    /// Compresses `records`. The result is in [`Packer::batch`]. Returns false if compression is not worth it.
    pub(crate) fn pack(&mut self, compression: Compression, records: &[u8]) -> bool {
        self.packed_bytes = 0;
        if compression.codec() == Codec::None || !(PLAIN_BYTES_MIN..=PLAIN_BYTES_MAX).contains(&records.len()) {
            return false;
        }
        let Ok(plain_bytes) = u32::try_from(records.len()) else { return false };
        let begin = HEADER_BYTES + PREFIX_BYTES;
        let needed = begin + packed_bytes_max(compression.codec(), records.len());
        if self.buffer.len() < needed {
            self.buffer.resize(needed, 0);
        }
        let Some(target) = self.buffer.get_mut(begin..) else { return false };
        let Some(bytes) = compress(&mut self.zstd, compression, records, target) else { return false };
        if PREFIX_BYTES + bytes > records.len() - records.len() / GAIN_DIVISOR {
            return false;
        }
        self.buffer[HEADER_BYTES..begin].copy_from_slice(&plain_bytes.to_le_bytes());
        self.packed_bytes = begin + bytes;
        true
    }

    /// The last batch: space for a header, then its compressed records. Empty if it was not worth compressing.
    pub(crate) fn batch(&mut self) -> &mut [u8] {
        self.buffer.get_mut(..self.packed_bytes).unwrap_or_default()
    }

    /// Discards the last batch.
    pub(crate) fn clear(&mut self) {
        self.packed_bytes = 0;
    }
}

/// Whether this build can read records compressed with `codec`.
pub(crate) fn is_supported(codec: Codec) -> bool {
    match codec {
        Codec::None => true,
        Codec::Gzip => cfg!(feature = "gzip"),
        Codec::Snappy => cfg!(feature = "snappy"),
        Codec::Lz4 => cfg!(feature = "lz4"),
        Codec::Zstd => cfg!(feature = "zstd"),
    }
}

/// The size of the buffer that a codec needs, which can be larger than the result.
fn packed_bytes_max(codec: Codec, plain_bytes: usize) -> usize {
    match codec {
        #[cfg(feature = "snappy")]
        Codec::Snappy => snap::raw::max_compress_len(plain_bytes),
        #[cfg(feature = "lz4")]
        Codec::Lz4 => lz4_flex::block::get_maximum_output_size(plain_bytes),
        // A larger result is not used.
        _ => plain_bytes,
    }
}

/// Compresses into `target` and returns the size of the result. `None` if it does not fit.
#[cfg_attr(not(feature = "zstd"), expect(unused_variables, reason = "only Zstandard has memory and levels of its own"))]
fn compress(zstd: &mut ZstdCompressor, compression: Compression, records: &[u8], target: &mut [u8]) -> Option<usize> {
    let level = compression.level();
    match compression.codec() {
        Codec::None => None,
        #[cfg(feature = "gzip")]
        Codec::Gzip => {
            let room = target.len();
            let mut encoder = flate2::write::GzEncoder::new(target, flate2::Compression::new(level.into()));
            encoder.write_all(records).ok()?;
            Some(room - encoder.finish().ok()?.len())
        }
        #[cfg(feature = "snappy")]
        Codec::Snappy => snap::raw::Encoder::new().compress(records, target).ok(),
        #[cfg(feature = "lz4")]
        Codec::Lz4 => lz4_flex::block::compress_into(records, target).ok(),
        #[cfg(feature = "zstd")]
        Codec::Zstd => {
            if zstd.as_ref().is_none_or(|(known, _)| *known != level) {
                *zstd = Some((level, zstd::bulk::Compressor::new(level.into()).ok()?));
            }
            let (_, compressor) = zstd.as_mut()?;
            compressor.compress_to_buffer(records, target).ok()
        }
        #[cfg(not(all(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd")))]
        _ => None,
    }
}

/// The uncompressed length that compressed records claim. `None` if it exceeds the maximum.
pub(crate) fn plain_bytes(packed: &[u8]) -> Option<usize> {
    let claimed = packed.first_chunk::<PREFIX_BYTES>().copied().map(u32::from_le_bytes)?;
    usize::try_from(claimed).ok().filter(|bytes| *bytes <= PLAIN_BYTES_MAX)
}

/// The decompressed records after space for a header. `None` if the bytes are invalid or the claimed length is wrong.
///
/// A large claimed length alone costs no memory, because the system provides memory pages only when they are written.
pub(crate) fn unpack(codec: Codec, packed: &[u8]) -> Option<Vec<u8>> {
    let mut batch = vec![0; HEADER_BYTES + plain_bytes(packed)?];
    let (source, target) = (packed.get(PREFIX_BYTES..)?, batch.get_mut(HEADER_BYTES..)?);
    let expected = target.len();
    (decompress(codec, source, target)? == expected).then_some(batch)
}

/// Fills `target` and returns the full decompressed size.
#[cfg_attr(
    not(any(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd")),
    expect(unused_variables, reason = "there is no codec")
)]
fn decompress(codec: Codec, source: &[u8], target: &mut [u8]) -> Option<usize> {
    match codec {
        Codec::None => None,
        #[cfg(feature = "gzip")]
        Codec::Gzip => {
            let mut decoder = flate2::read::GzDecoder::new(source);
            decoder.read_exact(target).ok()?;
            // The decoder checks the checksum only when it reaches the end.
            Some(target.len() + decoder.read(&mut [0]).ok()?)
        }
        #[cfg(feature = "snappy")]
        Codec::Snappy => {
            if snap::raw::decompress_len(source).ok()? != target.len() {
                return None;
            }
            snap::raw::Decoder::new().decompress(source, target).ok()
        }
        #[cfg(feature = "lz4")]
        Codec::Lz4 => lz4_flex::block::decompress_into(source, target).ok(),
        #[cfg(feature = "zstd")]
        Codec::Zstd => ZSTD.with_borrow_mut(|zstd| match zstd {
            Some(decompressor) => decompressor.decompress_to_buffer(source, target).ok(),
            None => {
                let decompressor = zstd.insert(zstd::bulk::Decompressor::new().ok()?);
                decompressor.decompress_to_buffer(source, target).ok()
            }
        }),
        #[cfg(not(all(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd")))]
        _ => None,
    }
}

#[cfg(feature = "zstd")]
thread_local! {
    /// The Zstandard decompressor of this thread. Creating one takes as long as decompressing a small batch.
    static ZSTD: RefCell<Option<zstd::bulk::Decompressor<'static>>> = const { RefCell::new(None) };
}

#[cfg(all(test, feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd"))]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALL: [&str; 6] = ["gzip:1", "gzip:9", "snappy", "lz4", "zstd:1", "zstd:19"];

    /// The compressed records. `None` if they stay uncompressed.
    fn pack(packer: &mut Packer, compression: Compression, records: &[u8]) -> Option<Vec<u8>> {
        packer.pack(compression, records).then(|| packer.batch()[HEADER_BYTES..].to_vec())
    }

    #[test]
    fn every_codec_unpacks_the_records_it_packed() {
        let records: Vec<u8> = (0..40_000_u32).flat_map(|number| (number / 9).to_le_bytes()).collect();
        let mut packer = Packer::default();
        for compression in ALL.map(|text| text.parse::<Compression>().unwrap()) {
            for records in [&records[..], &records[..500], &records[..PLAIN_BYTES_MIN]] {
                let packed = pack(&mut packer, compression, records).unwrap();
                assert!(packed.len() < records.len(), "{compression}");
                assert_eq!(plain_bytes(&packed), Some(records.len()));
                assert_eq!(unpack(compression.codec(), &packed).unwrap()[HEADER_BYTES..], *records, "{compression}");
            }
        }
    }

    #[test]
    fn records_that_do_not_become_smaller_stay_as_they_are() {
        let mut state = 1_u64;
        let mut noise = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            state.to_le_bytes()[7]
        };
        let noise: Vec<u8> = (0..10_000).map(|_| noise()).collect();
        let mut packer = Packer::default();
        for compression in ALL.map(|text| text.parse::<Compression>().unwrap()) {
            assert_eq!(pack(&mut packer, compression, &noise), None, "{compression}");
            assert_eq!(pack(&mut packer, compression, &[7; PLAIN_BYTES_MIN - 1]), None, "{compression}");
        }
        assert_eq!(pack(&mut packer, Compression::NONE, &[7; 1000]), None);
        assert!(packer.batch().is_empty());
    }

    #[test]
    fn a_length_that_is_not_true_is_refused_and_one_beyond_the_bound_costs_nothing() {
        let mut packer = Packer::default();
        for compression in ALL.map(|text| text.parse::<Compression>().unwrap()) {
            let packed = pack(&mut packer, compression, &[7; 1000]).unwrap();
            let claim = |bytes: u32| [&bytes.to_le_bytes()[..], &packed[PREFIX_BYTES..]].concat();
            for wrong in [0, 1, 999, 1001, 100_000, u32::MAX] {
                assert_eq!(unpack(compression.codec(), &claim(wrong)), None, "{compression}, {wrong}");
            }
            assert!(unpack(compression.codec(), &claim(1000)).is_some());
        }
    }

    proptest! {
        #[test]
        fn bytes_of_no_sense_are_refused(bytes in prop::collection::vec(any::<u8>(), 0..200), claimed in 0..300_u32) {
            let packed = [&claimed.to_le_bytes()[..], &bytes].concat();
            for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
                if let Some(batch) = unpack(codec, &packed) {
                    prop_assert_eq!(batch.len(), HEADER_BYTES + claimed as usize);
                }
                let _ = unpack(codec, &bytes);
            }
        }
    }
}

//! Kafka's forms of the four codecs. They differ from ours: no length comes first, LZ4 is a frame, and Snappy may be
//! split into blocks. So the size is known only afterwards, and decompression stops at a limit.

#[cfg(any(feature = "gzip", feature = "lz4", feature = "zstd"))]
use std::io::Read;
#[cfg(any(feature = "gzip", feature = "lz4"))]
use std::io::Write as _;

use liftbridge_types::Codec;

use super::error::KafkaBatchError;

/// How Java's Snappy library begins a stream. Two versions of four bytes each follow, and then the blocks.
#[cfg(feature = "snappy")]
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";

/// Decompresses records into at most `limit` bytes.
pub(super) fn unpack(codec: Codec, packed: &[u8], limit: usize) -> Result<Vec<u8>, KafkaBatchError> {
    let mut plain = Vec::with_capacity(packed.len().saturating_mul(3).min(limit));
    match unpack_into(codec, packed, &mut plain, limit) {
        Some(true) => Ok(plain),
        Some(false) => Err(KafkaBatchError::TooLarge { limit, unit: "bytes after decompression" }),
        None => Err(KafkaBatchError::Compressed { codec }),
    }
}

/// How many bytes [`unpack`] writes until the end of the records, a fault in them, or the limit.
pub(super) fn unpacked_bytes(codec: Codec, packed: &[u8], limit: usize) -> usize {
    let mut plain = Vec::with_capacity(packed.len().saturating_mul(3).min(limit));
    unpack_into(codec, packed, &mut plain, limit);
    plain.len().min(limit)
}

/// Returns whether everything fitted. `None` if the bytes are invalid.
fn unpack_into(codec: Codec, packed: &[u8], plain: &mut Vec<u8>, limit: usize) -> Option<bool> {
    match codec {
        Codec::None => {
            plain.extend_from_slice(packed);
            Some(plain.len() <= limit)
        }
        #[cfg(feature = "gzip")]
        Codec::Gzip => read(flate2::bufread::MultiGzDecoder::new(packed), plain, limit),
        #[cfg(feature = "snappy")]
        Codec::Snappy => unpack_snappy(packed, plain, limit),
        #[cfg(feature = "lz4")]
        Codec::Lz4 => unpack_lz4(packed, plain, limit),
        #[cfg(feature = "zstd")]
        Codec::Zstd => ZSTD.with_borrow_mut(|context| {
            context.reset(zstd::zstd_safe::ResetDirective::SessionOnly).ok()?;
            read(zstd::stream::read::Decoder::with_context(packed, context), plain, limit)
        }),
        #[cfg(not(all(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd")))]
        _ => None,
    }
}

#[cfg(feature = "zstd")]
thread_local! {
    /// Creating a context takes as long as decompressing a small batch.
    static ZSTD: std::cell::RefCell<zstd::zstd_safe::DCtx<'static>> = zstd::zstd_safe::DCtx::create().into();
}

/// Returns whether everything fitted. `None` if the bytes are invalid.
#[cfg(any(feature = "gzip", feature = "lz4", feature = "zstd"))]
fn read(decoder: impl Read, plain: &mut Vec<u8>, limit: usize) -> Option<bool> {
    decoder.take((limit as u64).saturating_add(1)).read_to_end(plain).ok()?;
    Some(plain.len() <= limit)
}

/// The decoder accepts a frame that is cut off between two blocks, and ignores bytes after a frame. Java's consumer
/// fails on the former, and librdkafka's on both.
#[cfg(feature = "lz4")]
fn unpack_lz4(packed: &[u8], plain: &mut Vec<u8>, limit: usize) -> Option<bool> {
    /// Remembers whether the decoder wanted more bytes than there are.
    struct Source<'a>(&'a [u8], bool);

    impl Read for Source<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            self.1 |= self.0.len() < buffer.len();
            self.0.read(buffer)
        }
    }

    let mut source = Source(packed, false);
    let is_whole = read(lz4_flex::frame::FrameDecoder::new(&mut source), plain, limit)?;
    (!is_whole || (source.0.is_empty() && !source.1)).then_some(is_whole)
}

#[cfg(feature = "snappy")]
fn unpack_snappy(packed: &[u8], plain: &mut Vec<u8>, limit: usize) -> Option<bool> {
    let mut add_block = |block: &[u8]| {
        let (begin, bytes) = (plain.len(), snap::raw::decompress_len(block).ok()?);
        if bytes > limit - begin {
            return Some(false);
        }
        plain.resize(begin + bytes, 0);
        snap::raw::Decoder::new().decompress(block, plain.get_mut(begin..)?).ok().map(|_| true)
    };
    let Some(stream) = packed.strip_prefix(XERIAL_MAGIC) else { return add_block(packed) };
    let mut blocks = stream.get(8..)?;
    while !blocks.is_empty() {
        let (length, rest) = blocks.split_first_chunk()?;
        let (block, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        if !add_block(block)? {
            return Some(false);
        }
        blocks = rest;
    }
    Some(true)
}

/// Compresses records. `None` if they do not get smaller, or this build lacks the codec.
pub(super) fn pack(codec: Codec, plain: &[u8]) -> Option<Vec<u8>> {
    let packed: Option<Vec<u8>> = match codec {
        #[cfg(feature = "gzip")]
        Codec::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(plain).ok().and_then(|()| encoder.finish().ok())
        }
        #[cfg(feature = "snappy")]
        Codec::Snappy => snap::raw::Encoder::new().compress_vec(plain).ok(),
        #[cfg(feature = "lz4")]
        Codec::Lz4 => {
            let frame = lz4_flex::frame::FrameInfo::new().block_size(lz4_flex::frame::BlockSize::Max64KB);
            let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(frame, Vec::new());
            encoder.write_all(plain).ok().and_then(|()| encoder.finish().ok())
        }
        #[cfg(feature = "zstd")]
        Codec::Zstd => zstd::bulk::compress(plain, zstd::DEFAULT_COMPRESSION_LEVEL).ok(),
        _ => None,
    };
    packed.filter(|packed| packed.len() < plain.len())
}

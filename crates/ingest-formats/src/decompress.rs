//! Decompresses a body piece by piece. Each call gives a bounded piece, however well the body is compressed.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, BufRead, Cursor, Read};

use bytes::{Buf, Bytes};
use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use thiserror::Error;

use crate::WHOLE_BODY_BYTES_MAX;

/// The most bytes of one decompressed piece.
const PIECE_BYTES_MAX: usize = 64 * 1024;
/// The largest window of zstd, as a power of two: 8 MiB, as in RFC 9659.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;
/// Snappy copies at most 64 bytes for 3.
const SNAPPY_RATIO_MAX: usize = 22;
/// The start of Snappy's framed format.
const SNAPPY_FRAMES: &[u8] = b"\xff\x06\0\0sNaPpY";

/// The compression of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentEncoding {
    /// None.
    Identity,
    /// gzip, with any number of members.
    Gzip,
    /// Zstandard, with any number of frames.
    Zstd,
    /// The zlib format, or raw deflate, which some senders mean by this name.
    Deflate,
    /// Snappy, as a block or in frames.
    Snappy,
}

impl ContentEncoding {
    /// The compression with this name in HTTP, in lower case.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "identity" | "" => Self::Identity,
            "gzip" | "x-gzip" => Self::Gzip,
            "zstd" => Self::Zstd,
            "deflate" => Self::Deflate,
            "snappy" => Self::Snappy,
            _ => return None,
        })
    }
}

/// A body cannot be decompressed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecompressError {
    /// It is damaged, cut off, or not compressed as it claims.
    #[error("the body is not compressed as `Content-Encoding` says, or is cut off: {0}")]
    Invalid(String),
    /// It must be held whole, and is too large for that.
    #[error("a body in Snappy has more than 16 MiB: send fewer rows at once, or use gzip or zstd")]
    TooLarge,
}

impl From<io::Error> for DecompressError {
    fn from(error: io::Error) -> Self {
        Self::Invalid(error.to_string())
    }
}

/// The compressed bytes that have arrived. Reading beyond them gives `WouldBlock`, and the decoders go on later.
#[derive(Default)]
struct Feed {
    pieces: VecDeque<Bytes>,
    is_finished: bool,
}

impl BufRead for Feed {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        match self.pieces.front() {
            Some(piece) => Ok(piece),
            None if self.is_finished => Ok(&[]),
            None => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn consume(&mut self, count: usize) {
        if self.pieces.front_mut().is_some_and(|piece| (piece.advance(count), piece.is_empty()).1) {
            self.pieces.pop_front();
        }
    }
}

impl Read for Feed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

enum Decoder {
    Identity(Feed),
    /// The first bytes, or all of them, decide how the body is read.
    Undecided(ContentEncoding, Feed, Vec<u8>),
    Gzip(MultiGzDecoder<Feed>),
    Zstd(zstd::stream::read::Decoder<'static, Feed>),
    Zlib(ZlibDecoder<Feed>),
    RawDeflate(DeflateDecoder<Feed>),
    SnappyFrames(snap::read::FrameDecoder<Cursor<Vec<u8>>>, Feed),
}

/// Decompresses one body. Take all pieces after each [`Decompressor::push`].
pub struct Decompressor {
    decoder: Box<Decoder>,
    encoding: ContentEncoding,
    pushed_bytes: usize,
    given_bytes: usize,
}

impl Decompressor {
    /// A decompressor before the first byte.
    pub fn new(encoding: ContentEncoding) -> Self {
        let decoder = Box::new(match encoding {
            ContentEncoding::Identity => Decoder::Identity(Feed::default()),
            other => Decoder::Undecided(other, Feed::default(), Vec::new()),
        });
        Self { decoder, encoding, pushed_bytes: 0, given_bytes: 0 }
    }

    /// How much memory it may need for the bytes so far, apart from a few small buffers.
    pub fn memory_bytes(&self) -> usize {
        match self.encoding {
            ContentEncoding::Identity | ContentEncoding::Gzip | ContentEncoding::Deflate => 0,
            ContentEncoding::Zstd => self.given_bytes.min(1 << ZSTD_WINDOW_LOG_MAX),
            ContentEncoding::Snappy => self.pushed_bytes.saturating_mul(SNAPPY_RATIO_MAX).min(WHOLE_BODY_BYTES_MAX),
        }
    }

    /// How many bytes it was given.
    pub fn pushed_bytes(&self) -> usize {
        self.pushed_bytes
    }

    /// How many bytes it has decompressed. 0 for a body without compression.
    pub fn given_bytes(&self) -> usize {
        self.given_bytes
    }

    /// Adds the next bytes of the body.
    pub fn push(&mut self, piece: Bytes) {
        self.pushed_bytes = self.pushed_bytes.saturating_add(piece.len());
        self.feed().pieces.extend((!piece.is_empty()).then_some(piece));
    }

    /// Ends the body.
    pub fn finish(&mut self) {
        self.feed().is_finished = true;
    }

    /// The next decompressed bytes, at most 64 KiB. `None` if it needs more bytes, or if the body has no more.
    ///
    /// # Errors
    /// See [`DecompressError`].
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, DecompressError> {
        let decoder: &mut dyn Read = match &mut *self.decoder {
            Decoder::Identity(feed) => {
                let piece = feed.pieces.front().map(|piece| piece.slice(..piece.len().min(PIECE_BYTES_MAX)));
                return Ok(piece.inspect(|piece| feed.consume(piece.len())));
            }
            Decoder::Undecided(encoding, feed, start) => {
                let Some(decoder) = decide(*encoding, feed, start)? else { return Ok(None) };
                *self.decoder = decoder;
                return self.next_piece();
            }
            Decoder::Gzip(decoder) => decoder,
            Decoder::Zstd(decoder) => decoder,
            Decoder::Zlib(decoder) => decoder,
            Decoder::RawDeflate(decoder) => decoder,
            Decoder::SnappyFrames(decoder, _) => decoder,
        };
        let mut piece = vec![0; PIECE_BYTES_MAX];
        match decoder.read(&mut piece) {
            Ok(0) if self.feed().pieces.is_empty() => Ok(None),
            Ok(0) => Err(DecompressError::Invalid("bytes follow the end".to_owned())),
            Ok(count) => {
                piece.truncate(count);
                self.given_bytes = self.given_bytes.saturating_add(count);
                Ok(Some(piece.into()))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn feed(&mut self) -> &mut Feed {
        match &mut *self.decoder {
            Decoder::Identity(feed) | Decoder::Undecided(_, feed, _) | Decoder::SnappyFrames(_, feed) => feed,
            Decoder::Gzip(decoder) => decoder.get_mut(),
            Decoder::Zstd(decoder) => decoder.get_mut(),
            Decoder::Zlib(decoder) => decoder.get_mut(),
            Decoder::RawDeflate(decoder) => decoder.get_mut(),
        }
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor").finish_non_exhaustive()
    }
}

/// Moves the feed's bytes to `start`, and chooses the decoder once there are enough of them.
fn decide(encoding: ContentEncoding, feed: &mut Feed, start: &mut Vec<u8>) -> Result<Option<Decoder>, DecompressError> {
    feed.pieces.drain(..).for_each(|piece| start.extend_from_slice(&piece));
    let is_snappy = encoding == ContentEncoding::Snappy;
    if is_snappy && start.len() > WHOLE_BODY_BYTES_MAX {
        return Err(DecompressError::TooLarge);
    }
    if !feed.is_finished && (is_snappy || start.len() < 2) {
        return Ok(None);
    }
    let (start, is_finished) = (std::mem::take(start), feed.is_finished);
    let feed =
        |bytes: Vec<u8>| Feed { pieces: (!bytes.is_empty()).then(|| bytes.into()).into_iter().collect(), is_finished };
    Ok(Some(match (encoding, &start[..]) {
        (ContentEncoding::Identity, _) | (_, []) => Decoder::Identity(feed(start)),
        (ContentEncoding::Gzip, _) => Decoder::Gzip(MultiGzDecoder::new(feed(start))),
        (ContentEncoding::Zstd, _) => {
            let mut decoder = zstd::stream::read::Decoder::with_buffer(feed(start))?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
            Decoder::Zstd(decoder)
        }
        (ContentEncoding::Deflate, [first, second, ..]) if is_zlib_header(*first, *second) => {
            Decoder::Zlib(ZlibDecoder::new(feed(start)))
        }
        (ContentEncoding::Deflate, _) => Decoder::RawDeflate(DeflateDecoder::new(feed(start))),
        (ContentEncoding::Snappy, _) if start.starts_with(SNAPPY_FRAMES) => {
            Decoder::SnappyFrames(snap::read::FrameDecoder::new(Cursor::new(start)), feed(Vec::new()))
        }
        (ContentEncoding::Snappy, _) => Decoder::Identity(feed(snappy_block(&start)?)),
    }))
}

fn is_zlib_header(first: u8, second: u8) -> bool {
    first & 0x8f == 8 && u16::from_be_bytes([first, second]).is_multiple_of(31)
}

fn snappy_block(block: &[u8]) -> Result<Vec<u8>, DecompressError> {
    let bytes = snap::raw::decompress_len(block).map_err(io::Error::from)?;
    if bytes > block.len() * SNAPPY_RATIO_MAX {
        return Err(DecompressError::Invalid("its length is impossible".to_owned()));
    }
    if bytes > WHOLE_BODY_BYTES_MAX {
        return Err(DecompressError::TooLarge);
    }
    Ok(snap::raw::Decoder::new().decompress_vec(block).map_err(io::Error::from)?)
}

#[cfg(test)]
mod tests;

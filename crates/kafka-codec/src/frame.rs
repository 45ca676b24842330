//! Frames on a connection: a length of four bytes, and that many bytes.

use std::io::{self, IoSlice};

use bytes::{BufMut as _, Bytes};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// A frame to write, without its length.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    pub(crate) chunks: Vec<Bytes>,
}

impl Frame {
    /// A frame without a header. A login by version 0 of `SaslHandshake` has such frames.
    pub fn bare(bytes: Bytes) -> Self {
        Self { chunks: vec![bytes] }
    }

    /// Its size without the length.
    pub fn bytes(&self) -> usize {
        self.chunks.iter().map(Bytes::len).sum()
    }

    /// Writes frames with as few system calls as possible, and flushes them.
    ///
    /// # Errors
    /// When the connection fails.
    pub async fn write_all(frames: &[Self], target: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let length = |frame: &Self| i32::try_from(frame.bytes()).map(i32::to_be_bytes).map_err(io::Error::other);
        let lengths = frames.iter().map(length).collect::<io::Result<Vec<_>>>()?;
        let mut slices = Vec::new();
        for (length, frame) in lengths.iter().zip(frames) {
            slices.push(IoSlice::new(length));
            slices.extend(frame.chunks.iter().filter(|chunk| !chunk.is_empty()).map(|chunk| IoSlice::new(chunk)));
        }
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match target.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }
        target.flush().await
    }
}

/// Reads the length of the next frame. The caller checks it against its limit.
///
/// # Errors
/// When the connection fails or ends.
pub async fn read_length(source: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
    Ok(source.read_u32().await? as usize)
}

/// Reads the bytes of a frame.
///
/// # Errors
/// When the connection fails or ends.
pub async fn read_body(source: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Bytes> {
    let mut body = Vec::with_capacity(length);
    while let missing @ 1.. = length - body.len() {
        if source.read_buf(&mut (&mut body).limit(missing)).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(body.into())
}

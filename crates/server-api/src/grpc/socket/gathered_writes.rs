//! Sends several frames with one system call.
//!
//! The Go, Java and Python clients accept frames of 16 KiB. The HTTP/2 library writes and flushes each such frame by
//! itself, and each write wakes the client. It gathers smaller frames already, and larger ones are not worth a copy.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite;

/// A write of this many bytes waits for further writes.
const GATHERING_WRITE_BYTES: Range<usize> = 8 * 1024..32 * 1024;
/// The most bytes that wait.
const GATHERED_BYTES_MAX: usize = 256 * 1024;

/// A connection with the bytes that it has not sent yet.
pub(super) struct GatheredWrites<C> {
    connection: C,
    /// Has no memory while nothing waits.
    gathered: Vec<u8>,
    /// How many of the gathered bytes are sent.
    sent: usize,
    /// Why they could not be sent. The next write or flush reports it.
    failure: Option<io::Error>,
}

impl<C> GatheredWrites<C> {
    pub(super) fn new(connection: C) -> Self {
        Self { connection, gathered: Vec::new(), sent: 0, failure: None }
    }

    pub(super) fn connection(&mut self) -> &mut C {
        &mut self.connection
    }
}

impl<C: AsyncWrite + Unpin> GatheredWrites<C> {
    pub(super) fn poll_write(&mut self, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.failure.take().map_or(Ok(()), Err)?;
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        if bytes >= GATHERING_WRITE_BYTES.end || self.gathered.len() + bytes > GATHERED_BYTES_MAX {
            ready!(self.poll_send(context))?;
        }
        if self.gathered.is_empty() && !GATHERING_WRITE_BYTES.contains(&bytes) {
            return Pin::new(&mut self.connection).poll_write_vectored(context, slices);
        }
        self.gathered.reserve_exact(GATHERED_BYTES_MAX - self.gathered.len());
        slices.iter().for_each(|slice| self.gathered.extend_from_slice(slice));
        Poll::Ready(Ok(bytes))
    }

    /// Leaves gathered bytes to [`GatheredWrites::send_gathered`].
    pub(super) fn poll_flush_unless_gathering(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.failure.take().map_or(Ok(()), Err)?;
        if self.gathered.is_empty() { Pin::new(&mut self.connection).poll_flush(context) } else { Poll::Ready(Ok(())) }
    }

    /// Sends as much as the connection takes now. The task is woken when it takes more.
    pub(super) fn send_gathered(&mut self, context: &mut Context<'_>) {
        if let Poll::Ready(Err(error)) = self.poll_send(context) {
            (self.gathered, self.sent, self.failure) = (Vec::new(), 0, Some(error));
            context.waker().wake_by_ref();
        }
    }

    pub(super) fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.connection).poll_shutdown(context)
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.gathered.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while let Some(rest @ [_, ..]) = self.gathered.get(self.sent..) {
            match ready!(Pin::new(&mut self.connection).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.sent += count,
            }
        }
        // TLS has a buffer of its own.
        ready!(Pin::new(&mut self.connection).poll_flush(context))?;
        (self.gathered, self.sent) = (Vec::new(), 0);
        Poll::Ready(Ok(()))
    }
}

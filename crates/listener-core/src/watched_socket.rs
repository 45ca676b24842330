//! A socket whose bytes count for the list of clients, and that an operator can close.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use liftbridge_gate::{Activity, GateSession};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The socket of a client, or one half of it. After an operator has closed the connection, reads and writes fail.
#[derive(Debug)]
pub struct WatchedSocket<S> {
    socket: S,
    activity: Activity,
}

impl<S> WatchedSocket<S> {
    /// The socket of this connection.
    pub fn new(socket: S, gate_session: &GateSession) -> Self {
        Self { socket, activity: gate_session.activity().clone() }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedSocket<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { socket, activity } = self.get_mut();
        activity.before_read(context)?;
        let filled_before = buffer.filled().len();
        ready!(Pin::new(socket).poll_read(context, buffer))?;
        activity.count_read(buffer.filled().len() - filled_before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedSocket<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { socket, activity } = self.get_mut();
        activity.before_write(context)?;
        Pin::new(socket).poll_write(context, bytes).map(|written| written.inspect(|it| activity.count_written(*it)))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { socket, activity } = self.get_mut();
        activity.before_write(context)?;
        let written = Pin::new(socket).poll_write_vectored(context, slices);
        written.map(|written| written.inspect(|it| activity.count_written(*it)))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, activity } = self.get_mut();
        activity.before_write(context)?;
        Pin::new(socket).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(context)
    }
}

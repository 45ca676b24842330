//! Sits between a client's connection and the HTTP/2 library, and saves work that the library does for each frame.
//! Clients see no difference.

mod gathered_writes;
mod joined_frames;

use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use liftbridge_listener::ThrottleHandle;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use gathered_writes::GatheredWrites;
use joined_frames::FrameJoiner;

/// The connection as the HTTP/2 library sees it. Its flushes take effect through the [`Flusher`].
pub(super) struct Socket<C> {
    connection: Arc<Mutex<GatheredWrites<C>>>,
    joiner: FrameJoiner,
    throttle: ThrottleHandle,
}

/// Sends what a [`Socket`] has gathered.
pub(super) struct Flusher<C>(Arc<Mutex<GatheredWrites<C>>>);

impl<C> Socket<C> {
    /// The socket of a connection from which nothing was read yet.
    pub(super) fn new(connection: C, throttle: ThrottleHandle) -> (Self, Flusher<C>) {
        let connection = Arc::new(Mutex::new(GatheredWrites::new(connection)));
        (Self { connection: Arc::clone(&connection), joiner: FrameJoiner::new(), throttle }, Flusher(connection))
    }
}

impl<C: AsyncWrite + Unpin> Flusher<C> {
    /// Runs the future that uses the socket, and flushes whenever it waits.
    pub(super) async fn run<T>(self, served: impl Future<Output = T>) -> T {
        let mut served = pin!(served);
        poll_fn(|context| {
            let polled = served.as_mut().poll(context);
            self.0.lock().send_gathered(context);
            polled
        })
        .await
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Socket<C> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        ready!(Pin::new(this.connection.lock().connection()).poll_read(context, buffer))?;
        let joined = this.joiner.join(buffer.filled_mut().get_mut(before..).unwrap_or_default());
        buffer.set_filled(before + joined);
        this.throttle.on_calls_read(std::mem::take(&mut this.joiner.begun_calls));
        Poll::Ready(Ok(()))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Socket<C> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.connection.lock().poll_write(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.lock().poll_flush_unless_gathering(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.lock().poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn every_byte_arrives_in_order_while_the_writer_waits() {
        for room in [100, 20_000, 1 << 20] {
            let (near, mut far) = tokio::io::duplex(room);
            let (mut socket, flusher) = Socket::new(near, ThrottleHandle::default());
            let sizes = [9, 16_393, 16_393, 13, 70_000].into_iter().chain([16_393; 20]);
            let pieces: Vec<Vec<u8>> = sizes.zip(0..).map(|(size, byte)| vec![byte; size]).collect();
            let sent = pieces.concat();
            let writer = tokio::spawn(flusher.run(async move {
                for piece in pieces {
                    socket.write_all(&piece).await.unwrap();
                    socket.flush().await.unwrap();
                }
                std::future::pending::<()>().await;
            }));
            let mut received = vec![0; sent.len()];
            far.read_exact(&mut received).await.unwrap();
            assert!(received == sent, "with room for {room} bytes");
            writer.abort();
        }
    }

    #[tokio::test]
    async fn gathered_bytes_are_sent_before_the_end_and_their_failure_is_reported() {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let (mut socket, _flusher) = Socket::new(near, ThrottleHandle::default());
        socket.write_all(&[1; 16_393]).await.unwrap();
        socket.shutdown().await.unwrap();
        assert_eq!(far.read_to_end(&mut Vec::new()).await.unwrap(), 16_393);

        let (mut socket, flusher) = Socket::new(tokio::io::duplex(1 << 20).0, ThrottleHandle::default());
        let failed = flusher.run(async {
            socket.write_all(&[1; 16_393]).await?;
            tokio::task::yield_now().await;
            socket.flush().await
        });
        assert_eq!(failed.await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}

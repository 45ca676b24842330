//! This server's end of a tunnel. It keeps the bytes in order and tells the other end when the tunnel is closed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_types::BrokerId;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::frame::{self, Step};
use super::inbound::QueuedFrame;
use super::{TunnelId, Tunnels};

/// The most bytes that are read from a connection at once and sent in one frame.
const CHUNK_BYTES_MAX: usize = 64 * 1024;
/// The time after which a frame is sent again if there was no room for it.
const REPEAT_AFTER: Duration = Duration::from_millis(5);
/// How long a frame may wait for room. A link that has none for so long counts as broken.
const ROOM_TIMEOUT: Duration = Duration::from_secs(10);

/// This server's end of a tunnel. Dropping it closes the tunnel.
pub(crate) struct TunnelEnd {
    tunnels: Arc<Tunnels>,
    id: TunnelId,
    received: mpsc::UnboundedReceiver<QueuedFrame>,
}

impl TunnelEnd {
    pub(super) fn new(tunnels: Arc<Tunnels>, id: TunnelId, received: mpsc::UnboundedReceiver<QueuedFrame>) -> Self {
        Self { tunnels, id, received }
    }

    /// The server at the other end.
    pub(crate) fn server(&self) -> &BrokerId {
        &self.id.0
    }

    /// Sends a step to the other end. Returns whether it is on its way.
    pub(super) fn say(&self, step: Step) -> bool {
        let (server, connection) = &self.id;
        self.tunnels.frames.send(server, frame::write(*connection, step))
    }

    /// Passes data on in both directions until one side ends. `first` holds the bytes that were already read from
    /// the stream.
    ///
    /// # Errors
    /// When the stream fails, or the link has no room for too long.
    pub(crate) async fn carry(mut self, stream: impl AsyncRead + AsyncWrite, first: Bytes) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (tunnels, id) = (Arc::clone(&self.tunnels), self.id.clone());
        let sending = async {
            if !first.is_empty() {
                send(&tunnels, &id, first).await?;
            }
            let mut chunk = vec![0; CHUNK_BYTES_MAX];
            loop {
                let count = reader.read(&mut chunk).await?;
                let Some(read @ [_, ..]) = chunk.get(..count) else { return Ok(()) };
                send(&tunnels, &id, Bytes::copy_from_slice(read)).await?;
            }
        };
        let receiving = async {
            while let Some(waiting) = self.received.recv().await {
                writer.write_all(&waiting.data).await?;
                writer.flush().await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = sending => ended,
            ended = receiving => ended,
        }
    }
}

/// Sends data of a connection as soon as there is room.
async fn send(tunnels: &Tunnels, (server, connection): &TunnelId, data: Bytes) -> io::Result<()> {
    let (frame, begin) = (frame::write(*connection, Step::Data(data)), Instant::now());
    while !tunnels.frames.send(server, frame.clone()) {
        if begin.elapsed() > ROOM_TIMEOUT || !tunnels.linked.lock().contains_key(server) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        sleep(REPEAT_AFTER).await;
    }
    Ok(())
}

impl Drop for TunnelEnd {
    fn drop(&mut self) {
        self.tunnels.open.lock().remove(&self.id);
        // If this frame is lost, the other end learns of the end when it sends more data.
        let _ = self.say(Step::Close);
    }
}

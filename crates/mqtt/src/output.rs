//! The packets that wait for a client. They leave only when they are released, so that the session can be saved first.

use std::io;
use std::pin::Pin;

use futures_util::FutureExt as _;
use liftbridge_pool::Claim;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::packet::{Encoder, Version};

/// Deliveries stop at this size. So does reading, when this much has been added while the client took too little.
const FULL_BYTES: usize = 32 * 1024;

pub(crate) struct Output {
    /// `None` after a failed write. The client's last packets can still be read, such as its DISCONNECT.
    socket: Option<Pin<Box<dyn AsyncWrite + Send + Sync>>>,
    pub(crate) packets: Encoder,
    pub(crate) claim: Claim,
    written: usize,
    released: usize,
    /// The size of the first release since all was written.
    first_release: usize,
}

impl Output {
    pub(crate) fn new(socket: impl AsyncWrite + Send + Sync + 'static, claim: Claim) -> Self {
        let packets = Encoder::new(Version::V3);
        Self { socket: Some(Box::pin(socket)), packets, claim, written: 0, released: 0, first_release: 0 }
    }

    pub(crate) fn takes_deliveries(&self) -> bool {
        self.socket.is_some() && self.released == 0 && self.packets.bytes.len() < FULL_BYTES
    }

    pub(crate) fn takes_answers(&self) -> bool {
        self.released - self.first_release < FULL_BYTES
    }

    pub(crate) fn has_released(&self) -> bool {
        self.released > 0
    }

    pub(crate) fn release(&mut self) {
        if self.released == 0 {
            self.first_release = self.packets.bytes.len();
        }
        self.released = self.packets.bytes.len();
        self.claim.force(self.released);
    }

    pub(crate) fn drop_unreleased(&mut self) {
        self.packets.bytes.truncate(self.released);
    }

    /// Writes all that is released. Cancel safe.
    pub(crate) async fn write(&mut self) {
        if self.try_write().await.is_err() {
            self.socket = None;
        }
        self.packets.bytes = self.packets.bytes.split_off(self.released);
        self.written = 0;
        self.released = 0;
        self.first_release = 0;
        self.claim.force(0);
    }

    /// Writes as much of what is released as the socket takes at once. That is usually all of it.
    pub(crate) fn write_without_waiting(&mut self) {
        if self.has_released() {
            self.write().now_or_never();
        }
    }

    /// Writes all packets, and tells the client that there are no more.
    pub(crate) async fn close(mut self) {
        self.release();
        self.write().await;
        if let Some(socket) = &mut self.socket {
            let _ = socket.shutdown().await;
        }
    }

    async fn try_write(&mut self) -> io::Result<()> {
        let Some(socket) = &mut self.socket else { return Ok(()) };
        while self.written < self.released {
            match socket.write(&self.packets.bytes[self.written..self.released]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => self.written += count,
            }
        }
        socket.flush().await
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_pool::{Pool, Purpose};
    use tokio::io::AsyncReadExt;

    use super::*;

    const PINGRESP: &[u8] = b"\xD0\x00";

    #[tokio::test]
    async fn memory_is_claimed_until_the_client_has_taken_all_bytes() {
        let pool = Pool::of_bytes(Purpose { label: "test", refusal: "full" }, 1 << 20);
        let (socket, mut client) = tokio::io::duplex(PINGRESP.len());
        let mut output = Output::new(socket, pool.claim(None));
        output.packets.pingresp();
        output.packets.pingresp();
        output.release();

        for claimed_bytes in [2 * PINGRESP.len(), 0] {
            output.write_without_waiting();
            assert_eq!(output.claim.size(), claimed_bytes);
            let mut packet = [0; PINGRESP.len()];
            client.read_exact(&mut packet).await.unwrap();
            assert_eq!(packet, PINGRESP);
        }
    }
}

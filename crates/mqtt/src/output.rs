//! The bytes that wait for a client's socket.

use std::io;
use std::pin::Pin;

use futures_util::FutureExt as _;
use liftbridge_pool::Claim;
use tokio::io::{AsyncWrite, AsyncWriteExt};

/// Reading stops when this much has been added while the client took too little.
pub(crate) const FULL_BYTES: usize = 32 * 1024;

pub(crate) struct Output {
    /// `None` after a failed write. The client's last packets can still be read, such as its DISCONNECT.
    socket: Option<Pin<Box<dyn AsyncWrite + Send + Sync>>>,
    pub(crate) claim: Claim,
    bytes: Vec<u8>,
    written: usize,
    /// The size of the first push since all was written.
    first_push: usize,
    /// The memory that is claimed for messages which are not here yet.
    bytes_besides: usize,
}

impl Output {
    pub(crate) fn new(socket: impl AsyncWrite + Send + Sync + 'static, claim: Claim) -> Self {
        Self { socket: Some(Box::pin(socket)), claim, bytes: Vec::new(), written: 0, first_push: 0, bytes_besides: 0 }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.socket.is_some()
    }

    /// Whether all is written.
    pub(crate) fn is_idle(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn takes_answers(&self) -> bool {
        self.bytes.len() - self.first_push < FULL_BYTES
    }

    pub(crate) fn push(&mut self, bytes: Vec<u8>) {
        if bytes.is_empty() || !self.is_open() {
            return;
        }
        if self.is_idle() {
            self.first_push = bytes.len();
            self.bytes = bytes;
        } else {
            self.bytes.extend_from_slice(&bytes);
        }
        self.claim.force(self.bytes.len() + self.bytes_besides);
    }

    pub(crate) fn claim_besides(&mut self, bytes: usize) {
        if std::mem::replace(&mut self.bytes_besides, bytes) != bytes {
            self.claim.force(self.bytes.len() + bytes);
        }
    }

    /// Writes all bytes. Cancel safe.
    pub(crate) async fn write(&mut self) {
        if self.try_write().await.is_err() {
            self.socket = None;
        }
        self.bytes = Vec::new();
        self.written = 0;
        self.first_push = 0;
        self.claim.force(self.bytes_besides);
    }

    /// Writes as much as the socket takes at once. That is usually all of it.
    pub(crate) fn write_without_waiting(&mut self) {
        if !self.is_idle() {
            self.write().now_or_never();
        }
    }

    /// Writes all bytes, and tells the client that there are no more.
    pub(crate) async fn close(mut self) {
        self.write().await;
        if let Some(socket) = &mut self.socket {
            let _ = socket.shutdown().await;
        }
    }

    async fn try_write(&mut self) -> io::Result<()> {
        let Some(socket) = &mut self.socket else { return Ok(()) };
        while self.written < self.bytes.len() {
            match socket.write(&self.bytes[self.written..]).await? {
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
    use crate::packet::PINGRESP;

    #[tokio::test]
    async fn memory_is_claimed_until_the_client_has_taken_all_bytes() {
        let pool = Pool::of_bytes(Purpose { label: "test", refusal: "full" }, 1 << 20);
        let (socket, mut client) = tokio::io::duplex(PINGRESP.len());
        let mut output = Output::new(socket, pool.claim(None));
        output.push([PINGRESP, PINGRESP].concat());

        for claimed_bytes in [2 * PINGRESP.len(), 0] {
            output.write_without_waiting();
            assert_eq!(output.claim.size(), claimed_bytes);
            let mut packet = [0; PINGRESP.len()];
            client.read_exact(&mut packet).await.unwrap();
            assert_eq!(packet, PINGRESP);
        }
    }
}

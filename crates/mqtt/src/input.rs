//! Cuts the bytes of a client into packets. Memory is claimed as the bytes arrive, and an idle connection has none.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use liftbridge_pool::{Claim, ReadDeadline};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::Instant;

use crate::packet::{may_overtake, packet_bytes};
use crate::refusal::{Reason, Refusal};

const READ_BYTES: usize = 16 * 1024;
/// The largest packet before the login.
const CONNECT_BYTES_MAX: usize = 64 * 1024;

/// How much is read while the next packet has to wait.
const READ_AHEAD_BYTES_MAX: usize = 64 * 1024;

/// The client has closed the connection, or it is broken.
#[derive(Debug)]
pub(crate) struct Closed;

pub(crate) struct Input {
    socket: Pin<Box<dyn AsyncRead + Send + Sync>>,
    buffer: Vec<u8>,
    /// Where the next packet begins.
    start: usize,
    /// So many bytes from there on have no packet that may overtake.
    searched_bytes: usize,
    pub(crate) claim: Claim,
    pub(crate) packet_bytes_max: usize,
    request_time: Duration,
    /// Set while a part of a packet is missing.
    deadline: Option<ReadDeadline>,
    /// When bytes have last arrived.
    pub(crate) heard_at: Instant,
}

impl Input {
    pub(crate) fn new(socket: impl AsyncRead + Send + Sync + 'static, claim: Claim, request_time: Duration) -> Self {
        Self {
            socket: Box::pin(socket),
            buffer: Vec::new(),
            start: 0,
            searched_bytes: 0,
            claim,
            packet_bytes_max: CONNECT_BYTES_MAX,
            request_time,
            deadline: None,
            heard_at: Instant::now(),
        }
    }

    /// The next packet, if all of it has arrived.
    pub(crate) fn next_packet(&mut self) -> Result<Option<&[u8]>, Refusal> {
        let Some(bytes) = self.whole_packet_bytes()? else { return Ok(None) };
        self.deadline = None;
        self.start += bytes;
        self.searched_bytes = self.searched_bytes.saturating_sub(bytes);
        Ok(Some(&self.buffer[self.start - bytes..self.start]))
    }

    /// When the rest of a begun packet is too late.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline.as_ref().map(ReadDeadline::deadline)
    }

    /// Waits for more bytes, unless [`Self::next_packet`] has something to say. Cancel safe.
    pub(crate) async fn read(&mut self) -> Result<(), Closed> {
        if self.whole_packet_bytes() != Ok(None) {
            return Ok(());
        }
        if self.start > 0 {
            self.buffer = self.buffer.split_off(std::mem::take(&mut self.start));
        }
        if !self.buffer.is_empty() && self.deadline.is_none() {
            // The caller has to learn of this deadline before it waits.
            self.deadline = Some(ReadDeadline::new(self.request_time));
            return Ok(());
        }
        self.claim.grow_until_complete(self.buffer.len() + READ_BYTES).await;
        poll_fn(|context| self.poll_read(context)).await
    }

    /// Waits for more bytes although packets are waiting. It never ends if there are too many. Cancel safe.
    pub(crate) async fn read_ahead(&mut self) -> Result<(), Closed> {
        let unread_bytes = self.buffer.len() - self.start;
        if unread_bytes >= READ_AHEAD_BYTES_MAX {
            return std::future::pending().await;
        }
        self.buffer.drain(..std::mem::take(&mut self.start));
        if !self.claim.try_resize(unread_bytes + READ_BYTES) {
            return std::future::pending().await;
        }
        poll_fn(|context| self.poll_read(context)).await
    }

    /// Takes the pings and acks out of the packets that have arrived.
    pub(crate) fn take_overtaking(&mut self) -> Vec<Vec<u8>> {
        let mut overtaking = Vec::new();
        let mut kept_end = self.start + self.searched_bytes;
        let mut next = kept_end;
        while let Ok(Some(bytes)) = packet_bytes(&self.buffer[next..])
            && let Some(packet) = self.buffer.get(next..next + bytes)
        {
            if may_overtake(packet) {
                overtaking.push(packet.to_vec());
            } else {
                self.buffer.copy_within(next..next + bytes, kept_end);
                kept_end += bytes;
            }
            next += bytes;
        }
        self.buffer.drain(kept_end..next);
        self.searched_bytes = kept_end - self.start;
        overtaking
    }

    /// Reads until the client closes. Closing a socket with unread bytes could destroy our last packets.
    pub(crate) async fn discard_rest(mut self) {
        let _ = tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await;
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        let mut room = [MaybeUninit::uninit(); READ_BYTES];
        let mut room = ReadBuf::uninit(&mut room);
        if ready!(self.socket.as_mut().poll_read(context, &mut room)).is_err() || room.filled().is_empty() {
            return Poll::Ready(Err(Closed));
        }
        self.buffer.extend_from_slice(room.filled());
        self.heard_at = Instant::now();
        if let Some(deadline) = &mut self.deadline {
            deadline.on_bytes(room.filled().len());
        }
        Poll::Ready(Ok(()))
    }

    fn whole_packet_bytes(&self) -> Result<Option<usize>, Refusal> {
        let unread = &self.buffer[self.start..];
        let limit = self.packet_bytes_max;
        match packet_bytes(unread)? {
            Some(bytes) if bytes > limit => {
                let remedy = if limit == CONNECT_BYTES_MAX { "" } else { ": raise `clustering.replication.max.bytes`" };
                Err(Reason::TooLarge
                    .because(format_args!("a packet has {bytes} bytes, and the limit is {limit}{remedy}")))
            }
            bytes => Ok(bytes.filter(|bytes| *bytes <= unread.len())),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use liftbridge_pool::{Pool, Purpose};
    use tokio::io::AsyncReadExt;

    use super::*;

    const FIRST: &[u8] = b"\x30\x04\x00\x01t1";
    const SECOND: &[u8] = b"\x30\x04\x00\x01t2";
    const PINGREQ: &[u8] = b"\xC0\x00";
    const PUBACK: &[u8] = b"\x40\x02\x00\x07";
    const DISCONNECT: &[u8] = b"\xE0\x00";

    #[test]
    fn pings_and_acks_overtake_wherever_the_bytes_are_split() {
        let bytes = [FIRST, PINGREQ, SECOND, PUBACK, DISCONNECT].concat();
        let pool = Pool::of_bytes(Purpose { label: "test", refusal: "full" }, 1 << 20);
        let part = |bytes: &[u8]| std::io::Cursor::new(bytes.to_vec());
        for split in 1..bytes.len() {
            let socket = part(&bytes[..split]).chain(part(&bytes[split..]));
            let mut input = Input::new(socket, pool.claim(None), Duration::from_secs(1));
            let mut overtaking = Vec::new();
            while input.read_ahead().now_or_never().unwrap().is_ok() {
                overtaking.extend(input.take_overtaking());
            }
            assert_eq!(overtaking, [PINGREQ, PUBACK]);
            for expected in [Some(FIRST), Some(SECOND), Some(DISCONNECT), None] {
                assert_eq!(input.next_packet().unwrap(), expected);
            }
        }
    }
}

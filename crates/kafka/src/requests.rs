//! Reads the frames of one connection. A frame takes its user's memory as its bytes arrive.

use std::ops::Range;
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use liftbridge_commitlog::buffers;
use liftbridge_kafka_codec::read_length;
use liftbridge_pool::{Claim, ReadDeadline, TooSlow};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::{timeout, timeout_at};

use crate::calls::room_to_decode;
use crate::session::{Closing, Session};

/// Kafka closes idle connections after this time, too. Clients connect again without a word.
const IDLE_TIME_MAX: Duration = Duration::from_mins(10);
/// The most bytes of a request before the client may do anything. Kafka has the same limit.
const STRANGER_REQUEST_BYTES_MAX: usize = 512 * 1024;
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: usize = 0x16;
/// A buffer may begin with this size.
const FIRST_BYTES: usize = 16 * 1024;
/// A buffer is at most this many times as large as what the client has shown that it sends.
const GROWTH: usize = 4;
/// The most that earlier frames count for. So a frame gets at most 2 MiB before its own bytes arrive.
const REMEMBERED_BYTES_MAX: usize = 512 * 1024;
/// The buffers of frames with these sizes have a power of two. So a few of them serve frames of all sizes in turn.
const ROUNDED_BYTES: Range<usize> = 1024 * 1024..16 * 1024 * 1024;

/// The requests of one connection.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// The most bytes that have arrived of one frame. A producer's frames are alike, so each gets its buffer at once
    /// and is never copied.
    largest_bytes: usize,
}

impl Requests {
    /// The next frame with its memory. `None` if the connection has ended or was idle for too long.
    pub(crate) async fn next(
        &mut self,
        source: &mut (impl AsyncRead + Unpin),
        session: &Session,
    ) -> Result<Option<(Bytes, Claim)>, Closing> {
        let Ok(Ok(length)) = timeout(IDLE_TIME_MAX, read_length(source)).await else { return Ok(None) };
        check_length(length, session)?;
        let mut claim = session.gate_session.claim();
        let time = session.gate_session.request_time();
        let frame = self.read(source, length, &mut claim, time).await?;
        Ok(frame.map(|frame| (frame, claim)))
    }

    async fn read(
        &mut self,
        source: &mut (impl AsyncRead + Unpin),
        length: usize,
        claim: &mut Claim,
        time: Duration,
    ) -> Result<Option<Bytes>, Closing> {
        let mut frame = Vec::new();
        // A reused buffer may be a little larger than what the client is charged for.
        let mut capacity = 0;
        let capacity_max = if ROUNDED_BYTES.contains(&length) { length.next_power_of_two() } else { length };
        let mut read_deadline = ReadDeadline::new(time);
        while let missing @ 1.. = length - frame.len() {
            if frame.len() == capacity {
                let shown = frame.len().max(self.largest_bytes.min(REMEMBERED_BYTES_MAX));
                capacity = capacity_max.min(FIRST_BYTES.max(GROWTH * shown));
                if !claim.try_resize(capacity) {
                    wait_for_room(claim, capacity, time).await?;
                    // The wait was not the client's fault.
                    read_deadline = ReadDeadline::new(time);
                }
                let arrived = buffers::into_bytes(std::mem::replace(&mut frame, buffers::with_capacity(capacity)));
                frame.extend_from_slice(&arrived);
            }
            let room = missing.min(capacity - frame.len());
            let read = timeout_at(read_deadline.deadline(), source.read_buf(&mut (&mut frame).limit(room))).await;
            let Ok(count @ 1..) = read.map_err(|_| Closing::new("slow", TooSlow::of(claim.owner())))? else {
                return Ok(None);
            };
            if count < missing {
                read_deadline.on_bytes(count);
            }
            self.largest_bytes = self.largest_bytes.max(frame.len());
        }
        let needed_bytes = room_to_decode(&frame) + capacity_max - length;
        if !claim.try_resize(needed_bytes) {
            wait_for_room(claim, needed_bytes, time).await?;
        }
        Ok(Some(buffers::into_bytes(frame)))
    }
}

async fn wait_for_room(claim: &mut Claim, size: usize, time: Duration) -> Result<(), Closing> {
    timeout(time, claim.grow_until_complete(size)).await.map_err(|_| Closing::new("limit", claim.refuse()))
}

fn check_length(length: usize, session: &Session) -> Result<(), Closing> {
    let is_stranger = session.is_stranger();
    let limit = if is_stranger { STRANGER_REQUEST_BYTES_MAX } else { session.context.config.request_bytes_max };
    let text = match (length >> 24, is_stranger) {
        _ if length <= limit => return Ok(()),
        (TLS_HANDSHAKE, _) => "the client seems to begin TLS, and `kafka.tls` is off".to_owned(),
        (_, true) => format!("a request before the login has {length} bytes, and the limit is {limit}"),
        (_, false) => format!("a request has {length} bytes, and `kafka.request.max.bytes` is {limit}"),
    };
    Err(Closing::new("size", text))
}

#[cfg(test)]
mod tests {
    use liftbridge_pool::{Pool, Purpose};
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    const TIME: Duration = Duration::from_secs(60);
    const MIB: usize = 1024 * 1024;

    fn pool(bytes: usize) -> Pool {
        Pool::of_bytes(Purpose { label: "test", refusal: "full" }, bytes)
    }

    #[tokio::test(start_paused = true)]
    async fn an_announced_length_takes_no_memory_and_its_request_ends_at_the_deadline() {
        for (sent, held) in [(0, FIRST_BYTES), (100_000, 256 * 1024)] {
            let ((mut client, mut source), pool) = (tokio::io::duplex(MIB), pool(512 * MIB));
            client.write_all(&vec![0; sent]).await.unwrap();
            let (mut claim, began) = (pool.claim(None), tokio::time::Instant::now());
            assert!(Requests::default().read(&mut source, 100 * MIB, &mut claim, TIME).await.is_err());
            assert_eq!((pool.used(), began.elapsed()), (held, TIME));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_in_a_larger_buffer_ends_at_its_length_and_counts_for_the_whole_buffer() {
        let sent = vec![0; 4 * MIB];
        let pool = pool(512 * MIB);
        let mut source = &sent[..];
        let mut claim = pool.claim(None);
        let frame = Requests::default().read(&mut source, 3 * MIB, &mut claim, TIME).await.unwrap().unwrap();
        assert_eq!([frame.len(), source.len(), pool.used()], [3 * MIB, MIB, 4 * MIB]);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_that_together_exceed_the_memory_all_arrive() {
        let pool = pool(MIB);
        let send = async |byte: u8| {
            let ((mut client, mut source), sent) = (tokio::io::duplex(4096), vec![byte; 2 * MIB]);
            let (mut requests, mut claim) = (Requests::default(), pool.claim(None));
            let reading = requests.read(&mut source, sent.len(), &mut claim, TIME);
            let (_, frame) = tokio::join!(client.write_all(&sent), reading);
            assert!(frame.unwrap().unwrap() == sent);
        };
        futures_util::future::join_all((0..8).map(send)).await;
        assert_eq!(pool.used(), 0);
    }
}

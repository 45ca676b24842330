//! Holds the first 16 MiB of a body, within the room that all requests share.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use liftbridge_ingest_formats::{ContentEncoding, WHOLE_BODY_BYTES_MAX};
use tokio::sync::SemaphorePermit;

use super::body::RequestBody;
use crate::http::context::Api;
use crate::http::refusal::Refusal;

/// The room that a body of unknown length gets at first. A longer body keeps this much while it is published.
const SMALL_BYTES_MAX: usize = 1024 * 1024;
/// Small pieces are joined up to this size.
const PIECE_BYTES_MAX: usize = 64 * 1024;
/// How long a request waits for room.
const PATIENCE: Duration = Duration::from_secs(30);

/// The beginning of a body, or all of it.
#[derive(Debug)]
pub(super) struct HeldBody<'a> {
    pieces: VecDeque<BytesMut>,
    pub(super) is_whole: bool,
    room: SemaphorePermit<'a>,
}

impl<'a> HeldBody<'a> {
    /// Waits for room, and reads until the body ends or has more than 16 MiB.
    pub(super) async fn read(api: &'a Api, body: &mut RequestBody) -> Result<Self, Refusal> {
        let sent_bytes = body.sent_bytes.and_then(|bytes| usize::try_from(bytes).ok());
        let mut room_bytes = match (body.encoding()?, sent_bytes) {
            (ContentEncoding::Identity, Some(bytes)) => bytes.min(WHOLE_BODY_BYTES_MAX),
            // The decompressor holds such a body itself, before it gives the first piece.
            (ContentEncoding::Snappy, _) => WHOLE_BODY_BYTES_MAX,
            _ => SMALL_BYTES_MAX,
        };
        let mut held = Self { pieces: VecDeque::new(), is_whole: false, room: wait_for_room(api, room_bytes).await? };
        let mut bytes = 0;
        while bytes <= WHOLE_BODY_BYTES_MAX {
            if bytes > room_bytes {
                room_bytes = WHOLE_BODY_BYTES_MAX;
                held.room = wait_for_room(api, room_bytes).await?;
            }
            let Some(piece) = body.next_piece().await? else { return Ok(Self { is_whole: true, ..held }) };
            bytes += piece.len();
            match held.pieces.back_mut().filter(|last| last.len() + piece.len() <= PIECE_BYTES_MAX) {
                Some(last) => last.extend_from_slice(&piece),
                None => held.pieces.push_back(BytesMut::from(&piece[..])),
            }
        }
        Ok(held)
    }

    pub(super) fn pieces(&self) -> impl Iterator<Item = &[u8]> + Send {
        self.pieces.iter().map(|piece| &piece[..])
    }

    /// Takes the first piece out. `None` when all are taken.
    pub(super) fn take_piece(&mut self) -> Option<Bytes> {
        if self.pieces.is_empty() && !self.is_whole {
            drop(self.room.split(self.room.num_permits().saturating_sub(SMALL_BYTES_MAX / 1024)));
        }
        self.pieces.pop_front().map(BytesMut::freeze)
    }
}

async fn wait_for_room(api: &Api, bytes: usize) -> Result<SemaphorePermit<'_>, Refusal> {
    let bodies = if bytes <= SMALL_BYTES_MAX { &api.small_bodies } else { &api.large_bodies };
    let waiting =
        tokio::time::timeout(PATIENCE, bodies.acquire_many(bytes.div_ceil(1024).try_into().unwrap_or(u32::MAX)));
    let room = api.lifetime.stopping.run_until_cancelled(waiting).await.ok_or_else(Refusal::stopping)?;
    let full =
        || Refusal::unavailable("the server holds as many bodies as `limits.http.bytes` allows: send this one again");
    room.ok().and_then(Result::ok).ok_or_else(full)
}

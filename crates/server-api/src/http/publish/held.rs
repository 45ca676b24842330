//! Holds the first 16 MiB of a body, within the room that all requests share.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use liftbridge_ingest_formats::WHOLE_BODY_BYTES_MAX;

use super::body::RequestBody;
use crate::http::body_room::Share;
use crate::http::context::Api;
use crate::http::refusal::Refusal;

/// The room that a longer body keeps for its rows while it is published.
const PASSING_BYTES: usize = 1024 * 1024;
/// Small pieces are joined up to this size.
const PIECE_BYTES_MAX: usize = 64 * 1024;
/// How long a request waits for room.
const PATIENCE: Duration = Duration::from_secs(30);

/// The beginning of a body, or all of it.
#[derive(Debug)]
pub(super) struct HeldBody<'a> {
    pieces: VecDeque<BytesMut>,
    pub(super) is_whole: bool,
    room: Share<'a>,
}

impl<'a> HeldBody<'a> {
    /// Reads until the body ends or has more than 16 MiB. It reads nothing while there is no room.
    pub(super) async fn read(api: &'a Api, body: &mut RequestBody) -> Result<Self, Refusal> {
        body.check_encoding()?;
        let mut held = Self { pieces: VecDeque::new(), is_whole: false, room: api.body_room.share() };
        let mut bytes = 0;
        while bytes <= WHOLE_BODY_BYTES_MAX {
            let growing = tokio::time::timeout(PATIENCE, held.room.grow_to(1 + bytes + body.decompressor_bytes()));
            let grown = api.lifetime.stopping.run_until_cancelled(growing).await.ok_or_else(Refusal::stopping)?;
            grown.map_err(|_| Refusal::unavailable("the bodies of other requests fill `limits.http.bytes`"))?;
            let Some(piece) = body.next_piece().await? else { return Ok(Self { is_whole: true, ..held }) };
            bytes += piece.len();
            match held.pieces.back_mut().filter(|last| last.len() + piece.len() <= PIECE_BYTES_MAX) {
                Some(last) => last.extend_from_slice(&piece),
                None => held.pieces.extend((!piece.is_empty()).then(|| BytesMut::from(&piece[..]))),
            }
        }
        Ok(held)
    }

    pub(super) fn pieces(&self) -> impl Iterator<Item = &[u8]> + Send {
        self.pieces.iter().map(|piece| &piece[..])
    }

    /// Takes the first piece out. `None` when all are taken: the rest comes from `body`.
    pub(super) fn take_piece(&mut self, body: &RequestBody) -> Option<Bytes> {
        if self.pieces.is_empty() && !self.is_whole {
            self.room.shrink_to(PASSING_BYTES + body.decompressor_bytes());
        }
        self.pieces.pop_front().map(BytesMut::freeze)
    }
}

//! Holds the first 16 MiB of a body, within the room that all requests share.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use liftbridge_auth::Owner;
use liftbridge_gate::GateSession;
use liftbridge_ingest_formats::WHOLE_BODY_BYTES_MAX;
use liftbridge_pool::{Claim, ReadDeadline, TooSlow};
use tokio::time::{Instant, timeout};

use super::body::RequestBody;
use crate::context::Api;
use crate::refusal::{Code, Refusal};

/// The room that a longer body keeps for its rows while it is published.
const PASSING_BYTES: usize = 1024 * 1024;
/// Small pieces are joined up to this size.
const PIECE_BYTES_MAX: usize = 64 * 1024;
/// A body that holds this much has to go on arriving at a useful rate.
const PACED_BYTES_MIN: usize = 1024 * 1024;
/// How long a request waits for room.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The beginning of a body, or all of it.
#[derive(Debug)]
pub(super) struct HeldBody {
    pieces: VecDeque<BytesMut>,
    pub(super) is_whole: bool,
    room: Claim,
}

impl HeldBody {
    /// Reads until the body ends or has more than 16 MiB. It reads nothing while there is no room.
    pub(super) async fn read(
        api: &Api,
        gate_session: &GateSession,
        owner: &Owner,
        body: &mut RequestBody,
    ) -> Result<Self, Refusal> {
        body.check_encoding()?;
        let mut held =
            Self { pieces: VecDeque::new(), is_whole: false, room: gate_session.claim_in(&api.bodies, owner) };
        let mut bytes = 0;
        let mut read_deadline = ReadDeadline::new(gate_session.request_time());
        while bytes <= WHOLE_BODY_BYTES_MAX {
            let size = bytes + body.decompressor_bytes();
            if !held.room.try_resize(size) {
                let growing = timeout(TIMEOUT, held.room.grow_until_complete(size));
                let grown = api.lifetime.stopping.run_until_cancelled(growing).await.ok_or_else(Refusal::stopping)?;
                grown.map_err(|_| held.room.refuse())?;
                // The wait was not the client's fault.
                read_deadline = ReadDeadline::new(gate_session.request_time());
            }
            let sent_before = body.sent_bytes();
            let Some(piece) = body.next_piece().await? else { return Ok(Self { is_whole: true, ..held }) };
            // A script may make a small body as slowly as it likes.
            if bytes < PACED_BYTES_MIN {
                read_deadline = ReadDeadline::new(gate_session.request_time());
            } else if read_deadline.deadline() < Instant::now() {
                return Err(Refusal::new(Code::Timeout, TooSlow::of(Some(owner)).to_string()));
            }
            read_deadline.on_bytes((body.sent_bytes() - sent_before).try_into().unwrap_or(usize::MAX));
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
            self.room.force(self.room.size().min(PASSING_BYTES + body.decompressor_bytes()));
        }
        self.pieces.pop_front().map(BytesMut::freeze)
    }
}

//! Reads the body of a request in decompressed pieces.

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::http::request::Parts;
use bytes::Bytes;
use futures_util::StreamExt as _;
use liftbridge_ingest_formats::{ContentEncoding, Decompressor};
use metrics::{Counter, counter};
use tokio::task::coop::consume_budget;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::metric_names::HTTP_BODY_BYTES;
use crate::parameters::header_text;
use crate::refusal::{Code, Refusal, quoted};

/// How long a client may send nothing.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// How much of a refused body is read, and for how long.
const DISCARDED_BYTES_MAX: usize = 16 * 1024 * 1024;
const DISCARD_TIME_MAX: Duration = Duration::from_secs(5);

/// The body of one request.
#[derive(Debug)]
pub(crate) struct RequestBody {
    received: BodyDataStream,
    /// The refusal if the compression is not known.
    encoding: Result<ContentEncoding, Refusal>,
    decompressor: Decompressor,
    /// Whether the client is sending. One that expects `100 Continue` begins when the server first reads.
    is_coming: bool,
    is_received: bool,
    stopping: CancellationToken,
    received_bytes: Counter,
    decompressed_bytes: Counter,
}

/// A whole body of JSON, and the room for it and for what is parsed from it.
#[derive(Debug)]
pub(crate) struct SmallBody {
    bytes: Vec<u8>,
    _room: liftbridge_pool::Claim,
}

impl SmallBody {
    /// Without a byte order mark.
    pub(crate) fn text(&self) -> &[u8] {
        self.bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.bytes)
    }
}

impl RequestBody {
    pub(crate) fn new(head: &Parts, body: Body, stopping: CancellationToken) -> Self {
        let name = header_text(&head.headers, "content-encoding");
        let encoding = ContentEncoding::named(&name.to_ascii_lowercase()).ok_or_else(|| {
            let error = format!("`Content-Encoding` is {}, and must be gzip, zstd, deflate or snappy", quoted(name));
            Refusal::new(Code::UnsupportedEncoding, error)
        });
        Self {
            received: body.into_data_stream(),
            decompressor: Decompressor::new(encoding.clone().unwrap_or(ContentEncoding::Identity)),
            encoding,
            is_coming: !header_text(&head.headers, "expect").eq_ignore_ascii_case("100-continue"),
            is_received: false,
            stopping,
            received_bytes: counter!(HTTP_BODY_BYTES, "stage" => "received"),
            decompressed_bytes: counter!(HTTP_BODY_BYTES, "stage" => "decompressed"),
        }
    }

    /// Reads the whole body, within the room of the client's connection.
    pub(crate) async fn read_small(
        &mut self,
        gate_session: &liftbridge_gate::GateSession,
        bytes_max: usize,
    ) -> Result<SmallBody, Refusal> {
        let mut bytes = Vec::new();
        let mut room = gate_session.claim();
        while let Some(piece) = self.next_piece().await? {
            if bytes.len() + piece.len() > bytes_max {
                return Err(Refusal::new(Code::TooLarge, format!("the body has more than {bytes_max} bytes")));
            }
            // What is parsed takes about as much memory as its text.
            if !room.try_resize(2 * (bytes.len() + piece.len()) + self.decompressor_bytes()) {
                return Err(room.refuse().into());
            }
            bytes.extend_from_slice(&piece);
        }
        Ok(SmallBody { bytes, _room: room })
    }

    pub(super) fn check_encoding(&self) -> Result<(), Refusal> {
        self.encoding.clone().map(drop)
    }

    pub(super) fn is_compressed(&self) -> bool {
        self.encoding != Ok(ContentEncoding::Identity)
    }

    /// How many bytes the client has sent so far.
    pub(super) fn sent_bytes(&self) -> u64 {
        self.decompressor.pushed_bytes() as u64
    }

    /// How many bytes they have given after decompression.
    pub(super) fn plain_bytes(&self) -> u64 {
        self.sent_bytes().max(self.decompressor.given_bytes() as u64)
    }

    /// How much memory the decompressor may need by now.
    pub(crate) fn decompressor_bytes(&self) -> usize {
        self.decompressor.memory_bytes()
    }

    /// The next bytes, at most 64 KiB. Empty if the decompressor has only kept what arrived. `None` at the end.
    pub(crate) async fn next_piece(&mut self) -> Result<Option<Bytes>, Refusal> {
        let mut has_received = false;
        loop {
            consume_budget().await;
            let piece = self.decompressor.next_piece()?;
            if piece.is_some() || self.is_received {
                return Ok(piece.inspect(|piece| self.decompressed_bytes.increment(piece.len() as u64)));
            }
            if std::mem::replace(&mut has_received, true) {
                return Ok(Some(Bytes::new()));
            }
            self.is_coming = true;
            let received = self.stopping.run_until_cancelled(timeout(IDLE_TIME_MAX, self.received.next())).await;
            match received.ok_or_else(Refusal::stopping)? {
                Ok(Some(Ok(bytes))) => {
                    self.received_bytes.increment(bytes.len() as u64);
                    self.decompressor.push(bytes);
                }
                Ok(None) => {
                    self.is_received = true;
                    self.decompressor.finish();
                }
                Ok(Some(Err(error))) => return Err(self.broken(Code::BadBody, format!("the body broke off: {error}"))),
                Err(_) => return Err(self.broken(Code::Timeout, "no more of the body came for 30 seconds".to_owned())),
            }
        }
    }

    /// Reads on for a while before a refusal. A client that is still sending would see a broken connection in place of
    /// the answer.
    pub(crate) async fn discard(mut self) {
        let mut left = if self.is_coming && !self.is_received { DISCARDED_BYTES_MAX } else { 0 };
        let reading = async {
            while left > 0
                && let Some(Ok(bytes)) = self.received.next().await
            {
                left = left.saturating_sub(bytes.len());
            }
        };
        self.stopping.run_until_cancelled(timeout(DISCARD_TIME_MAX, reading)).await;
    }

    fn broken(&mut self, code: Code, error: String) -> Refusal {
        self.is_coming = false;
        Refusal::new(code, error)
    }
}

//! Reads that end: a page of JSON, and an export of NDJSON.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::item::Values;
use super::reader::Reader;
use super::request::ReadRequest;
use super::source::TIMEOUT;
use crate::context::Api;
use crate::refusal::Refusal;

/// A page is full at this size.
const PAGE_BYTES_TARGET: usize = 1024 * 1024;
/// A page takes its memory in such steps.
const STEP_BYTES: usize = 16 * 1024;
/// How long a page that has messages waits for more of them from the archive.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for an empty page. A store that fails is reported earlier, after `storage.tiered.read.timeout`.
const ARCHIVE_WAIT_MAX: Duration = Duration::from_secs(300);
/// How long a page waits for a thread and for memory to decode its next value.
const DECODE_TIMEOUT: Duration = Duration::from_secs(20);

/// An export is sent in pieces of about this size.
const PIECE_BYTES_TARGET: usize = 64 * 1024;

pub(super) async fn page(api: &Api, request: &ReadRequest) -> Result<Response, Refusal> {
    let mut reader = Reader::open(api, request).await?;
    let (begun, stopping) = (Instant::now(), &api.lifetime.stopping);
    let (mut json, mut gaps, mut count) = (br#"{"messages":["#.to_vec(), Vec::new(), 0);
    // A page ends early if its user has no room for more.
    let mut room = request.requester.gate_session()?.claim();
    while count < request.limit
        && json.len() < PAGE_BYTES_TARGET
        && room.try_resize(json.len() / STEP_BYTES * STEP_BYTES)
    {
        let filling = reader.fill_without_archive();
        let filled = if request.values == Values::Decoded {
            tokio::time::timeout(DECODE_TIMEOUT, filling).await
        } else {
            Ok(filling.await)
        };
        let has_item = match filled {
            Ok(filled) => filled?,
            Err(_) if count > 0 || !gaps.is_empty() => break,
            Err(_) => return Err(room.refuse().into()),
        };
        if has_item {
            let is_gap = reader.is_gap_next() == Some(true);
            count += u64::from(!is_gap);
            let list = if is_gap { &mut gaps } else { &mut json };
            list.extend((list.last() == Some(&b'}')).then_some(b','));
            reader.take(list);
            continue;
        }
        if reader.waits_for_archive() {
            let timeout = if count > 0 || !gaps.is_empty() { ARCHIVE_TIMEOUT } else { ARCHIVE_WAIT_MAX };
            match stopping.run_until_cancelled(timeout_at(begun + timeout, reader.wait_for_news())).await {
                Some(Ok(news)) => news?,
                _ if count > 0 || !gaps.is_empty() => break,
                Some(Err(_)) => return Err(Refusal::unavailable("archived messages have not come yet: try again")),
                None => return Err(Refusal::stopping()),
            }
            continue;
        }
        let deadline = begun + if reader.trouble().is_some() { request.wait.max(TIMEOUT) } else { request.wait };
        if count > 0 || !gaps.is_empty() || deadline <= Instant::now() {
            break;
        }
        let Some(Ok(news)) = stopping.run_until_cancelled(timeout_at(deadline, reader.wait_for_news())).await else {
            break;
        };
        news?;
    }
    // An empty page would say that the reader is at the end.
    if let Some(trouble) = reader.trouble().filter(|_| count == 0 && gaps.is_empty()) {
        return Err(trouble.clone());
    }
    if !gaps.is_empty() {
        json.extend_from_slice(br#"],"gaps":["#);
        json.append(&mut gaps);
    }
    json.extend_from_slice(br#"],"next":""#);
    reader.position().write(&mut json);
    json.extend_from_slice(b"\"}\n");
    Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
}

pub(super) async fn export(api: &Api, request: &ReadRequest) -> Result<Response, Refusal> {
    let mut reader = Reader::open(api, request).await?;
    reader.stop_at_present_end();
    let export = Export { reader, left: request.limit, stopping: api.lifetime.stopping.clone() };
    let pieces = stream::try_unfold(export, async |mut export| {
        // The error breaks the connection. So the client sees that the export is not complete.
        let piece = export.next_piece().await.map_err(|refusal| io::Error::other(refusal.error))?;
        io::Result::Ok((!piece.is_empty()).then_some((piece, export)))
    });
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(pieces)).into_response())
}

struct Export {
    reader: Reader,
    /// How many more messages it may have.
    left: u64,
    stopping: CancellationToken,
}

impl Export {
    /// The next lines; empty at the end.
    async fn next_piece(&mut self) -> Result<Vec<u8>, Refusal> {
        let deadline = Instant::now() + TIMEOUT;
        while self.left > 0 && !self.reader.fill().await? {
            let Some(trouble) = self.reader.trouble().cloned() else { break };
            timeout_at(deadline, self.reader.wait_for_news()).await.map_err(|_| trouble)??;
        }
        if self.stopping.is_cancelled() {
            return Err(Refusal::stopping());
        }
        let mut lines = Vec::new();
        while let Some(is_gap) = self.reader.is_gap_next().filter(|_| self.left > 0 && lines.len() < PIECE_BYTES_TARGET)
        {
            self.left -= u64::from(!is_gap);
            lines.extend_from_slice(if is_gap { br#"{"gap":"# } else { b"" });
            self.reader.take(&mut lines);
            lines.extend_from_slice(if is_gap { b"}\n" } else { b"\n" });
        }
        Ok(lines)
    }
}

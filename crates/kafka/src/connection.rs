//! One connection: reads requests, and writes their responses in the same order.
//!
//! Requests are carried out one after the other. Only `Produce` is split: its batches are handed over at once, and its
//! response waits for the commit while the next requests are read. So the requests that a producer has in flight share
//! one sync.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use liftbridge_kafka_codec::{Frame, read_body, read_length};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::{SemaphorePermit, mpsc};
use tokio::time::timeout;

use crate::calls::{self, Reply};
use crate::context::Context;
use crate::session::{Closing, Session};

/// Kafka closes idle connections after this time, too. Clients connect again without a word.
const IDLE_TIME_MAX: Duration = Duration::from_mins(10);
/// How long a client may take to send one request, or to take one response.
const TRANSFER_TIME_MAX: Duration = Duration::from_mins(2);
/// How many responses of one connection may wait. Beyond that, no request is read.
const WAITING_REPLIES_MAX: usize = 64;
/// Smaller requests take no share of the memory for requests, so heartbeats never wait for it.
const SMALL_REQUEST_BYTES: usize = 64 * 1024;
/// Clients send no more by default. Larger requests share other memory, so a few slow ones delay no usual producer.
const USUAL_REQUEST_BYTES: usize = 2 * 1024 * 1024;
/// The most bytes of a request before the client may do anything. Kafka has the same limit.
const STRANGER_REQUEST_BYTES_MAX: usize = 512 * 1024;
const READ_BUFFER_BYTES: usize = 8 * 1024;
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: usize = 0x16;

pub(crate) async fn serve((source, target): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin), mut session: Session) {
    let (replies, waiting) = mpsc::channel(WAITING_REPLIES_MAX);
    let mut writing = pin!(write_replies(target, waiting));
    let closing = tokio::select! {
        // Reading comes first, so a response that is ready is written in the same poll.
        biased;
        read = read_requests(BufReader::with_capacity(READ_BUFFER_BYTES, source), &mut session, replies) => {
            let written = writing.await;
            read.and(written)
        }
        written = &mut writing => written,
    };
    if let Err(closing) = closing {
        closing.report(&session.context, session.peer, &session.client_id);
    }
}

/// Ends without an error when the client closes the connection, or the server stops.
async fn read_requests(
    mut source: BufReader<impl AsyncRead + Unpin>,
    session: &mut Session,
    replies: mpsc::Sender<Reply>,
) -> Result<(), Closing> {
    let context = std::sync::Arc::clone(&session.context);
    let mut stopping = pin!(context.stopping.cancelled());
    loop {
        let next = async {
            session.wait_for_quotas().await;
            read_frame(&mut source, &context, session.is_stranger()).await
        };
        let Some((frame, _room)) = (tokio::select! { biased; () = &mut stopping => None, next = next => next? }) else {
            return Ok(());
        };
        let may_wait_long = calls::may_wait_long(&frame);
        let gone = async {
            if !may_wait_long || source.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty()) {
                std::future::pending::<()>().await;
            }
        };
        let reply =
            tokio::select! { biased; reply = calls::answer(session, frame) => reply?, () = gone => return Ok(()) };
        // A client that does not read must not pile up large responses.
        let is_large = reply.bytes() > SMALL_REQUEST_BYTES;
        if replies.send(reply).await.is_err() {
            return Ok(());
        }
        if is_large {
            drop(replies.reserve_many(WAITING_REPLIES_MAX).await);
        }
        session.closing.take().map_or(Ok(()), Err)?;
    }
}

/// `None` if the connection has ended or was idle for too long.
async fn read_frame<'a>(
    source: &mut (impl AsyncRead + Unpin),
    context: &'a Context,
    is_stranger: bool,
) -> Result<Option<(Bytes, Option<SemaphorePermit<'a>>)>, Closing> {
    let Ok(Ok(length)) = timeout(IDLE_TIME_MAX, read_length(source)).await else { return Ok(None) };
    let limit = if is_stranger { STRANGER_REQUEST_BYTES_MAX } else { context.config.request_bytes_max };
    if length > limit {
        let text = match (length >> 24, is_stranger) {
            (TLS_HANDSHAKE, _) => "the client seems to begin TLS, and `kafka.tls` is off".to_owned(),
            (_, true) => format!("a request before the login has {length} bytes, and the limit is {limit}"),
            (_, false) => format!("a request has {length} bytes, and `kafka.request.max.bytes` is {limit}"),
        };
        return Err(Closing::new("size", text));
    }
    let memory = if length > USUAL_REQUEST_BYTES { &context.huge_request_room } else { &context.request_room };
    let room = match length > SMALL_REQUEST_BYTES {
        true => memory.acquire_many(u32::try_from(length).unwrap_or(u32::MAX)).await.ok(),
        false => None,
    };
    let body = timeout(TRANSFER_TIME_MAX, read_body(source, length)).await;
    Ok(body
        .map_err(|_| Closing::new("slow", "the client has not sent the rest of a request"))?
        .ok()
        .map(|body| (body, room)))
}

async fn write_replies(mut target: impl AsyncWrite + Unpin, mut waiting: mpsc::Receiver<Reply>) -> Result<(), Closing> {
    let mut next = waiting.recv().await;
    while let Some(mut reply) = next.take() {
        let (mut frames, mut held) = (Vec::new(), Vec::new());
        // Responses that are ready together share one write.
        loop {
            match reply {
                Reply::Now(frame, batches) => {
                    frames.push(frame);
                    held.extend(batches);
                }
                Reply::Later(frame, _) if frames.is_empty() => frames.extend(frame.await?),
                Reply::Later(mut frame, bytes) => match (&mut frame).now_or_never() {
                    Some(ready) => frames.extend(ready?),
                    None => next = Some(Reply::Later(frame, bytes)),
                },
            }
            let has_room = next.is_none() && frames.iter().map(Frame::bytes).sum::<usize>() < SMALL_REQUEST_BYTES;
            let Some(further) = has_room.then(|| waiting.try_recv().ok()).flatten() else { break };
            reply = further;
        }
        let written = timeout(TRANSFER_TIME_MAX, Frame::write_all(&frames, &mut target)).await;
        if written.map_err(|_| Closing::new("slow", "the client does not read its responses"))?.is_err() {
            return Ok(());
        }
        drop((frames, held));
        if next.is_none() {
            next = waiting.recv().await;
        }
    }
    let _ = timeout(TRANSFER_TIME_MAX, target.shutdown()).await;
    Ok(())
}

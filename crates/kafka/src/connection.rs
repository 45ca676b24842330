//! One connection: reads requests, and writes their responses in the same order.
//!
//! Requests are carried out one after the other. Only `Produce` is split: its batches are handed over at once, and its
//! response waits for the commit while the next requests are read. So the requests that a producer has in flight share
//! one sync.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use liftbridge_kafka_codec::Frame;
use liftbridge_listener_core::WatchedSocket;
use liftbridge_pool::Claim;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::mpsc;
use tokio::time::{sleep_until, timeout};

use crate::calls::{self, Reply};
use crate::requests::Requests;
use crate::session::{Closing, Session};

/// How long a client may take to take one response.
const TRANSFER_TIME_MAX: Duration = Duration::from_mins(2);
/// How many responses of one connection may wait. Beyond that, no request is read.
const WAITING_REPLIES_MAX: usize = 64;
/// A larger response is written before the next request is read.
const SMALL_RESPONSE_BYTES: usize = 64 * 1024;
const READ_BUFFER_BYTES: usize = 8 * 1024;

/// A response, and its memory until it is written.
struct Counted {
    reply: Reply,
    claim: Claim,
}

pub(crate) async fn serve((source, target): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin), mut session: Session) {
    let context = std::sync::Arc::clone(&session.context);
    let source = WatchedSocket::new(source, &session.gate_session);
    let target = WatchedSocket::new(target, &session.gate_session);
    let closing = tokio::select! {
        biased;
        // Waiting requests would never be answered, and the metadata here is out of date.
        () = context.broker.until_out_of_service() => Err(Closing::new("disk", "the disk of this server hangs")),
        () = context.broker.until_clients_must_leave() => Err(Closing::cut_off()),
        closing = exchange(source, target, &mut session) => closing,
    };
    if let Err(closing) = closing {
        closing.report(&context, session.peer, &session.client_id);
    }
}

async fn exchange(
    source: impl AsyncRead + Unpin,
    target: impl AsyncWrite + Unpin,
    session: &mut Session,
) -> Result<(), Closing> {
    let (replies, waiting) = mpsc::channel(WAITING_REPLIES_MAX);
    let mut writing = pin!(write_replies(target, waiting));
    tokio::select! {
        // Reading comes first, so a response that is ready is written in the same poll.
        biased;
        read = read_requests(BufReader::with_capacity(READ_BUFFER_BYTES, source), session, replies) => {
            let written = writing.await;
            read.and(written)
        }
        written = &mut writing => written,
    }
}

/// Ends without an error when the client closes the connection, or the server stops.
async fn read_requests(
    mut source: BufReader<impl AsyncRead + Unpin>,
    session: &mut Session,
    replies: mpsc::Sender<Counted>,
) -> Result<(), Closing> {
    let context = std::sync::Arc::clone(&session.context);
    let mut stopping = pin!(context.stopping.cancelled());
    let mut outdated = pin!(session.offer.until_outdated(&context.broker));
    let mut requests = Requests::default();
    loop {
        let sent_away = OptionFuture::from(session.closes_at().map(sleep_until));
        let next = async {
            session.wait_for_quotas().await;
            requests.next(&mut source, session).await
        };
        let next = tokio::select! {
            biased;
            () = &mut stopping => None,
            () = &mut outdated => return Err(Closing::new("upgrade", "the cluster offers newer requests now")),
            Some(()) = sent_away => return Err(Closing::cut_off()),
            next = next => next?,
        };
        let Some((frame, mut claim)) = next else { return Ok(()) };
        let (may_wait_long, is_batch) = (calls::may_wait_long(&frame), calls::is_produce(&frame));
        let gone = async {
            if !may_wait_long || source.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty()) {
                std::future::pending::<()>().await;
            }
        };
        let reply = {
            // Pinned first, so that `select!` does not copy the large future.
            let answering = pin!(calls::answer(session, frame, &mut claim));
            tokio::select! {
                biased;
                reply = answering => reply?,
                () = gone => return Ok(()),
            }
        };
        // A client that does not read must not pile up large responses.
        let is_large = reply.bytes() > SMALL_RESPONSE_BYTES;
        // Batches count in the memory for reads.
        let bytes = if matches!(&reply, Reply::Now(_, batches) if !batches.is_empty()) { 0 } else { reply.bytes() };
        if is_large && !claim.try_resize(bytes) {
            return Err(Closing::new("limit", claim.refuse()));
        }
        claim.force(bytes);
        if replies.send(Counted { reply, claim }).await.is_err() {
            return Ok(());
        }
        if is_large {
            drop(replies.reserve_many(WAITING_REPLIES_MAX).await);
        }
        // A request about thousands of names takes long, and the next one may have arrived already.
        if !is_batch && (is_large || !source.buffer().is_empty()) {
            tokio::task::yield_now().await;
        }
        session.closing.take().map_or(Ok(()), Err)?;
    }
}

async fn write_replies(
    mut target: impl AsyncWrite + Unpin,
    mut waiting: mpsc::Receiver<Counted>,
) -> Result<(), Closing> {
    let mut next = waiting.recv().await;
    while let Some(mut counted) = next.take() {
        let (mut frames, mut held, mut claims) = (Vec::new(), Vec::new(), Vec::new());
        // Responses that are ready together share one write.
        loop {
            match counted.reply {
                Reply::Now(frame, batches) => {
                    frames.push(frame);
                    held.extend(batches);
                }
                Reply::Later(frame, _) if frames.is_empty() => frames.extend(frame.await?),
                Reply::Later(mut frame, bytes) => match (&mut frame).now_or_never() {
                    Some(ready) => frames.extend(ready?),
                    None => {
                        next = Some(Counted { reply: Reply::Later(frame, bytes), claim: counted.claim });
                        break;
                    }
                },
            }
            claims.push(counted.claim);
            let has_room = frames.iter().map(Frame::bytes).sum::<usize>() < SMALL_RESPONSE_BYTES;
            let Some(further) = has_room.then(|| waiting.try_recv().ok()).flatten() else { break };
            counted = further;
        }
        let written = timeout(TRANSFER_TIME_MAX, Frame::write_all(&frames, &mut target)).await;
        if written.map_err(|_| Closing::new("slow", "the client does not read its responses"))?.is_err() {
            return Ok(());
        }
        drop((frames, held, claims));
        if next.is_none() {
            next = waiting.recv().await;
        }
    }
    let _ = timeout(TRANSFER_TIME_MAX, target.shutdown()).await;
    Ok(())
}

//! One client's connection, from its first byte to its last: reading, writing and timeouts. The session does what
//! the client says.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::endpoint::dismissals::Dismissals;
use crate::endpoint::outbox::{Closed, Outbox};
use crate::endpoint::session::{Resume, Session, Step};
use crate::endpoint::subscription::Client;
use crate::endpoint::terms::KnownTerms;
use crate::endpoint::unfinished::Unfinished;
use crate::input::Input;

/// How long a publisher waits for a subscriber that does not keep up, before it may go on.
const TIMEOUT_WITH_SLOW: Duration = Duration::from_millis(10);
/// How long a client may take to close the connection after it was sent the last line.
const FAREWELL_TIME_MAX: Duration = Duration::from_millis(500);

/// A login or a pause for a quota. Nothing is read meanwhile.
type Suspension = BoxFuture<'static, Resume>;

/// Settings and resources that all connections of an endpoint share.
#[derive(Debug)]
pub(crate) struct ConnectionRules {
    /// How long a client may take to log in.
    pub(crate) admission_time_max: Duration,
    /// How long a client may be silent before it is sent a PING.
    pub(crate) ping_interval: Duration,
    /// How long a client may take to read one piece of output.
    pub(crate) write_time_max: Duration,
    /// Ends connections while the cluster is lost.
    pub(crate) dismissals: Dismissals,
    /// Cancelled when connections have to end after writing what waits.
    pub(crate) ending: CancellationToken,
    /// Cancelled when connections have to end at once.
    pub(crate) cut: CancellationToken,
    /// Counts the connections that still read.
    pub(crate) readers: TaskTracker,
}

/// Why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The client or the server closed it, or it broke.
    Over,
    /// The client did not read fast enough.
    Slow,
}

/// Serves a client until the client or the server ends the connection.
pub(crate) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    client: &Client,
    mut session: Session,
    rules: &ConnectionRules,
    mut terms: KnownTerms,
) -> End {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let end = {
        let reading = async {
            let reads = rules.readers.token();
            let is_done =
                !session.on_start() || read_until_dismissed(&mut reader, client, &mut session, rules, &mut terms).await;
            drop(reads);
            if !is_done {
                // Acknowledgements for its messages may still arrive.
                rules.ending.cancelled().await;
            }
            client.outbox.close(Closed::Finished);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            end = write(&mut writer, &client.outbox, rules.write_time_max) => end,
            () = reading => End::Over,
        }
    };
    // Messages for this client are refused from here on, although closing the connection takes some more time.
    client.outbox.close(Closed::Finished);
    session.close().await;
    if end == End::Over {
        say_farewell(&mut reader, &mut writer).await;
    }
    end
}

/// Like [`read`], but also ends when the client has to go to another server. It may be waiting for room in a stream
/// then, which a server without its cluster does not get.
async fn read_until_dismissed(
    reader: &mut (impl AsyncRead + Unpin),
    client: &Client,
    session: &mut Session,
    rules: &ConnectionRules,
    terms: &mut KnownTerms,
) -> bool {
    tokio::select! {
        biased;
        is_done = read(reader, session, rules, terms) => return is_done,
        () = async { rules.dismissals.until_due(*client.key.wait().await).await } => {}
    }
    // The client gets the newest addresses, and no error: after an unknown error, some libraries do not reconnect.
    session.on_terms(terms.newest());
    true
}

/// Reads operations and does them until the client has closed the connection or is refused. Returns `false` if the
/// server stops first.
async fn read(
    reader: &mut (impl AsyncRead + Unpin),
    session: &mut Session,
    rules: &ConnectionRules,
    terms: &mut KnownTerms,
) -> bool {
    let mut input = Input::new();
    let first = if session.is_admitted() { rules.ping_interval } else { rules.admission_time_max };
    let mut tick = pin!(sleep_until(Instant::now() + first));
    let (mut room, mut suspension) = (None, None);
    while !terms.known().info.is_stopping {
        tokio::select! {
            biased;
            changed = terms.changed() => {
                let Some(terms) = changed else { return true };
                match session.on_terms(Arc::clone(terms)) {
                    true => continue,
                    false => return true,
                }
            }
            () = session.until_rules_change() => match session.on_rules() {
                true => continue,
                false => return true,
            },
            resume = more(&mut input, reader, &mut suspension) => {
                if !resume.is_some_and(|resume| session.on_resume(resume)) {
                    return true;
                }
            }
            () = tick.as_mut() => {
                tick.as_mut().reset(Instant::now() + rules.ping_interval);
                input.rest();
                match session.on_tick() {
                    true => continue,
                    false => return true,
                }
            }
            () = overdue(room.as_ref()) => return give_up(session),
        }
        let said = input.take();
        let said_bytes = said.len();
        let Some((rest, missing)) = take_in(said, session, &mut suspension).await else { return true };
        let arrived = rest.len();
        // If anything was done, then the large message that had room is finished.
        match rest.len() < said_bytes && room.take().is_some() {
            true => input.put_back_apart(&rest),
            false => input.put_back(rest),
        }
        if missing > 0 && Unfinished::is_needed_for(arrived + missing) {
            let room = room.get_or_insert_with(|| Unfinished::new(&session.gate_session));
            let grown = tokio::select! {
                biased;
                // The next pass of the loop tells the client that the server stops.
                () = terms.until_stopping() => continue,
                grown = room.grow(&session.gate_session, arrived, missing) => grown,
            };
            let Ok(expected) = grown else { return give_up(session) };
            input.expect(expected);
        }
        if input.is_pouring() {
            // Tasks that were woken on this thread run only when this task yields. They write what the subscribers
            // were sent.
            tokio::task::yield_now().await;
        }
    }
    false
}

/// Waits for the end of the suspension if there is one, or else for input. `None` = the client has closed the
/// connection, or it broke. Cancel safe.
async fn more(
    input: &mut Input,
    reader: &mut (impl AsyncRead + Unpin),
    suspension: &mut Option<Suspension>,
) -> Option<Resume> {
    let Some(waiting) = suspension else { return input.read(reader).await.unwrap_or(false).then_some(Resume::Input) };
    let resume = waiting.await;
    *suspension = None;
    Some(resume)
}

/// Refuses a client whose large message cannot be finished. Returns what [`read`] returns then.
fn give_up(session: &mut Session) -> bool {
    session.on_overdue();
    true
}

/// Returns when a large message has missed its deadline.
async fn overdue(room: Option<&Unfinished>) {
    match room {
        Some(room) => room.overdue().await,
        None => std::future::pending().await,
    }
}

/// Does the complete operations in `said`. Returns the rest and how many bytes are missing there, or `None` if the
/// client is refused. If it sets `suspension`, the rest may have complete operations.
async fn take_in(
    mut said: Bytes,
    session: &mut Session,
    suspension: &mut Option<Suspension>,
) -> Option<(Bytes, usize)> {
    let missing = loop {
        match session.on_input(&mut said) {
            Step::Read { missing } => break missing,
            Step::Await(waiting) => {
                let _ = session.flush();
                waiting.await;
            }
            Step::Suspend(waiting) => {
                *suspension = Some(waiting);
                break 0;
            }
            Step::End => {
                if let (Some(waiting), _) = session.hand_over() {
                    waiting.await;
                }
                return None;
            }
        }
    };
    let (waiting, behind) = session.hand_over();
    if let Some(waiting) = waiting {
        waiting.await;
    }
    if let Some(behind) = behind {
        let _ = timeout(TIMEOUT_WITH_SLOW, behind.outbox.until_caught_up()).await;
    }
    Some((said, missing))
}

/// Writes what the outbox has until it is closed or writing fails.
async fn write(writer: &mut (impl AsyncWrite + Unpin), outbox: &Outbox, time_max: Duration) -> End {
    loop {
        let piece = match outbox.next().await {
            Ok(piece) => piece,
            Err(Closed::Finished) => return End::Over,
            Err(Closed::Slow) => return End::Slow,
        };
        let writing = async {
            writer.write_all(&piece).await?;
            writer.flush().await
        };
        match timeout(time_max, writing).await {
            Ok(Ok(())) => outbox.written(piece),
            Ok(Err(_)) => return End::Over,
            Err(_) => return End::Slow,
        }
    }
}

/// Waits until the client has read the last line. If the server closed the connection while input of the client is
/// unread, the system would discard that line.
async fn say_farewell(reader: &mut (impl AsyncRead + Unpin), writer: &mut (impl AsyncWrite + Unpin)) {
    let until_it_hangs_up = async {
        let _ = writer.shutdown().await;
        let mut unread = [0; 1024];
        while reader.read(&mut unread).await.is_ok_and(|count| count > 0) {}
    };
    let _ = timeout(FAREWELL_TIME_MAX, until_it_hangs_up).await;
}

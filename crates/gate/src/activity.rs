//! What one connection does, for the list of clients: who it is, its bytes, and its last refusal.
//!
//! Its socket reports each read and write here, and learns here that an operator has closed it. To the protocol above,
//! that looks like a broken network, which each of them handles anyway.

use std::fmt::{self, Display, Write as _};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Context;
use std::time::Duration;

use futures_util::task::AtomicWaker;
use liftbridge_auth::Owner;
use liftbridge_broker::{ClientRefusal, ConnectedClient};
use liftbridge_types::Timestamp;
use parking_lot::Mutex;

use crate::clock::now;
use crate::connection_info::Protocol;

/// The most bytes that are kept of a library's name, and of a refusal.
const LIBRARY_BYTES_MAX: usize = 100;
const REFUSAL_BYTES_MAX: usize = 300;
/// A rate covers at least this time, and less than twice as much.
const RATE_TIME: Duration = Duration::from_secs(10);

/// The activity of one connection. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Activity(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    id: u64,
    from: Option<SocketAddr>,
    connected_at: Timestamp,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    is_closed: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
    library: OnceLock<String>,
    details: Mutex<Details>,
}

#[derive(Debug)]
struct Details {
    protocol: Protocol,
    /// Of the latest login.
    user: Option<Owner>,
    client_id: Option<Arc<str>>,
    /// Whether a proxy has sent the requests of several users. Then none of them may see the connection.
    is_shared: bool,
    last_refusal: Option<ClientRefusal>,
    /// The rates count from the older mark.
    older: Mark,
    newer: Mark,
}

/// The bytes of a connection at an uptime of the gate.
#[derive(Clone, Copy, Debug)]
struct Mark {
    at: Duration,
    bytes_in: u64,
    bytes_out: u64,
}

/// Bytes per second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rates {
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
}

impl Activity {
    pub(crate) fn new(id: u64, protocol: Protocol, from: Option<SocketAddr>, uptime: Duration) -> Self {
        let start = Mark { at: uptime, bytes_in: 0, bytes_out: 0 };
        Self(Arc::new(Shared {
            id,
            from,
            connected_at: now(),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
            reader: AtomicWaker::new(),
            writer: AtomicWaker::new(),
            library: OnceLock::new(),
            details: Mutex::new(Details {
                protocol,
                user: None,
                client_id: None,
                is_shared: false,
                last_refusal: None,
                older: start,
                newer: start,
            }),
        }))
    }

    /// Call it before each read of the socket. The task is woken when the connection is closed.
    ///
    /// # Errors
    /// When an operator has closed the connection.
    #[inline]
    pub fn before_read(&self, context: &Context<'_>) -> io::Result<()> {
        self.check_open(&self.0.reader, context)
    }

    /// The same before each write.
    ///
    /// # Errors
    /// When an operator has closed the connection.
    #[inline]
    pub fn before_write(&self, context: &Context<'_>) -> io::Result<()> {
        self.check_open(&self.0.writer, context)
    }

    #[inline]
    fn check_open(&self, waker: &AtomicWaker, context: &Context<'_>) -> io::Result<()> {
        waker.register(context.waker());
        match self.0.is_closed.load(Ordering::Acquire) {
            true => Err(io::Error::new(io::ErrorKind::ConnectionAborted, "an operator has closed the connection")),
            false => Ok(()),
        }
    }

    /// Counts bytes that the client has sent.
    #[inline]
    pub fn count_read(&self, bytes: usize) {
        self.0.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts bytes that were sent to the client.
    #[inline]
    pub fn count_written(&self, bytes: usize) {
        self.0.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Notes the library that the client names. Only the first name counts, so a listener can pass each request's.
    pub fn note_library(&self, library: &dyn Display) {
        self.0.library.get_or_init(|| cut_text(library, LIBRARY_BYTES_MAX));
    }

    /// Notes that the connection has changed to another protocol, as a WebSocket does.
    pub fn note_protocol(&self, protocol: Protocol) {
        self.0.details.lock().protocol = protocol;
    }

    /// Notes why a request was refused. The client must be allowed to know the text.
    pub fn note_refusal(&self, reason: &dyn Display) {
        let refusal = ClientRefusal { at: now(), text: cut_text(reason, REFUSAL_BYTES_MAX) };
        self.0.details.lock().last_refusal = Some(refusal);
    }

    pub(crate) fn note_login(&self, owner: &Owner, client_id: Option<&Arc<str>>) {
        let mut details = self.0.details.lock();
        if owner.user_name().is_some() {
            details.is_shared |= details.user.replace(owner.clone()).is_some_and(|earlier| earlier != *owner);
        }
        if let Some(client_id) = client_id {
            details.client_id = Some(Arc::clone(client_id));
        }
    }

    pub(crate) fn id(&self) -> u64 {
        self.0.id
    }

    /// Returns whether it was still open.
    pub(crate) fn close(&self) -> bool {
        let was_closed = self.0.is_closed.swap(true, Ordering::AcqRel);
        self.0.reader.wake();
        self.0.writer.wake();
        !was_closed
    }

    /// Moves the start of the rates forward, if it is time for that.
    pub(crate) fn advance_rates(&self, uptime: Duration) {
        let mut details = self.0.details.lock();
        if uptime.saturating_sub(details.newer.at) >= RATE_TIME {
            details.older = std::mem::replace(&mut details.newer, self.mark(uptime));
        }
    }

    fn mark(&self, at: Duration) -> Mark {
        let Shared { bytes_in, bytes_out, .. } = &*self.0;
        Mark { at, bytes_in: bytes_in.load(Ordering::Relaxed), bytes_out: bytes_out.load(Ordering::Relaxed) }
    }

    pub(crate) fn rates(&self, uptime: Duration) -> Rates {
        let start = self.0.details.lock().older;
        let end = self.mark(uptime);
        // The first request of a connection is no rate that it could keep up.
        let millis = u64::try_from(end.at.saturating_sub(start.at).as_millis()).unwrap_or(u64::MAX).max(1000);
        let rate = |end: u64, start: u64| end.saturating_sub(start).saturating_mul(1000) / millis;
        Rates { bytes_in: rate(end.bytes_in, start.bytes_in), bytes_out: rate(end.bytes_out, start.bytes_out) }
    }

    /// Whether a list has it. `wanted` is in lower case.
    pub(crate) fn matches(&self, wanted: &str, owner: Option<&str>) -> bool {
        let details = self.0.details.lock();
        let is_of = |owner| !details.is_shared && details.user.as_ref().is_some_and(|user| user.as_str() == owner);
        if self.0.is_closed.load(Ordering::Relaxed) || !owner.is_none_or(is_of) {
            return false;
        }
        let has_it = |text: &str| text.to_lowercase().contains(wanted);
        let user = details.user.as_ref().and_then(Owner::user_name);
        let library = self.0.library.get().map(String::as_str);
        wanted.is_empty()
            || [Some(details.protocol.name()), user, details.client_id.as_deref(), library]
                .into_iter()
                .flatten()
                .any(has_it)
            || self.0.from.is_some_and(|from| has_it(&from.to_string()))
    }

    /// The broker adds the name of the server.
    pub(crate) fn describe(&self, rates: Rates) -> ConnectedClient {
        let details = self.0.details.lock();
        ConnectedClient {
            id: format!("{:012x}", self.0.id),
            server: String::new(),
            protocol: details.protocol.name().to_owned(),
            address: self.0.from.map(|from| from.to_string()),
            user: details.user.as_ref().and_then(Owner::user_name).map(str::to_owned),
            client_id: details.client_id.as_deref().map(str::to_owned),
            library: self.0.library.get().filter(|library| !library.is_empty()).cloned(),
            connected_at: self.0.connected_at,
            in_bytes_per_second: rates.bytes_in,
            out_bytes_per_second: rates.bytes_out,
            last_refusal: details.last_refusal.clone(),
        }
    }
}

/// The start of a text. The rest is not formatted, because a client may have chosen it.
fn cut_text(text: &dyn Display, bytes_max: usize) -> String {
    struct Cut {
        text: String,
        bytes_max: usize,
    }

    impl fmt::Write for Cut {
        fn write_str(&mut self, more: &str) -> fmt::Result {
            let end = more.floor_char_boundary(self.bytes_max - self.text.len());
            self.text.push_str(&more[..end]);
            if end < more.len() { Err(fmt::Error) } else { Ok(()) }
        }
    }

    let mut cut = Cut { text: String::new(), bytes_max };
    if write!(cut, "{text}").is_err() {
        cut.text.push('…');
    }
    cut.text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activity() -> Activity {
        Activity::new(7, Protocol::Http, Some("10.0.0.5:4000".parse().unwrap()), Duration::ZERO)
    }

    #[test]
    fn rates_cover_the_last_ten_to_twenty_seconds() {
        let activity = activity();
        let rate_at = |second| {
            activity.advance_rates(Duration::from_secs(second));
            activity.rates(Duration::from_secs(second)).bytes_in
        };
        activity.count_read(6000);
        assert_eq!([0, 10, 15, 20].map(rate_at), [6000, 600, 400, 0]);
    }

    #[test]
    fn a_user_finds_only_a_connection_that_it_has_to_itself() {
        let activity = activity();
        let [ada, bob] = ["ada", "bob"].map(Owner::user);
        assert!(activity.matches("10.0.0.5", None) && !activity.matches("", Some(ada.as_str())));
        activity.note_login(&ada, None);
        assert!(activity.matches("", Some(ada.as_str())) && !activity.matches("", Some(bob.as_str())));
        activity.note_login(&bob, None);
        assert!(activity.matches("bob", None) && !activity.matches("", Some(bob.as_str())));
    }

    #[test]
    fn a_long_text_is_cut_between_letters() {
        assert_eq!([cut_text(&"Zürich", 2), cut_text(&"Zürich", 7)], ["Z…", "Zürich"]);
    }
}

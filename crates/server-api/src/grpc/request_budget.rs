//! Limits the memory for requests that have not arrived completely, for the whole server and for each connection.
//!
//! The server must keep the part of a message that has arrived, for as long as the client takes to send the rest.
//! Each connection may always use a small amount of memory for this, so no client can keep others from sending small
//! messages. Above that amount, all connections share one budget, and a single connection gets only a part of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What each connection may always use: one frame of the size that clients send by default.
const CONNECTION_FREE_BYTES: usize = 16 * 1024;
/// What one connection may use at most. The limit is raised if the largest configured message needs more.
const CONNECTION_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How many times the limit of one connection all connections together may use, in addition to their free amounts.
const SERVER_CONNECTIONS: usize = 4;

/// The budget that all connections share.
#[derive(Debug)]
pub(crate) struct RequestBudget {
    held_bytes: AtomicUsize,
    bytes_max: usize,
    connection_bytes_max: usize,
}

/// The memory that one connection uses.
#[derive(Debug)]
pub(crate) struct ConnectionBudget {
    server: Arc<RequestBudget>,
    held_bytes: AtomicUsize,
}

/// The memory that one call uses. Dropping this releases it.
#[derive(Debug)]
pub(crate) struct RequestShare {
    connection: Arc<ConnectionBudget>,
    held_bytes: usize,
}

impl RequestBudget {
    /// An unused budget for a server whose requests have at most `request_bytes_max` bytes.
    pub(crate) fn new(request_bytes_max: usize) -> Arc<Self> {
        let connection_bytes_max = CONNECTION_BYTES_MAX.max(request_bytes_max.saturating_add(CONNECTION_FREE_BYTES));
        let bytes_max = connection_bytes_max.saturating_mul(SERVER_CONNECTIONS);
        Arc::new(Self { held_bytes: AtomicUsize::new(0), bytes_max, connection_bytes_max })
    }

    /// The budget of a new connection.
    pub(crate) fn connection(self: &Arc<Self>) -> Arc<ConnectionBudget> {
        Arc::new(ConnectionBudget { server: Arc::clone(self), held_bytes: AtomicUsize::new(0) })
    }
}

impl ConnectionBudget {
    /// The share of a new call.
    pub(crate) fn share(self: &Arc<Self>) -> RequestShare {
        RequestShare { connection: Arc::clone(self), held_bytes: 0 }
    }

    /// Takes `bytes` more, if both limits allow it.
    fn take(&self, bytes: usize) -> bool {
        let before = self.held_bytes.fetch_add(bytes, Ordering::Relaxed);
        let after = before + bytes;
        let drawn = beyond_free(after) - beyond_free(before);
        // Most messages are small. Then no connection touches the counter that all of them share.
        let server_has_room =
            drawn == 0 || self.server.held_bytes.fetch_add(drawn, Ordering::Relaxed) + drawn <= self.server.bytes_max;
        let within = server_has_room && after <= self.server.connection_bytes_max;
        if !within {
            self.give_back(bytes);
        }
        within
    }

    fn give_back(&self, bytes: usize) {
        let before = self.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
        let drawn = beyond_free(before) - beyond_free(before - bytes);
        if drawn > 0 {
            self.server.held_bytes.fetch_sub(drawn, Ordering::Relaxed);
        }
    }
}

impl RequestShare {
    /// Changes the share to `bytes`. If there is no room for a larger share, changes nothing and returns `false`.
    #[must_use = "without room nothing was taken"]
    pub(crate) fn resize(&mut self, bytes: usize) -> bool {
        if bytes <= self.held_bytes {
            self.connection.give_back(self.held_bytes - bytes);
        } else if !self.connection.take(bytes - self.held_bytes) {
            return false;
        }
        self.held_bytes = bytes;
        true
    }

    /// The size of the share.
    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes
    }
}

impl Drop for RequestShare {
    fn drop(&mut self) {
        self.connection.give_back(self.held_bytes);
    }
}

/// The part of a connection's bytes that counts against the server's budget.
fn beyond_free(bytes: usize) -> usize {
    bytes.saturating_sub(CONNECTION_FREE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FREE: usize = CONNECTION_FREE_BYTES;
    const MOST: usize = CONNECTION_BYTES_MAX;

    fn held(budget: &RequestBudget) -> usize {
        budget.held_bytes.load(Ordering::Relaxed)
    }

    #[test]
    fn one_connection_holds_no_more_than_its_part() {
        let budget = RequestBudget::new(1024);
        let connection = budget.connection();
        let (mut one, mut two) = (connection.share(), connection.share());
        assert!(one.resize(MOST - 10));
        assert!(two.resize(10));
        assert!(!two.resize(11));
        assert_eq!((two.held_bytes(), held(&budget)), (10, MOST - FREE), "refused bytes are not held");
        assert!(one.resize(0));
        assert!(two.resize(MOST));
        drop((one, two));
        assert_eq!(held(&budget), 0);
    }

    #[test]
    fn a_used_up_server_still_has_room_for_a_little_on_every_connection() {
        let budget = RequestBudget::new(1024);
        let mut greedy: Vec<RequestShare> = (0..SERVER_CONNECTIONS).map(|_| budget.connection().share()).collect();
        assert!(greedy.iter_mut().all(|share| share.resize(MOST)));
        let rest = budget.connection();
        let mut share = rest.share();
        assert!(share.resize(SERVER_CONNECTIONS * FREE + FREE), "free bytes are not drawn");
        assert!(!share.resize(SERVER_CONNECTIONS * FREE + FREE + 1));
        let mut modest = budget.connection().share();
        assert!(modest.resize(FREE));
        assert!(!modest.resize(FREE + 1));
        drop(greedy);
        assert!(modest.resize(MOST));
    }

    #[test]
    fn the_largest_message_fits_whatever_its_limit_is() {
        let limit = 3 * CONNECTION_BYTES_MAX;
        assert!(RequestBudget::new(limit).connection().share().resize(limit));
        assert!(RequestBudget::new(usize::MAX).connection().share().resize(MOST));
    }
}

//! The pools that all listeners share, and what one connection has of them.

use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_pool::{Allowance, ConnectionPermit, FairScheduler, Full, Pool, Purpose};
use parking_lot::Mutex;

const REQUESTS: Purpose = Purpose {
    label: "requests",
    refusal: "unfinished requests and unread answers of this user fill its part of `limits.requests.bytes` of the \
              server: finish some before beginning others",
};
const STRANGERS: Purpose = Purpose {
    label: "strangers",
    refusal: "requests without a login fill `limits.strangers.bytes` of the server: log in, or try again later",
};

/// The limits that hold at all listeners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerLimits {
    /// The memory for requests that arrive or wait, and for answers that their clients have not read.
    pub request_bytes: usize,
    /// The same for clients that have not logged in where they have to.
    pub stranger_bytes: usize,
    /// How long such a client may stay connected.
    pub login_time: Duration,
    /// How long the server waits for the rest of a request.
    pub request_time: Duration,
}

impl Default for ListenerLimits {
    fn default() -> Self {
        Self {
            request_bytes: 768 * 1024 * 1024,
            stranger_bytes: 32 * 1024 * 1024,
            login_time: Duration::from_secs(10),
            request_time: Duration::from_secs(60),
        }
    }
}

/// The memory and the processors of all listeners.
#[derive(Debug)]
pub(crate) struct Pools {
    pub(crate) requests: Pool,
    /// Streamed answers fill whatever they get. In the pool of requests, slow readers would stop their user's writers.
    pub(crate) deliveries: Pool,
    pub(crate) strangers: Pool,
    pub(crate) scheduler: FairScheduler,
}

impl Pools {
    pub(crate) fn new(limits: ListenerLimits) -> Self {
        let delivery_bytes = limits.request_bytes / 2;
        Self {
            requests: Pool::of_bytes(REQUESTS, limits.request_bytes - delivery_bytes),
            deliveries: Pool::of_bytes(REQUESTS, delivery_bytes),
            strangers: Pool::of_bytes(STRANGERS, limits.stranger_bytes),
            scheduler: FairScheduler::default(),
        }
    }
}

/// What one connection has of its listener and of the memory.
#[derive(Debug)]
pub(crate) struct ConnectionResources {
    /// `None` on the local socket, which a full server must still serve.
    pub(crate) place: Option<ConnectionPermit>,
    pub(crate) allowance: Allowance,
    /// The owner of the latest request that was welcome. Before that, the one that the connection shows.
    pub(crate) owner: Mutex<Owner>,
}

impl ConnectionResources {
    /// A client with a certificate has logged in by its handshake.
    pub(crate) fn new(place: Option<ConnectionPermit>, owner: Owner) -> Self {
        if let Some(place) = place.as_ref().filter(|_| owner.user_name().is_some()) {
            // Its first request is told if the limit is reached.
            let _ = place.admit(&owner);
        }
        Self { place, allowance: Allowance::default(), owner: Mutex::new(owner) }
    }

    /// Counts the connection for the owner of a request that is welcome.
    pub(crate) fn admit(&self, owner: &Owner) -> Result<(), Full> {
        self.place.iter().try_for_each(|place| place.admit(owner))?;
        let mut latest = self.owner.lock();
        if *latest != *owner {
            latest.clone_from(owner);
        }
        Ok(())
    }
}

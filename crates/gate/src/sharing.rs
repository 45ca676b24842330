//! How listeners get memory, permits and turns for their clients. `liftbridge-pool` has the rules of sharing them.

use std::time::Duration;

use liftbridge_auth::{AccessMode, Action, Identity, Owner};
use liftbridge_pool::{
    Claim, ConnectionLimiter, ConnectionLimits, ConnectionPermit, Pool, Purpose, Scheduled, SchedulerHandle,
};

use crate::caller::Caller;
use crate::connection_info::Protocol;
use crate::gate::Gate;
use crate::gate_session::GateSession;
use crate::needs::Need;
use crate::permissions::Permissions;
use crate::refusal::Refusal;

/// Every client that has logged in has this right. An anonymous client has it only if a rule gives it anything.
const WELCOME: Need<'_> = Need::on_cluster(Action::FetchMetadata);
/// The most strangers of a listener whose users have all permits. Open files are scarce then.
const SPARE_CONNECTIONS_MAX: usize = 32;

const TOO_MANY: &str = "too many connections: close some, or raise `limits.connections` of the server";

impl Gate {
    /// The permits of a listener for clients.
    pub fn connection_limiter(&self, protocol: Protocol, connections_max: usize) -> ConnectionLimiter {
        let purpose = match protocol {
            Protocol::Grpc => Purpose { label: "grpc_connections", refusal: TOO_MANY },
            Protocol::Http => Purpose { label: "http_connections", refusal: TOO_MANY },
            Protocol::Kafka => Purpose { label: "kafka_connections", refusal: TOO_MANY },
            Protocol::Mqtt => Purpose { label: "mqtt_connections", refusal: TOO_MANY },
            Protocol::Nats => Purpose {
                label: "nats_connections",
                refusal: "too many connections: close some, or raise `max_connections` of the NATS endpoint",
            },
        };
        let gate = self.clone();
        ConnectionLimiter::new(ConnectionLimits {
            purpose,
            connections_max,
            spare: (connections_max / 8).clamp(1, SPARE_CONNECTIONS_MAX),
            login_time: self.0.config.limits.login_time,
            scheduler: self.0.pools.scheduler.clone(),
            is_open: Box::new(move || gate.welcomes_anonymous_clients()),
        })
    }

    fn welcomes_anonymous_clients(&self) -> bool {
        let view = self.0.view();
        view.mode != AccessMode::Enforce || Permissions::new(&self.0, view, Identity::anonymous()).allows(WELCOME)
    }
}

impl Caller {
    /// Makes a task that works for the client take turns with those of other users.
    pub fn in_turns<F: Future>(&self, task: F) -> Scheduled<F> {
        self.gate().pools.scheduler.of(self.owner()).take(task)
    }

    /// A claim on memory for what the server makes of the client's requests, such as tasks and unpacked messages.
    pub fn claim(&self) -> Claim {
        self.gate().pools.requests.claim(Some(self.owner()))
    }

    /// A claim on memory for messages that wait until the client reads them.
    pub fn claim_for_deliveries(&self) -> Claim {
        self.gate().pools.deliveries.claim(Some(self.owner()))
    }

    /// Whether the client has a name, or may do something without one.
    pub fn is_welcome(&self) -> bool {
        !self.identity().is_anonymous() || self.may(WELCOME)
    }
}

impl GateSession {
    /// The connection's permit from its listener.
    pub fn place(&self) -> Option<&ConnectionPermit> {
        self.resources().place.as_ref()
    }

    /// The turns that the connection's tasks take on the processors. `None` if it has no permit from a listener.
    pub fn turns(&self) -> Option<SchedulerHandle> {
        self.place().map(|place| place.turns().clone())
    }

    /// Whether the connection gets nothing but refusals, because a limit or a quota of connections is reached.
    pub fn is_refused(&self) -> bool {
        self.refusal().is_some() || self.place().is_some_and(ConnectionPermit::is_refused)
    }

    /// How long the server waits for the rest of a request.
    pub fn request_time(&self) -> Duration {
        self.gate().config.limits.request_time
    }

    /// A claim on memory for a request whose client is not known yet, or for an answer. It belongs to the connection's
    /// latest user.
    pub fn claim(&self) -> Claim {
        self.claim_once_admitted(&self.gate().pools.requests)
    }

    /// The same for the pieces of an answer that goes on for as long as its client reads.
    pub fn claim_for_deliveries(&self) -> Claim {
        self.claim_once_admitted(&self.gate().pools.deliveries)
    }

    fn claim_once_admitted(&self, pool: &Pool) -> Claim {
        let pool =
            if self.place().is_some_and(ConnectionPermit::is_stranger) { &self.gate().pools.strangers } else { pool };
        self.claim_in(pool, &self.resources().owner.lock())
    }

    /// A claim on another pool, with the connection's allowance.
    pub fn claim_in(&self, pool: &Pool, owner: &Owner) -> Claim {
        self.with_allowance(pool.claim(Some(owner)))
    }

    /// Lets an empty claim use the connection's allowance.
    pub fn with_allowance(&self, claim: Claim) -> Claim {
        claim.with(&self.resources().allowance)
    }

    /// Makes a claim that of the request's client, now that it is known.
    ///
    /// # Errors
    /// When that client has no room for it.
    pub fn hand_over(&self, claim: &mut Claim, caller: &Caller) -> Result<(), Refusal> {
        let pools = &self.gate().pools;
        let pool = if caller.is_welcome() { &pools.requests } else { &pools.strangers };
        if claim.is_of(pool, caller.owner()) {
            return Ok(());
        }
        let size = std::mem::replace(claim, self.claim_in(pool, caller.owner())).size();
        if claim.try_resize(size) { Ok(()) } else { Err(claim.refuse().into()) }
    }
}

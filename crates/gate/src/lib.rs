//! What every request passes before the broker gets it: login, the access check, quotas and the audit log.
//!
//! A listener makes a [`Visitor`] of each connection. With a request's credentials the visitor gives a [`Caller`], and
//! only a caller gives the `Authorized` request that the broker takes. A call with many messages keeps a [`Pass`],
//! which remembers its last decision. The rules themselves are in `liftbridge-auth`. This crate adds the clock, the
//! caches and the waiting, and knows no protocol.

mod accounts;
mod administration;
mod arrival;
mod attaching;
mod audit_floods;
mod audit_stream;
mod caller;
mod change;
mod clock;
mod config;
mod credentials;
mod denials;
mod gate;
mod groups;
mod listening;
mod login;
mod logins;
mod meter;
mod metrics;
mod needs;
mod pass;
mod permissions;
mod queue_owners;
mod queue_ways;
mod queues;
mod rechecks;
mod refusal;
mod remote_users;
mod resources;
mod schema_ways;
mod schemas;
mod sharing;
mod subject_ways;
#[cfg(test)]
mod tests;
mod transactions;
mod upkeep;
mod user_passwords;
mod visitor;

pub use accounts::{AppliedLimit, Slot};
pub use administration::{AccessError, Changed, Explained};
pub use arrival::{Arrival, Protocol, Transport};
pub use caller::Caller;
pub use config::GateConfig;
pub use credentials::Credentials;
pub use denials::Denial;
pub use gate::Gate;
pub use groups::{ChangeKafkaGroup, GroupChange, NewPosition};
pub use listening::Listening;
pub use login::{SaslStep, ScramRound, Token};
pub use logins::Login;
pub use meter::{Delay, Meter};
pub use metrics::describe_metrics;
pub use needs::{Change, ChangeLinks, Governed, Need, SetLogLevels};
pub use pass::Pass;
pub use queues::{QueueRefusal, Taken};
pub use refusal::{Refusal, RefusalKind};
pub use resources::ListenerLimits;
pub use visitor::Visitor;

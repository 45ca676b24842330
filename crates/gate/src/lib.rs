//! What every request passes before the broker gets it: login, the access check, quotas and the audit log.
//!
//! A listener makes a [`GateSession`] of each connection. With a request's credentials it gives a [`Caller`], and
//! only a caller gives the `Authorized` request that the broker takes. A call with many messages keeps a [`Pass`],
//! which remembers its last decision. The rules themselves are in `liftbridge-auth`. This crate adds the clock, the
//! caches and the waiting, and knows no protocol.

mod accounts;
mod administration;
mod attaching;
mod audit_floods;
mod audit_stream;
mod caller;
mod change;
mod clock;
mod config;
mod connection_info;
mod credentials;
mod denials;
mod gate;
mod gate_session;
mod group_moves;
mod groups;
mod login;
mod logins;
mod meter;
mod metrics;
mod needs;
mod partition_subjects;
mod pass;
mod permissions;
mod queue_bypasses;
mod queue_owners;
mod queues;
mod quota_changes;
mod rechecks;
mod refusal;
mod remote_users;
mod resources;
mod schema_bypasses;
mod schemas;
mod sharing;
mod subject_bypasses;
#[cfg(test)]
mod tests;
mod transactions;
mod upkeep;
mod user_passwords;

pub use accounts::{AppliedLimit, Slot};
pub use administration::{AccessError, Changed, Explained};
pub use caller::Caller;
pub use config::GateConfig;
pub use connection_info::{ConnectionInfo, Protocol, Transport};
pub use credentials::Credentials;
pub use denials::Denial;
pub use gate::Gate;
pub use gate_session::GateSession;
pub use group_moves::SeekRefusal;
pub use groups::{ChangeKafkaGroup, GroupChange, NewPosition};
pub use login::{SaslStep, ScramRound, Token};
pub use logins::Login;
pub use meter::{Delay, Meter};
pub use metrics::describe_metrics;
pub use needs::{Change, ChangeLinks, Need, NeedsRights, SetLogLevels};
pub use partition_subjects::PartitionSubjects;
pub use pass::Pass;
pub use queues::{QueueRefusal, Taken};
pub use quota_changes::QuotaChanges;
pub use refusal::{Refusal, RefusalKind};
pub use resources::ListenerLimits;

//! What every request passes before the broker gets it: login, the access check, quotas and the audit log.
//!
//! A listener makes a [`GateSession`] of each connection. The session turns a request's credentials into a [`Caller`],
//! and only a caller makes the `Authorized` request that the broker takes. A call with many messages keeps a [`Pass`],
//! which remembers its last decision. The rules themselves are in `liftbridge-auth`. This crate adds the clock, the
//! caches and the waiting, and knows no protocol.
//!
//! A caller holds the client's `Permissions`: its rights and quotas under the present `View` of the rules. They are
//! made again when the view has changed.
//!
//! A change of rules, users or quotas is one command in the metadata log. `broker/access` gives each new state to the
//! gate, and asks the other servers until they use it too. Subscriptions wait on `Caller::until_refused`, so a
//! revocation ends them. LDAP and SQL report no changes, so `gate/rechecks` asks them again for each user that is
//! logged in. A changed answer makes a new view. `docs/security.md` is the manual.
//!
//! # Invariants
//!
//! - The broker takes only `Authorized<T>`, and only the gate makes one out of a client's request. `gate/needs.rs` has
//!   the rights of each.
//! - The server that a client is connected to decides everything. A forwarded message carries at most an owner for
//!   shares, which gives no right.
//! - A denied request has no effect, and the gate looks nothing up for it. Only the rights for a new partition's
//!   subject depend on the other streams (`gate/attaching`), and they are checked last.
//! - What the broker does for a user without a request, such as a queue's copies, asks the gate each time
//!   (`AccessFollower`, `Principal`).
//! - A decision uses one `View`, which never changes. When the broker reports a version of the rules, every new
//!   decision uses it.
//! - Applying a change of the rules checks no right. Otherwise a server with older rules would reach another state.
//! - A warm decision allocates nothing. In a pipelined call it is one atomic load and one comparison of names (`Pass`).

mod accounts;
mod activity;
mod administration;
mod attaching;
mod audit_floods;
mod audit_stream;
mod bypass_notes;
mod caller;
mod change;
mod clock;
mod config;
mod connection_info;
mod connections;
mod credentials;
mod denials;
mod gate;
mod gate_session;
mod group_moves;
mod groups;
mod key_checks;
mod login;
mod logins;
mod meter;
mod metrics;
mod mqtt;
mod needs;
mod operator_views;
mod overlaps;
mod partition_subjects;
mod pass;
mod permissions;
mod publish_counters;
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
mod tables;
#[cfg(test)]
mod tests;
mod transactions;
mod upkeep;
mod user_passwords;

pub use accounts::{AppliedLimit, Slot};
pub use activity::Activity;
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
pub use needs::{Change, ChangeLinks, Need, NeedsRights, SetLogLevels, stream_of};
pub use partition_subjects::PartitionSubjects;
pub use pass::Pass;
pub use publish_counters::{OutcomeWait, PublishCounters};
pub use queues::{QueueRefusal, Taken};
pub use quota_changes::QuotaChanges;
pub use refusal::{Refusal, RefusalKind};
pub use resources::ListenerLimits;
pub use tables::TableRefusal;
pub use transactions::is_about_transactional_ids;

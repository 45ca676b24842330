//! Client identities and authorization.
//!
//! Only this crate can make an [`Authorized`], the proof that a request passed authorization. The broker accepts no
//! other requests. This crate does not depend on gRPC, HTTP, raft or the content of messages.

mod authorized;
mod authorizer;
mod certificate;
mod identity;

pub use authorized::Authorized;
pub use authorizer::{Action, Authorizer, Denied};
pub use identity::Identity;

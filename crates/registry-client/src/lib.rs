//! Asks a schema registry that has Confluent's REST API. A server reads its outside registry with this, and
//! `liftbridge-admin` imports and exports schemas.
//!
//! It follows no redirect and uses no proxy, so its credentials go only to the address that it was given.

mod calls;
mod connection;

pub use connection::{Login, RegistryClient, RegistryConfig, RegistryFailure};

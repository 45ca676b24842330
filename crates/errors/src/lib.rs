//! The kinds and reasons of the errors that clients get. Every crate whose errors reach a client lists them with
//! [`classes!`], and each listener turns a kind into a code of its protocol.

mod class;
mod metadata;

pub use class::{Classified, ErrorClass, ErrorKind};
pub use metadata::{MetadataUnavailable, NoMajority};

//! The rules of JetStream's API, without I/O: what clients send, what it means, and what they get back.

pub(crate) mod acks;
pub(crate) mod answers;
pub(crate) mod calls;
pub(crate) mod consumer_config;
pub(crate) mod errors;
pub(crate) mod filter;
pub(crate) mod flow_control;
pub(crate) mod json;
pub(crate) mod pulls;
pub(crate) mod requests;
pub(crate) mod status;
pub(crate) mod stream_config;

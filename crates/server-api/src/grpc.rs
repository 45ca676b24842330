//! The Liftbridge API over gRPC, and the service for administrators.
//!
//! This module implements the calls of the services `proto.API`, and `Admin`, `Batches`, `Producers`, `Transactions`,
//! `Queues`, `Schemas`, `Links`, `Access` and `Auth` of `liftbridge.v1`. It checks each request, passes it to the
//! broker and writes the answer.

mod access;
mod admin;
mod admission;
mod append;
mod archive;
mod arriving_body;
mod auth;
mod batches;
mod call_memory;
mod client_metadata;
pub(crate) mod convert;
mod cursors;
mod delivery_guard;
mod field_count;
mod flatbuffers;
mod groups;
mod kafka_groups;
mod links;
mod lost_cluster;
mod metadata;
mod moves;
mod mqtt_sessions;
mod observed;
mod operations;
mod operator_views;
mod positions;
mod producers;
mod publish;
mod publish_async;
mod publish_to_subject;
mod publishing_route;
mod queues;
mod read;
mod request_body;
mod request_messages;
mod schemas;
mod serve;
mod service;
mod socket;
mod status;
mod streams;
mod subscribe;
mod tables;
mod transactions;
mod watched_body;
mod wire_fields;

pub use convert::activity_event;
pub(crate) use serve::GrpcServer;
pub(crate) use service::ApiService;

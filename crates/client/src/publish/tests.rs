//! Tests publishing with scripted brokers. The tests of each topic share the brokers and scripts here.

mod batches;
mod destination;
mod failover;
mod not_taken;
mod producer;
mod sending;
mod subject;
mod unknown_outcome;

use liftbridge_types::PartitionId;
use tonic::Status;

use super::*;
use crate::testing::{MockBroker, ScriptedAck};

fn partition(number: u32) -> PartitionId {
    PartitionId::new(number).unwrap()
}

async fn broker_with_foo(partitions: i32) -> MockBroker {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", partitions);
    broker
}

/// The values that a broker received, in order.
fn published(broker: &MockBroker) -> Vec<String> {
    broker.script().published.iter().map(|sent| String::from_utf8(sent.value.to_vec()).unwrap()).collect()
}

/// The end of a publish stream after its broker has taken this many messages.
fn ending_after(taken: u64, mut status: Status) -> ScriptedAck {
    status.metadata_mut().insert(liftbridge_proto::MESSAGES_TAKEN, taken.into());
    ScriptedAck::Break(status)
}

/// The end of a publish stream whose broker stops after it has taken this many messages.
fn stopping_after(taken: u64) -> ScriptedAck {
    ending_after(taken, Status::unavailable("server is shutting down"))
}

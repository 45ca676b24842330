//! Encodes the addresses of Kafka listeners.

use liftbridge_proto::v1;
use liftbridge_types::HostPort;

use super::{DecodeError, port};

pub(super) fn encode_addresses(addresses: &[HostPort]) -> Vec<v1::KafkaAddress> {
    addresses.iter().map(|address| v1::KafkaAddress { host: address.host.clone(), port: address.port.into() }).collect()
}

pub(super) fn decode_addresses(wire: Vec<v1::KafkaAddress>) -> Result<Vec<HostPort>, DecodeError> {
    wire.into_iter().map(|address| Ok(HostPort { host: address.host, port: port(address.port)? })).collect()
}

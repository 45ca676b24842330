//! Encodes the names of producers, for commands and for snapshots.

use liftbridge_proto::v1;
use liftbridge_types::{InvalidStamp, ProducerEpoch, ProducerId, ProducerName, Timestamp};

use super::DecodeError;
use crate::command::OpenProducer;
use crate::state::{NamedProducer, Producers};

pub(super) fn encode_open(command: &OpenProducer) -> v1::OpenProducerCommand {
    v1::OpenProducerCommand {
        name: command.name.as_str().to_owned(),
        owner: command.owner.clone(),
        fresh_id: command.fresh_id.get(),
        at: command.at.as_nanos(),
    }
}

pub(super) fn decode_open(wire: v1::OpenProducerCommand) -> Result<OpenProducer, DecodeError> {
    Ok(OpenProducer {
        name: ProducerName::new(&wire.name).map_err(|source| DecodeError::Name { field: "producer", source })?,
        owner: wire.owner,
        fresh_id: ProducerId::new(wire.fresh_id).map_err(out_of_range)?,
        at: Timestamp::from_nanos(wire.at),
    })
}

pub(super) fn encode(producers: &Producers) -> Vec<v1::NamedProducerState> {
    let encode_one = |producer: &NamedProducer| v1::NamedProducerState {
        opened: Some(encode_open(&producer.opened)),
        id: producer.id.get(),
        epoch: producer.epoch.get().into(),
        former_id: producer.former_id.map(ProducerId::get),
    };
    producers.iter().map(encode_one).collect()
}

pub(super) fn decode(wires: Vec<v1::NamedProducerState>) -> Result<Producers, DecodeError> {
    let (mut producers, mut last_name) = (Producers::default(), None);
    for wire in wires {
        let opened = decode_open(wire.opened.ok_or(DecodeError::Missing { field: "opened" })?)?;
        if last_name.replace(opened.name.clone()).is_some_and(|last| last >= opened.name) {
            return Err(DecodeError::OutOfOrder { field: "producers" });
        }
        producers.insert(NamedProducer {
            opened,
            id: ProducerId::new(wire.id).map_err(out_of_range)?,
            epoch: ProducerEpoch::new(wire.epoch).map_err(out_of_range)?,
            former_id: wire.former_id.map(ProducerId::new).transpose().map_err(out_of_range)?,
        });
    }
    Ok(producers)
}

fn out_of_range(InvalidStamp { field, value, .. }: InvalidStamp) -> DecodeError {
    DecodeError::OutOfRange { field, value }
}

//! Encodes the names of producers, for commands and for snapshots.

use liftbridge_auth::Owner;
use liftbridge_proto::v1;
use liftbridge_proto::v1::release_producer_names_command::Names;
use liftbridge_types::{InvalidStamp, ProducerEpoch, ProducerId, ProducerName, Timestamp};

use super::DecodeError;
use crate::command::{ChosenNames, OpenProducer, ReleaseProducerNames};
use crate::state::{NamedProducer, Producers};

pub(super) fn encode_open(command: &OpenProducer) -> v1::OpenProducerCommand {
    v1::OpenProducerCommand {
        name: command.name.as_str().to_owned(),
        owner: command.owner.clone(),
        address: command.address.as_ref().map(|address| address.as_str().to_owned()),
        fresh_id: command.fresh_id.get(),
        at: command.at.as_nanos(),
    }
}

pub(super) fn decode_open(wire: v1::OpenProducerCommand) -> Result<OpenProducer, DecodeError> {
    Ok(OpenProducer {
        name: name(&wire.name)?,
        owner: wire.owner,
        address: wire.address.as_deref().map(owner).transpose()?,
        fresh_id: ProducerId::new(wire.fresh_id).map_err(out_of_range)?,
        at: Timestamp::from_nanos(wire.at),
    })
}

pub(super) fn encode_release(command: ReleaseProducerNames) -> v1::ReleaseProducerNamesCommand {
    let names = match command.names {
        ChosenNames::One(name) => Names::Name(name.as_str().to_owned()),
        ChosenNames::AllOf(owner) => Names::AllOf(owner.as_str().to_owned()),
    };
    v1::ReleaseProducerNamesCommand { names: Some(names), new_user: command.new_user }
}

pub(super) fn decode_release(wire: v1::ReleaseProducerNamesCommand) -> Result<ReleaseProducerNames, DecodeError> {
    let names = match wire.names.ok_or(DecodeError::Missing { field: "names" })? {
        Names::Name(text) => ChosenNames::One(name(&text)?),
        Names::AllOf(text) => ChosenNames::AllOf(owner(&text)?),
    };
    Ok(ReleaseProducerNames { names, new_user: wire.new_user })
}

fn name(text: &str) -> Result<ProducerName, DecodeError> {
    ProducerName::new(text).map_err(|source| DecodeError::Name { field: "producer", source })
}

fn owner(text: &str) -> Result<Owner, DecodeError> {
    Owner::parse(text).ok_or(DecodeError::Missing { field: "kind of owner" })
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

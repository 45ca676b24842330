//! Encodes queues, for commands, snapshots and catalogues.

use liftbridge_auth::Owner;
use liftbridge_proto::v1;
use liftbridge_types::{Offset, StreamId};

use super::command::stream_name;
use super::{DecodeError, group_id};
use crate::state::{Queue, QueuedStream, Queues};

pub(super) fn encode(queue: &Queue) -> v1::QueueState {
    let streams = queue.streams.iter().map(|(name, stream)| v1::QueuedStreamState {
        name: name.to_string(),
        generation: stream.generation,
        stream_id: stream.stream_id.get(),
        starts: stream.starts.iter().map(|start| start.get()).collect(),
    });
    let settings = queue.texts().clone().into_iter().map(|(name, text)| v1::QueueSettingState { name, text });
    v1::QueueState {
        id: queue.id,
        version: queue.version,
        name: queue.name.to_string(),
        owner: queue.owner.as_ref().map(|owner| owner.as_str().to_owned()),
        is_share_group: queue.is_share_group,
        has_kafka_defaults: queue.has_kafka_defaults(),
        settings: settings.collect(),
        streams: streams.collect(),
    }
}

pub(super) fn decode(wire: v1::QueueState) -> Result<Queue, DecodeError> {
    let owner = wire.owner.map(|text| Owner::parse(&text).ok_or(DecodeError::Missing { field: "kind of owner" }));
    let mut queue = Queue::new(group_id(&wire.name)?, owner.transpose()?, wire.has_kafka_defaults);
    (queue.id, queue.version, queue.is_share_group) = (wire.id, wire.version, wire.is_share_group);
    queue.set_texts(wire.settings.into_iter().map(|setting| (setting.name, setting.text)).collect())?;
    for v1::QueuedStreamState { name, generation, stream_id, starts } in wire.streams {
        let (stream_id, starts) = (StreamId::new(stream_id), starts.into_iter().map(Offset::new).collect());
        queue.streams.insert(stream_name(&name)?, QueuedStream { generation, stream_id, starts });
    }
    Ok(queue)
}

pub(super) fn decode_all(wires: Vec<v1::QueueState>) -> Result<Queues, DecodeError> {
    if !wires.is_sorted_by(|one, next| one.name < next.name) {
        return Err(DecodeError::OutOfOrder { field: "queues" });
    }
    let mut queues = Queues::default();
    for wire in wires {
        queues.insert(decode(wire)?);
    }
    Ok(queues)
}

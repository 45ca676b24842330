//! Encodes queues, for commands, snapshots and catalogues.

use liftbridge_auth::{Identity, Owner, Source};
use liftbridge_proto::v1;
use liftbridge_types::{Offset, StreamId};

use super::command::stream_name;
use super::{DecodeError, group_id};
use crate::state::{Queue, QueueOwner, QueuedStream, Queues};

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
        owner: queue.creator.as_ref().map(|creator| creator.as_str().to_owned()),
        runs_as: queue.assigned_owner.as_ref().map(encode_owner),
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
    queue.assigned_owner = wire.runs_as.map(decode_owner).transpose()?;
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

pub(super) fn encode_owner(owner: &QueueOwner) -> v1::QueueOwnerState {
    let name = owner.name().to_owned();
    match owner {
        QueueOwner::Client(Identity { source, groups, .. }) => {
            v1::QueueOwnerState { name, source: Some(source.name().to_owned()), groups: groups.to_vec() }
        }
        QueueOwner::Name(_) => v1::QueueOwnerState { name, source: None, groups: Vec::new() },
    }
}

pub(super) fn decode_owner(
    v1::QueueOwnerState { name, source, groups }: v1::QueueOwnerState,
) -> Result<QueueOwner, DecodeError> {
    let Some(source) = source else { return Ok(QueueOwner::Name(name.into())) };
    let source = Source::named(&source).ok_or(DecodeError::Missing { field: "source of a queue's owner" })?;
    Ok(QueueOwner::Client(Identity { source, name: name.into(), groups: groups.into() }))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn stored_owners_keep_their_bytes() {
        let client = Identity { groups: ["g".to_owned()].into(), ..Identity::new(Source::Oidc, "oidc:a") };
        let cases: [(&[u8], _); 4] = [
            (b"\x1a\x01q\x22\x0baddress:::1", None),
            (b"\x1a\x01q\x22\x08user:ada", Some(QueueOwner::Name("ada".into()))),
            (b"\x1a\x01q\x4a\x09\x0a\x07link:eu", Some(QueueOwner::of_link("eu"))),
            (b"\x1a\x01q\x22\x08user:ada\x4a\x11\x0a\x06oidc:a\x12\x04oidc\x1a\x01g", Some(QueueOwner::Client(client))),
        ];
        for (bytes, owner) in cases {
            let queue = decode(v1::QueueState::decode(bytes).unwrap()).unwrap();
            assert_eq!(queue.owner(), owner);
            assert_eq!(encode(&queue).encode_to_vec(), bytes);
        }
    }
}

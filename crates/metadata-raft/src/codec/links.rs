//! Encodes links, for commands and snapshots, and the settings that travel over a link.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_proto::v1;
use liftbridge_proto::v1::metadata_command::Command as Wire;
use liftbridge_types::{Offset, PartitionId, SettingOverrides, StreamId};
use prost::Message;

use super::command::{decode_create, encode_create, stream_name};
use super::{DecodeError, overrides};
use crate::command::{ChangeLinked, Command, LinkCommand, LinkVersion};
use crate::state::{LinkEntry, Linked, LinkedPartition, Links};

/// Settings as bytes.
pub fn encode_settings(settings: &SettingOverrides) -> Bytes {
    overrides::encode(settings).encode_to_vec().into()
}

/// The reverse.
///
/// # Errors
/// When the bytes are no settings of this release.
pub fn decode_settings(bytes: &[u8]) -> Result<SettingOverrides, DecodeError> {
    overrides::decode(v1::StreamOverrides::decode(bytes)?)
}

fn encode_entry(name: &str, LinkEntry { version, value }: &LinkEntry) -> v1::LinkEntryState {
    v1::LinkEntryState { version: *version, value: value.clone(), name: name.to_owned(), ..Default::default() }
}

/// A copy, because a slice would keep its whole snapshot in memory.
fn decode_entry(wire: &v1::LinkEntryState) -> LinkEntry {
    LinkEntry { version: wire.version, value: Bytes::copy_from_slice(&wire.value) }
}

fn encode_version(LinkVersion { name, version }: LinkVersion) -> v1::LinkEntryState {
    v1::LinkEntryState { name, version, ..Default::default() }
}

fn decode_version(wire: v1::LinkEntryState) -> LinkVersion {
    LinkVersion { name: wire.name, version: wire.version }
}

fn encode_ranges(ranges: &[Range<Offset>]) -> Vec<u64> {
    ranges.iter().flat_map(|range| [range.start.get(), range.end.get()]).collect()
}

fn decode_ranges(pairs: &[u64]) -> Vec<Range<Offset>> {
    pairs.as_chunks().0.iter().map(|[start, end]| Offset::new(*start)..Offset::new(*end)).collect()
}

fn encode_partition(id: PartitionId, LinkedPartition { entry, gaps, hidden }: &LinkedPartition) -> v1::LinkEntryState {
    let gaps = encode_ranges(gaps);
    let hidden = encode_ranges(hidden);
    v1::LinkEntryState { partition: id.get(), gaps, hidden, ..encode_entry("", entry) }
}

fn decode_partition(wire: &v1::LinkEntryState) -> Result<(PartitionId, LinkedPartition), DecodeError> {
    let id = PartitionId::new(wire.partition).ok_or(DecodeError::Missing { field: "partition" })?;
    let gaps = decode_ranges(&wire.gaps);
    let hidden = decode_ranges(&wire.hidden);
    Ok((id, LinkedPartition { entry: decode_entry(wire), gaps, hidden }))
}

pub(super) fn encode_command(command: LinkCommand) -> Wire {
    match command {
        LinkCommand::Put { name, entry } => Wire::PutLink(encode_entry(&name, &entry)),
        LinkCommand::Create { stream, value, link } => Wire::CreateLinked(v1::CreateLinkedCommand {
            stream: Some(encode_create(stream)),
            value,
            replaced_version: None,
            link: link.map(encode_version),
        }),
        LinkCommand::Replace { stream, entry } => Wire::CreateLinked(v1::CreateLinkedCommand {
            stream: Some(encode_create(stream)),
            value: entry.value,
            replaced_version: Some(entry.version),
            link: None,
        }),
        LinkCommand::Change(change) => Wire::ChangeLinked(v1::ChangeLinkedCommand {
            name: change.name.to_string(),
            stream_id: change.stream_id.get(),
            entry: change.entry.map(|entry| encode_entry("", &entry)),
            partitions: change.partitions.iter().map(|(id, it)| encode_partition(*id, it)).collect(),
            changes: Some(overrides::encode(&change.changes)),
            link: change.link.map(encode_version),
            partition_count: change.partition_count,
        }),
    }
}

pub(super) fn decode_put(wire: v1::LinkEntryState) -> Command {
    Command::Link(Box::new(LinkCommand::Put { entry: decode_entry(&wire), name: wire.name }))
}

pub(super) fn decode_creation(wire: v1::CreateLinkedCommand) -> Result<Command, DecodeError> {
    let stream = decode_create(wire.stream.unwrap_or_default())?;
    let command = match wire.replaced_version {
        Some(version) => LinkCommand::Replace { stream, entry: LinkEntry { version, value: wire.value } },
        None => LinkCommand::Create { stream, value: wire.value, link: wire.link.map(decode_version) },
    };
    Ok(command.into())
}

pub(super) fn decode_change(wire: v1::ChangeLinkedCommand) -> Result<Command, DecodeError> {
    Ok(Command::Link(Box::new(LinkCommand::Change(ChangeLinked {
        name: stream_name(&wire.name)?,
        stream_id: StreamId::new(wire.stream_id),
        entry: wire.entry.as_ref().map(decode_entry),
        partitions: wire.partitions.iter().map(decode_partition).collect::<Result<_, _>>()?,
        changes: overrides::decode(wire.changes.unwrap_or_default())?,
        link: wire.link.map(decode_version),
        partition_count: wire.partition_count,
    }))))
}

pub(super) fn encode_links(links: &Links) -> Vec<v1::LinkEntryState> {
    links.links.iter().map(|(name, entry)| encode_entry(name, entry)).collect()
}

pub(super) fn encode_streams(links: &Links) -> Vec<v1::LinkedStreamState> {
    links.streams.iter().map(|(name, stream)| encode_linked(name.as_str(), stream)).collect()
}

pub(super) fn encode_linked(name: &str, stream: &Linked) -> v1::LinkedStreamState {
    v1::LinkedStreamState {
        entry: Some(encode_entry(name, &stream.entry)),
        partitions: stream.partitions.iter().map(|(id, it)| encode_partition(*id, it)).collect(),
    }
}

pub(super) fn decode_linked(wire: &v1::LinkedStreamState) -> Result<Linked, DecodeError> {
    let partitions = wire.partitions.iter().map(decode_partition).collect::<Result<_, _>>()?;
    Ok(Linked { entry: wire.entry.as_ref().map(decode_entry).unwrap_or_default(), partitions })
}

pub(super) fn decode(links: &[v1::LinkEntryState], streams: Vec<v1::LinkedStreamState>) -> Result<Links, DecodeError> {
    let stream = |wire: v1::LinkedStreamState| {
        let linked = decode_linked(&wire)?;
        Ok((stream_name(&wire.entry.unwrap_or_default().name)?, linked))
    };
    let streams = streams.into_iter().map(stream).collect::<Result<_, DecodeError>>()?;
    Ok(Links { links: links.iter().map(|wire| (wire.name.clone(), decode_entry(wire))).collect(), streams })
}

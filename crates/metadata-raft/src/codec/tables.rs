//! Encodes tables, for commands, snapshots and catalogues.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_proto::v1;
use liftbridge_proto::v1::table_writer_command::Action;
use liftbridge_types::{Offset, PartitionId, StreamId, Timestamp};

use super::archive::{decode_location, encode_location};
use super::command::stream_name;
use super::queues::{decode_owner, encode_owner};
use super::{DecodeError, partition_id};
use crate::command::{WriteTable, WriterAction};
use crate::state::{Table, TableContents, TableId, TableLife, TableObject, TableProgress, TableSettings, Tables};

pub(super) fn encode(table: &Table) -> v1::TableState {
    let TableSettings { every, keep, snapshots, columns, allows_unencrypted } = table.settings.clone();
    let millis = |time: Duration| time.as_millis().try_into().unwrap_or(u64::MAX);
    let life = match table.life {
        TableLife::Alive => v1::TableLife::Alive,
        TableLife::Deleting => v1::TableLife::Deleting,
        TableLife::Gone => v1::TableLife::Gone,
    };
    v1::TableState {
        id: encode_id(table.id),
        version: table.version,
        name: table.name.clone(),
        stream: table.stream.to_string(),
        stream_id: table.stream_id.get(),
        created_at: table.created_at.as_nanos(),
        archive: Some(encode_location(&table.archive)),
        location: table.location.clone(),
        creator: table.creator.as_ref().map(|creator| creator.as_str().to_owned()),
        owner: table.owner.as_ref().map(encode_owner),
        every_millis: millis(every),
        keep_millis: keep.map(millis),
        snapshots_millis: millis(snapshots),
        columns: columns.into_iter().map(|(name, r#type)| v1::TableColumnState { name, r#type }).collect(),
        allows_unencrypted,
        skips: encode_offsets(&table.skips),
        restored_ends: encode_offsets(&table.restored_ends),
        life: life.into(),
        epoch: table.progress.epoch,
        trouble: table.progress.trouble.clone(),
        contents: table.progress.contents.as_ref().map(encode_contents),
    }
}

pub(super) fn decode(wire: v1::TableState) -> Result<Table, DecodeError> {
    let creator = wire.creator.map(|text| Owner::parse(&text).ok_or(DecodeError::Missing { field: "kind of owner" }));
    let life = match v1::TableLife::try_from(wire.life) {
        Ok(v1::TableLife::Alive) => TableLife::Alive,
        Ok(v1::TableLife::Deleting) => TableLife::Deleting,
        Ok(v1::TableLife::Gone) => TableLife::Gone,
        Err(_) => return Err(DecodeError::OutOfRange { field: "life", value: wire.life.unsigned_abs().into() }),
    };
    Ok(Table {
        id: decode_id(&wire.id)?,
        version: wire.version,
        name: wire.name,
        stream: stream_name(&wire.stream)?,
        stream_id: StreamId::new(wire.stream_id),
        created_at: Timestamp::from_nanos(wire.created_at),
        archive: decode_location(wire.archive.ok_or(DecodeError::Missing { field: "archive" })?),
        location: wire.location,
        creator: creator.transpose()?,
        owner: wire.owner.map(decode_owner).transpose()?,
        settings: TableSettings {
            every: Duration::from_millis(wire.every_millis),
            keep: wire.keep_millis.map(Duration::from_millis),
            snapshots: Duration::from_millis(wire.snapshots_millis),
            columns: wire.columns.into_iter().map(|column| (column.name, column.r#type)).collect(),
            allows_unencrypted: wire.allows_unencrypted,
        },
        skips: decode_offsets(wire.skips)?,
        restored_ends: decode_offsets(wire.restored_ends)?,
        life,
        progress: TableProgress {
            epoch: wire.epoch,
            trouble: wire.trouble,
            contents: wire.contents.map(decode_contents).transpose()?,
        },
    })
}

pub(super) fn decode_all(wires: Vec<v1::TableState>) -> Result<Tables, DecodeError> {
    if !wires.is_sorted_by(|one, next| one.id < next.id) {
        return Err(DecodeError::OutOfOrder { field: "tables" });
    }
    let tables = wires.into_iter().map(|wire| decode(wire).map(|table| (table.id, Arc::new(table))));
    Ok(Tables { by_id: tables.collect::<Result<_, _>>()? })
}

pub(super) fn encode_write(WriteTable { id, epoch, action }: WriteTable) -> v1::TableWriterCommand {
    let action = match action {
        WriterAction::Claim => Action::Claim(true),
        WriterAction::Commit { version, predecessor, contents } => Action::Commit(v1::TableCommitState {
            version,
            predecessor: predecessor.map(|object| object.to_string()),
            contents: Some(encode_contents(&contents)),
        }),
        WriterAction::Report(trouble) => Action::Report(trouble.unwrap_or_default()),
    };
    v1::TableWriterCommand { id: encode_id(id), epoch, action: Some(action) }
}

pub(super) fn decode_write(wire: v1::TableWriterCommand) -> Result<WriteTable, DecodeError> {
    let action = match wire.action.ok_or(DecodeError::Missing { field: "action" })? {
        Action::Claim(_) => WriterAction::Claim,
        Action::Commit(commit) => WriterAction::Commit {
            version: commit.version,
            predecessor: commit.predecessor.as_deref().map(decode_object).transpose()?,
            contents: decode_contents(commit.contents.ok_or(DecodeError::Missing { field: "contents" })?)?,
        },
        Action::Report(trouble) => WriterAction::Report(Some(trouble).filter(|trouble| !trouble.is_empty())),
    };
    Ok(WriteTable { id: decode_id(&wire.id)?, epoch: wire.epoch, action })
}

fn encode_contents(contents: &TableContents) -> v1::TableContentsState {
    v1::TableContentsState {
        metadata: contents.metadata.to_string(),
        updated_at: contents.updated_at.as_nanos(),
        rows: contents.rows,
        files: contents.files,
        bytes: contents.bytes,
        undecoded_rows: contents.undecoded_rows,
        rows_with_rest: contents.rows_with_rest,
        missed_offsets: contents.missed_offsets,
        reused_offsets: contents.reused_offsets,
        next_offsets: contents.next_offsets.iter().map(|offset| offset.get()).collect(),
    }
}

fn decode_contents(wire: v1::TableContentsState) -> Result<TableContents, DecodeError> {
    Ok(TableContents {
        metadata: decode_object(&wire.metadata)?,
        updated_at: Timestamp::from_nanos(wire.updated_at),
        rows: wire.rows,
        files: wire.files,
        bytes: wire.bytes,
        undecoded_rows: wire.undecoded_rows,
        rows_with_rest: wire.rows_with_rest,
        missed_offsets: wire.missed_offsets,
        reused_offsets: wire.reused_offsets,
        next_offsets: wire.next_offsets.into_iter().map(Offset::new).collect(),
    })
}

fn encode_offsets(offsets: &BTreeMap<PartitionId, Offset>) -> Vec<v1::TableOffsetState> {
    offsets.iter().map(|(id, offset)| v1::TableOffsetState { partition: id.get(), offset: offset.get() }).collect()
}

fn decode_offsets(wires: Vec<v1::TableOffsetState>) -> Result<BTreeMap<PartitionId, Offset>, DecodeError> {
    wires.into_iter().map(|wire| Ok((partition_id(wire.partition)?, Offset::new(wire.offset)))).collect()
}

fn encode_id(id: TableId) -> Bytes {
    Bytes::copy_from_slice(&id.0.to_be_bytes())
}

fn decode_id(bytes: &[u8]) -> Result<TableId, DecodeError> {
    let bytes = bytes.try_into().map_err(|_| DecodeError::Missing { field: "id of a table" })?;
    Ok(TableId(u128::from_be_bytes(bytes)))
}

fn decode_object(name: &str) -> Result<TableObject, DecodeError> {
    name.parse().map_err(|_| DecodeError::Missing { field: "name of a table's metadata" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::test_commands::{table, table_contents};

    #[test]
    fn tables_and_their_commands_come_back_whole() {
        let progress = TableProgress { epoch: 3, trouble: Some("away".to_owned()), contents: Some(table_contents()) };
        let predecessor = Some(table_contents().metadata);
        let actions = [
            WriterAction::Claim,
            WriterAction::Commit { version: 2, predecessor, contents: table_contents() },
            WriterAction::Report(None),
            WriterAction::Report(Some("away".to_owned())),
        ];
        let writes =
            actions.map(|action| Command::WriteTable(Box::new(WriteTable { id: TableId(7), epoch: 3, action })));
        let put = Table { life: TableLife::Deleting, progress, ..table(TableId(7), "weather") };
        for command in writes.into_iter().chain([Command::PutTable(Box::new(put))]) {
            assert_eq!(Command::decode(&command.clone().encode()).unwrap(), command);
        }
    }
}

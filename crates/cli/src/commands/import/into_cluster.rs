//! Sends the messages to the leaders of new streams. A repeated import continues where it was interrupted.

use bytes::BytesMut;
use liftbridge_client::{Client, NewStream, Offset, PartitionId, ReplicationFactor, group_of_cursor};
use liftbridge_go_directory::{GoCursor, GoPartition, Source, Tally};

use super::Report;
use crate::failure::Failure;

const REQUEST_BYTES: usize = 1 << 20;

pub(super) async fn run(
    client: &Client,
    sources: &[Source],
    cursors: &[GoCursor],
    report: &mut Report,
) -> Result<(), Failure> {
    // All streams are begun first and finished last. So the same command can be repeated after any interruption
    // but one in the last steps.
    for source in sources {
        let stream = NewStream::new(source.name.as_str())
            .subject(source.subject.to_string())
            .group(source.stream.group.clone())
            .partitions(source.stream.partitions)
            .replication_factor(
                source.stream.replication_factor.map_or(ReplicationFactor::EveryServer, ReplicationFactor::Count),
            )
            .settings(source.stream.settings.clone());
        report.notes.extend(client.archive().begin_import(stream, source.oldest_time()).await?);
    }
    for source in sources {
        for (id, partition) in source.numbered() {
            let tally = send(client, source, id, partition).await?;
            report.add(source, id.get(), partition, tally);
        }
    }
    for cursor in cursors {
        store(client, cursor).await?;
    }
    for source in sources {
        client.archive().finish_import(source.name.as_str()).await?;
    }
    Ok(())
}

async fn send(client: &Client, source: &Source, id: PartitionId, partition: &GoPartition) -> Result<Tally, Failure> {
    let (archive, name) = (client.archive(), source.name.as_str());
    let (mut batches, mut request) = (source.batches(id, partition)?, BytesMut::new());
    let imported = archive.import_batches(name, id, request.split().freeze()).await?;
    while let Some(batch) = batches.next_batch()? {
        if !request.is_empty() && request.len() + batch.bytes().len() > REQUEST_BYTES {
            archive.import_batches(name, id, request.split().freeze()).await?;
        }
        if batch.header().end_offset() > imported {
            request.extend_from_slice(batch.bytes());
        }
    }
    match batches.tally().messages {
        0 => archive.import_empty(name, id, partition.start).await?,
        _ => drop(archive.import_batches(name, id, request.freeze()).await?),
    }
    Ok(batches.tally())
}

/// A negative offset means that there is no position. That of a group is its last processed message.
async fn store(client: &Client, GoCursor { cursor, stream, partition, offset }: &GoCursor) -> Result<(), Failure> {
    let Some((id, offset)) = PartitionId::from_wire(*partition).zip(u64::try_from(*offset).ok()) else { return Ok(()) };
    match group_of_cursor(cursor) {
        Some(group) => client.set_group_position(group, stream, id, Offset::new(offset + 1)).await?,
        None => client.set_cursor(cursor, stream, id, Offset::new(offset)).await?,
    }
    Ok(())
}

//! Writes the messages as the archive of a cluster that never ran. The catalogue comes last, so `restore` never finds a
//! part of an import.

use std::sync::Arc;

use liftbridge_commitlog::{KeyRing, MasterKey};
use liftbridge_go_directory::{GoCursor, Source};
use liftbridge_log_tools::VARIABLE_KEY_ID;
use liftbridge_metadata_raft::{
    ArchiveLocation, Catalogue, CataloguedCursor, CataloguedStream, CreateStream, ReplicaCount,
};
use liftbridge_object_stores::{StoreAccess, StoreUrl};
use liftbridge_tiered_storage::{Archives, Extension, Packer};
use liftbridge_types::{ArchivePointer, ArchiveWriter, BrokerIncarnation, StreamId};

use super::Report;
use crate::failure::Failure;
use crate::values;

pub(super) async fn run(
    url: &str,
    key: Option<&[u8]>,
    sources: &[Source],
    cursors: Vec<GoCursor>,
    report: &mut Report,
) -> Result<(), Failure> {
    let url = url.parse::<StoreUrl>().map_err(Failure::Usage)?.to_string();
    liftbridge_object_stores::narrow_umask();
    let key =
        key.map(|key| MasterKey::new(VARIABLE_KEY_ID, key)).transpose().map_err(|it| Failure::Usage(it.to_string()))?;
    let keys = KeyRing::new(Vec::from_iter(key)).map_err(|error| Failure::Usage(error.to_string()))?;
    let cluster_id = format!("import-{:016x}", rand::random::<u64>());
    let archives = Archives::new(cluster_id.clone(), Arc::new(StoreAccess::default()), keys, 0);
    let location = ArchiveLocation { url, cluster_id: cluster_id.clone() };
    let folder = archives.learn(&location)?;
    folder.write_marker().await?;
    let mut packer =
        Packer::new(&archives, folder, ArchiveWriter { incarnation: BrokerIncarnation::new(0), salt: 0 }, 0);
    let mut streams = Vec::new();
    for (id, source) in (1..).zip(sources) {
        let mut pointers = Vec::new();
        for (number, partition) in source.numbered() {
            let is_encrypted = source.stream.settings.encryption == Some(true);
            let mut extension = Extension::new(&archives, ArchivePointer::empty_at(partition.start), is_encrypted);
            let mut batches = source.batches(number, partition)?;
            while let Some(batch) = batches.next_batch()? {
                extension.push(&mut packer, &batch).await?;
            }
            let pointer = extension.finish(&mut packer, false).await?;
            pointers
                .push(ArchivePointer { oldest_time: partition.oldest_time.unwrap_or(pointer.oldest_time), ..pointer });
            report.add(source, number.get(), partition, batches.tally());
        }
        streams.push(CataloguedStream {
            id: StreamId::new(id),
            definition: definition(source),
            pointers,
            readonly: Vec::new(),
            linked: None,
        });
    }
    packer.flush().await?;
    let cursor = |GoCursor { cursor, stream, partition, offset }| CataloguedCursor {
        cursor,
        stream,
        partition,
        position: offset,
    };
    let (cursors, locations) = (cursors.into_iter().map(cursor).collect(), vec![location]);
    let catalogue = Catalogue { cluster_id, time: values::now(), streams, locations, cursors, ..Catalogue::default() };
    archives.write_catalogue(&catalogue, false).await?;
    report.cluster = Some(catalogue.cluster_id);
    Ok(())
}

fn definition(source: &Source) -> CreateStream {
    let stream = &source.stream;
    CreateStream {
        name: source.name.clone(),
        subject: source.subject.clone(),
        group: Some(stream.group.clone()).filter(|group| !group.is_empty()),
        partitions: stream.partitions,
        replicas: stream.replication_factor.map_or(ReplicaCount::EveryBroker, ReplicaCount::Exactly),
        overrides: stream.settings.clone(),
        at: source.oldest_time().unwrap_or_else(values::now),
    }
}

//! Tables of contents. Each data object with manifests has one, as an object of its own.
//!
//! A manifest lists blocks of many objects, so its loss would cost far more than its own object. The table has a copy
//! of it. The table also names the streams, so they can be restored from an archive that has no catalogue.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use liftbridge_metadata_raft::{ArchiveLocation, Catalogue, CataloguedStream, CreateStream};
use liftbridge_types::{ArchiveId, ArchivePointer, ObjectId, Place, StreamId, Timestamp};

use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::folder::{CONTENTS, Folder};
use crate::format::{Span, Table, decode_manifest};
use crate::round::Job;

/// The most tables that are read at once.
const REQUESTS_MAX: usize = 8;

/// The table of the object that is being filled.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    manifests: BTreeMap<u32, Bytes>,
    /// Only the partitions with a manifest in the object have their pointers.
    streams: BTreeMap<StreamId, CataloguedStream>,
    time: Timestamp,
    is_encrypted: bool,
}

impl Contents {
    pub(crate) fn add_manifest(&mut self, position: u32, bytes: Vec<u8>) {
        self.manifests.insert(position, bytes.into());
    }

    /// Names the partition of a manifest. The names are encrypted if any of the streams is.
    pub(crate) fn add_pointer(&mut self, job: &Job<'_>, pointer: &ArchivePointer) {
        let (id, number, definition) =
            (job.partition.stream_id, job.partition.partition.get() as usize, &job.definition);
        let new = || CataloguedStream {
            id,
            definition: definition.clone(),
            pointers: Vec::new(),
            readonly: Vec::new(),
            linked: None,
        };
        let stream = self.streams.entry(id).or_insert_with(new);
        // The stream may have got more partitions during the round.
        stream.definition.partitions = stream.definition.partitions.max(definition.partitions);
        stream.pointers.resize((stream.definition.partitions as usize).max(number + 1), ArchivePointer::default());
        stream.pointers[number] = pointer.clone();
        self.time = job.now;
        self.is_encrypted |= job.is_encrypted;
    }

    /// `None` if the object has no manifest.
    pub(crate) fn encode(self, archives: &Archives, folder: &Folder) -> Result<Option<Vec<u8>>, ArchiveError> {
        if self.manifests.is_empty() {
            return Ok(None);
        }
        let (streams, locations) = (self.streams.into_values().collect(), archives.locations());
        let streams = Catalogue { time: self.time, streams, locations, ..Catalogue::default() };
        let catalogue = archives.encode_catalogue(folder, &streams, self.is_encrypted)?.into();
        Ok(Some(Table { catalogue, manifests: self.manifests }.encode()))
    }
}

impl Archives {
    /// The copy of the manifest at `place`. `None` if that is lost too.
    pub(crate) async fn copy_of_manifest(&self, place: Place) -> Result<Option<Vec<Span>>, ArchiveError> {
        let (folder, object) = (self.folder(place.object.archive)?, place.object);
        // Thousands of partitions may need the same table.
        let download =
            async move { read_table(&folder, object).await.map(|(table, bytes)| (Arc::new(table), Some(bytes))) };
        match self.0.tables.get(Place { object, ..Place::default() }, false, download).0.await {
            Ok(table) => Ok(table.manifests.get(&place.position).and_then(|bytes| decode_manifest(bytes))),
            Err(error) if error.is_loss() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// A catalogue from the tables of contents alone. Each stream is as at its last upload. It has no rights, and it
    /// has the deleted streams that no sweep has removed yet. `None` if the archive has no table with a stream.
    /// Also returns the number of damaged tables, whose uploads may be missing.
    ///
    /// # Errors
    /// When the store does not answer, or a master key is missing.
    pub async fn rebuild_catalogue(&self, folder: &Folder) -> Result<Option<(Catalogue, usize)>, ArchiveError> {
        let objects = folder.objects(CONTENTS).await?;
        let read = |(object, _)| async move { read_table(folder, object).await };
        let (mut tables, mut newest) = (stream::iter(objects).map(read).buffered(REQUESTS_MAX), Newest::default());
        let mut damaged_count = 0;
        while let Some(table) = tables.next().await {
            match table {
                Ok((table, _)) => newest.add(self.decode_catalogue(folder, CONTENTS, &table.catalogue)?),
                Err(error) if error.is_loss() => damaged_count += 1,
                Err(error) => return Err(error),
            }
        }
        Ok(newest.into_catalogue(folder).map(|catalogue| (catalogue, damaged_count)))
    }
}

/// The table of an object, with its size.
pub(crate) async fn read_table(folder: &Folder, object: ObjectId) -> Result<(Table, usize), ArchiveError> {
    let name = Folder::contents_name(object);
    let bytes = folder.get(&name, None).await?;
    Ok((Table::decode(&bytes).ok_or_else(|| folder.lost(&name, "damaged"))?, bytes.len()))
}

/// The newest state of each stream in some tables.
#[derive(Debug, Default)]
struct Newest {
    /// Restored streams refer to other archives.
    locations: BTreeMap<ArchiveId, ArchiveLocation>,
    definitions: BTreeMap<StreamId, (Timestamp, CreateStream)>,
    pointers: BTreeMap<(StreamId, usize), (Timestamp, ArchivePointer)>,
}

impl Newest {
    fn add(&mut self, Catalogue { time, streams, locations, .. }: Catalogue) {
        self.locations.extend(locations.into_iter().map(|location| (location.id(), location)));
        for CataloguedStream { id, definition, pointers, .. } in streams {
            for (number, pointer) in pointers.into_iter().enumerate().filter(|(_, it)| it.manifest.is_some()) {
                // Leaders upload only committed messages. So even a pointer that the cluster has refused is right.
                if self.pointers.get(&(id, number)).is_none_or(|(at, known)| (known.end, *at) <= (pointer.end, time)) {
                    self.pointers.insert((id, number), (time, pointer));
                }
            }
            // The leaders' clocks differ, but a stream never loses partitions.
            let rank = (definition.partitions, time);
            if self.definitions.get(&id).is_none_or(|(at, known)| (known.partitions, *at) <= rank) {
                self.definitions.insert(id, (time, definition));
            }
        }
    }

    fn into_catalogue(mut self, folder: &Folder) -> Option<Catalogue> {
        let time = self.pointers.values().map(|(time, _)| *time).max()?;
        let mut by_name = BTreeMap::new();
        // The ids ascend, so a stream replaces a deleted one with its name.
        for (id, (_, definition)) in self.definitions {
            let take = |number| self.pointers.remove(&(id, number)).map(|(_, pointer)| pointer).unwrap_or_default();
            let pointers = (0..definition.partitions as usize).map(take).collect();
            by_name.insert(
                definition.name.clone(),
                CataloguedStream { id, definition, pointers, readonly: Vec::new(), linked: None },
            );
        }
        let (streams, locations) = (by_name.into_values().collect(), self.locations.into_values().collect());
        Some(Catalogue { cluster_id: folder.location().cluster_id, time, streams, locations, ..Catalogue::default() })
    }
}

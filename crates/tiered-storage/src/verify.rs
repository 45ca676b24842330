//! Compares pointers with the store.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use liftbridge_metadata_raft::{Catalogue, CataloguedStream};
use liftbridge_types::{ArchiveId, ArchivePointer, ObjectId, Offset, Place, StreamId};

use crate::archives::Archives;
use crate::catalogues::Pin;
use crate::contents::read_table;
use crate::error::ArchiveError;
use crate::folder::{CONTENTS, DATA, Folder};
use crate::format::Span;
use crate::marking::Marks;
use crate::reading::Block;

const FAULTS_MAX: usize = 1000;

/// The result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The number of blocks that were checked.
    pub blocks: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The first faults, one line each.
    pub faults: Vec<String>,
    /// The data objects that are missing or damaged, or whose tables of contents are.
    pub damaged: BTreeSet<ObjectId>,
    /// The streams that lack messages.
    pub incomplete: BTreeSet<StreamId>,
    /// Whether a fault was found that only a check with reading finds.
    pub has_wrong_bytes: bool,
}

struct Verifier<'a> {
    archives: &'a Archives,
    /// Bytes a second. `None` = blocks are not read.
    read_rate: Option<u64>,
    /// The sizes of the objects, for each folder that was listed.
    sizes: BTreeMap<(ArchiveId, &'static str), BTreeMap<ObjectId, u64>>,
    /// The blocks that were found whole. Backups share most of theirs.
    whole: BTreeSet<Place>,
    /// The objects whose tables of contents were checked.
    tables: BTreeSet<ObjectId>,
    /// Whether both copies of each manifest are checked. Only the leaders of present streams can write new ones.
    checks_copies: bool,
    /// The stream that is being checked, and the name of the partition for faults.
    partition: (StreamId, String),
    verified: Verified,
}

impl Archives {
    /// Checks that the store has every block and manifest of the `present` state and of the backups, and that the
    /// catalogues can be read. With `read_rate`, reads each block at that rate.
    ///
    /// # Errors
    /// When the store does not answer.
    pub async fn verify(&self, present: &Catalogue, read_rate: Option<u64>) -> Result<Verified, ArchiveError> {
        let mut verifier = Verifier { checks_copies: true, ..Verifier::new(self, read_rate) };
        verifier.check_streams(&present.streams, "").await?;
        verifier.checks_copies = false;
        // A cluster that has only restored streams has no archive of its own.
        if let Ok(folder) = self.folder(self.own_id()) {
            verifier.check_kept_states(&folder).await?;
        }
        Ok(verifier.verified)
    }

    /// Finds the messages of these streams whose objects are missing or too short. Without any, it takes few requests.
    ///
    /// # Errors
    /// When the store does not answer.
    pub async fn losses(&self, streams: &[CataloguedStream]) -> Result<Verified, ArchiveError> {
        let mut verifier = Verifier::new(self, None);
        if !verifier.has_all_objects(streams).await? {
            verifier.check_streams(streams, "").await?;
        }
        Ok(verifier.verified)
    }
}

impl<'a> Verifier<'a> {
    fn new(archives: &'a Archives, read_rate: Option<u64>) -> Self {
        let (sizes, whole, tables, verified) = Default::default();
        let partition = (StreamId::new(0), String::new());
        Self { archives, read_rate, sizes, whole, tables, checks_copies: false, partition, verified }
    }

    async fn check_kept_states(&mut self, folder: &Folder) -> Result<(), ArchiveError> {
        for name in folder.catalogues().await? {
            let catalogue = self.archives.catalogue(folder, name).await;
            self.unless_unreadable(catalogue, "a catalogue, which later ones replace within two days")?;
        }
        let pins = folder.pins().await?;
        // A backup may be newer than the lists so far.
        self.sizes.clear();
        for name in pins {
            let (pin, backup) = (self.archives.pin(folder, &name).await, format!("backup `{name}`"));
            let Some(Pin::Catalogue(kept)) = self.unless_unreadable(pin, &backup)? else { continue };
            if self.read_rate.is_some() || !self.has_all_objects(&kept.streams).await? {
                self.check_streams(&kept.streams, &format!("{backup}, ")).await?;
            }
        }
        Ok(())
    }

    /// A state whose master key was removed is no fault of the store. `backup list` names that key.
    fn unless_unreadable<T>(
        &mut self,
        read: Result<Option<T>, ArchiveError>,
        what: &str,
    ) -> Result<Option<T>, ArchiveError> {
        match read {
            Err(ArchiveError::Lost { object, how }) => self.note(format!("{what}: {object} is {how}")),
            Err(ArchiveError::Key(_)) => {}
            read => return read,
        }
        Ok(None)
    }

    async fn has_all_objects(&mut self, streams: &[CataloguedStream]) -> Result<bool, ArchiveError> {
        let mut marks = Marks::default();
        self.archives.mark(&mut marks, streams.iter().flat_map(|stream| &stream.pointers).collect()).await;
        let mut has_all = marks.unread.is_empty();
        for object in marks.objects {
            let needed = marks.sizes.get(&object).copied().unwrap_or(0);
            has_all &= self.size(DATA, object).await?.is_some_and(|size| size >= needed);
        }
        Ok(has_all)
    }

    async fn check_streams(&mut self, streams: &[CataloguedStream], state: &str) -> Result<(), ArchiveError> {
        for stream in streams {
            for (number, pointer) in stream.pointers.iter().enumerate() {
                self.partition = (stream.id, format!("{state}stream `{}` partition {number}", stream.definition.name));
                self.check_pointer(pointer).await?;
            }
        }
        Ok(())
    }

    async fn check_pointer(&mut self, pointer: &ArchivePointer) -> Result<(), ArchiveError> {
        let Some(manifest) = pointer.manifest else { return Ok(()) };
        let spans = self.archives.spans(pointer).await;
        let Some(spans) = self.unless_lost(spans, manifest, Some(pointer.offsets()))? else { return Ok(()) };
        self.check_copies(manifest).await?;
        for span in spans {
            let blocks = self.archives.blocks_of(&span, &pointer.offsets()).await;
            let Some(blocks) = self.unless_lost(blocks, span.place, Some(span.offsets.clone()))? else { continue };
            if span.is_link() {
                self.check_copies(span.place).await?;
            }
            for block in blocks {
                self.check_block(block).await?;
            }
        }
        Ok(())
    }

    /// Checks a manifest that can be read, and its table of contents. One of the two may be lost.
    async fn check_copies(&mut self, place: Place) -> Result<(), ArchiveError> {
        if !self.checks_copies || place.object.archive != self.archives.own_id() {
            return Ok(());
        }
        if self.check_size(place, None).await? && self.read_rate.is_some() {
            let read = self.archives.download_manifest(place).await;
            self.verified.has_wrong_bytes |= self.unless_lost(read, place, None)?.is_none();
        }
        if self.tables.insert(place.object) {
            let folder = self.archives.folder(place.object.archive)?;
            let read = match self.size(CONTENTS, place.object).await? {
                None => Err(folder.lost(&Folder::contents_name(place.object), "missing")),
                Some(_) if self.read_rate.is_some() => read_table(&folder, place.object).await.map(drop),
                Some(_) => Ok(()),
            };
            self.verified.has_wrong_bytes |= matches!(read, Err(ArchiveError::Lost { how: "damaged", .. }));
            self.unless_lost(read, place, None)?;
        }
        Ok(())
    }

    async fn check_block(&mut self, span: Span) -> Result<(), ArchiveError> {
        if self.whole.contains(&span.place) {
            return Ok(());
        }
        self.verified.blocks += 1;
        self.verified.bytes += span.bytes;
        if !self.check_size(span.place, Some(span.offsets.clone())).await? {
            return Ok(());
        }
        if let Some(rate) = self.read_rate {
            tokio::time::sleep(Duration::from_secs_f64(f64::from(span.place.length) / rate.max(1) as f64)).await;
            let read = self.archives.download_block(&span).await.and_then(|batches| {
                let is_whole = Block { offsets: span.offsets.clone(), batches, loss: None }.is_whole();
                is_whole.then_some(()).ok_or_else(|| self.archives.damaged(span.place))
            });
            if self.unless_lost(read, span.place, Some(span.offsets))?.is_none() {
                self.verified.has_wrong_bytes = true;
                return Ok(());
            }
        }
        self.whole.insert(span.place);
        Ok(())
    }

    /// Whether the list of the archive has the bytes at `place`.
    async fn check_size(&mut self, place: Place, offsets: Option<Range<Offset>>) -> Result<bool, ArchiveError> {
        let checked = match self.size(DATA, place.object).await? {
            Some(size) if size >= place.range().end => Ok(()),
            Some(_) => Err(self.archives.damaged(place)),
            None => Err(self.archives.folder(place.object.archive)?.lost(&Folder::data_name(place.object), "missing")),
        };
        Ok(self.unless_lost(checked, place, offsets)?.is_some())
    }

    /// The size of an object in the list of a folder.
    async fn size(&mut self, name: &'static str, object: ObjectId) -> Result<Option<u64>, ArchiveError> {
        let sizes = match self.sizes.entry((object.archive, name)) {
            Entry::Occupied(listed) => listed.into_mut(),
            Entry::Vacant(unlisted) => {
                let folder = self.archives.folder(object.archive)?;
                let objects = folder.objects(name).await?;
                folder.check_marker().await?;
                unlisted.insert(objects.into_iter().collect())
            }
        };
        Ok(sizes.get(&object).copied())
    }

    /// Notes the loss of `offsets`, or without them of one copy of a manifest. Any other error ends the comparison.
    fn unless_lost<T>(
        &mut self,
        result: Result<T, ArchiveError>,
        place: Place,
        offsets: Option<Range<Offset>>,
    ) -> Result<Option<T>, ArchiveError> {
        let Err(ArchiveError::Lost { object, how }) = result else { return result.map(Some) };
        self.verified.damaged.insert(place.object);
        self.verified.incomplete.extend(offsets.is_some().then_some(self.partition.0));
        let part = offsets.map_or("one of two copies of a manifest".to_owned(), |offsets| {
            format!("offsets {} to {}", offsets.start, offsets.end.get().saturating_sub(1))
        });
        self.note(format!("{}, {part}: {object} is {how}", self.partition.1));
        Ok(None)
    }

    fn note(&mut self, fault: String) {
        if self.verified.faults.len() < FAULTS_MAX {
            self.verified.faults.push(fault);
        }
    }
}

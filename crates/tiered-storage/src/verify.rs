//! Compares the pointers of a catalogue with the store.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use liftbridge_metadata_raft::Catalogue;
use liftbridge_types::{ArchiveId, ArchivePointer, ObjectId, Offset, Place};

use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::folder::{DATA, Folder};
use crate::format::{Span, parse_object_name};
use crate::reading::Block;

const FAULTS_MAX: usize = 1000;

/// The result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The number of blocks that were checked.
    pub blocks: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The number of blocks whose messages are lost. A lost manifest without a copy counts as one.
    pub lost_blocks: u64,
    /// The first faults, one line each.
    pub faults: Vec<String>,
    /// The objects that are missing or damaged.
    pub damaged: BTreeSet<ObjectId>,
}

struct Verifier<'a> {
    archives: &'a Archives,
    /// Bytes a second. `None` = blocks are not read.
    read_rate: Option<u64>,
    /// The sizes of the data objects, for each archive that was listed.
    sizes: BTreeMap<ArchiveId, BTreeMap<ObjectId, u64>>,
    /// The partition that is being checked.
    partition: String,
    verified: Verified,
}

impl Archives {
    /// Checks that the store has every block and manifest. With `read_rate`, reads each block at that rate.
    ///
    /// # Errors
    /// When the store does not answer.
    pub async fn verify(&self, catalogue: &Catalogue, read_rate: Option<u64>) -> Result<Verified, ArchiveError> {
        let (sizes, partition, verified) = Default::default();
        let mut verifier = Verifier { archives: self, read_rate, sizes, partition, verified };
        for stream in &catalogue.streams {
            for (number, pointer) in stream.pointers.iter().enumerate() {
                verifier.partition = format!("stream `{}` partition {number}", stream.definition.name);
                verifier.check_pointer(pointer).await?;
            }
        }
        Ok(verifier.verified)
    }
}

impl Verifier<'_> {
    async fn check_pointer(&mut self, pointer: &ArchivePointer) -> Result<(), ArchiveError> {
        let Some(manifest) = pointer.manifest else { return Ok(()) };
        let spans = self.archives.spans(pointer).await;
        let Some(spans) = self.unless_lost(spans, manifest, Some(pointer.offsets()))? else { return Ok(()) };
        self.check_size(manifest, None).await?;
        for span in spans {
            let blocks = self.archives.blocks_of(&span, &pointer.offsets()).await;
            let Some(blocks) = self.unless_lost(blocks, span.place, Some(span.offsets.clone()))? else { continue };
            if span.is_link() {
                self.check_size(span.place, None).await?;
            }
            for block in blocks {
                self.check_block(block).await?;
            }
        }
        Ok(())
    }

    async fn check_block(&mut self, span: Span) -> Result<(), ArchiveError> {
        self.verified.blocks += 1;
        self.verified.bytes += span.bytes;
        let is_there = self.check_size(span.place, Some(span.offsets.clone())).await?;
        let Some(rate) = self.read_rate.filter(|_| is_there) else { return Ok(()) };
        tokio::time::sleep(Duration::from_secs_f64(f64::from(span.place.length) / rate.max(1) as f64)).await;
        let read = self.archives.download_block(&span).await.and_then(|batches| {
            let is_whole = Block { offsets: span.offsets.clone(), batches, loss: None }.is_whole();
            is_whole.then_some(()).ok_or_else(|| self.archives.damaged(span.place))
        });
        self.unless_lost(read, span.place, Some(span.offsets)).map(drop)
    }

    /// Whether the list of the archive has the bytes at `place`.
    async fn check_size(&mut self, place: Place, offsets: Option<Range<Offset>>) -> Result<bool, ArchiveError> {
        let archive = place.object.archive;
        let folder = self.archives.folder(archive)?;
        if let Entry::Vacant(unlisted) = self.sizes.entry(archive) {
            let listed = folder.list(DATA).await?;
            folder.check_marker().await?;
            let sizes = listed.iter().filter_map(|it| Some((parse_object_name(archive, &it.name)?, it.bytes)));
            unlisted.insert(sizes.collect());
        }
        let checked = match self.sizes.get(&archive).and_then(|sizes| sizes.get(&place.object)) {
            Some(size) if *size >= place.range().end => Ok(()),
            Some(_) => Err(self.archives.damaged(place)),
            None => Err(folder.lost(&Folder::data_name(place.object), "missing")),
        };
        Ok(self.unless_lost(checked, place, offsets)?.is_some())
    }

    /// Notes the loss of `offsets`, or without them of a manifest that has a copy. Any other error ends the comparison.
    fn unless_lost<T>(
        &mut self,
        result: Result<T, ArchiveError>,
        place: Place,
        offsets: Option<Range<Offset>>,
    ) -> Result<Option<T>, ArchiveError> {
        let Err(ArchiveError::Lost { object, how }) = result else { return result.map(Some) };
        self.verified.damaged.insert(place.object);
        self.verified.lost_blocks += u64::from(offsets.is_some());
        if self.verified.faults.len() < FAULTS_MAX {
            let part = offsets.map_or("a list of blocks, whose copy is in use".to_owned(), |offsets| {
                format!("offsets {} to {}", offsets.start, offsets.end.get().saturating_sub(1))
            });
            self.verified.faults.push(format!("{}, {part}: {object} is {how}", self.partition));
        }
        Ok(None)
    }
}

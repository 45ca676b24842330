//! Finds the objects that pointers refer to.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::{StreamExt, stream};
use liftbridge_types::{ArchivePointer, ObjectId, Offset, Place};

use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::format::{Span, decode_manifest};

/// Manifests in one object are read with one request, if at most so many other bytes lie between them.
const GAP_BYTES_MAX: u64 = 256 * 1024;
const REQUEST_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Readers need most of the downloads that a server has at once.
const REQUESTS_MAX: usize = 4;

/// Manifests by their place, each with the offsets that count in it.
type Wanted = BTreeMap<Place, Range<Offset>>;

/// The objects that some pointers refer to.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    pub(crate) objects: BTreeSet<ObjectId>,
    /// The least size that each object of a block must have.
    pub(crate) sizes: BTreeMap<ObjectId, u64>,
    /// The manifests that could not be read, by their object. They may refer to further objects.
    pub(crate) unread: BTreeMap<ObjectId, ArchiveError>,
    /// The manifests that were read. Consecutive catalogues share most of them.
    read: Wanted,
}

impl Archives {
    /// Adds the objects of these pointers to `marks`.
    pub(crate) async fn mark(&self, marks: &mut Marks, pointers: Vec<&ArchivePointer>) {
        let mut wanted = Wanted::new();
        for pointer in pointers {
            pointer.manifest.inspect(|place| want(&mut wanted, &marks.read, *place, pointer.offsets()));
        }
        while !wanted.is_empty() {
            marks.objects.extend(wanted.keys().map(|place| place.object));
            marks.read.extend(wanted.clone());
            let archives = self.clone();
            let requests = stream::iter(neighbours(std::mem::take(&mut wanted)));
            let mut answers = requests.map(move |places| archives.clone().read_together(places)).buffered(REQUESTS_MAX);
            while let Some(answer) = answers.next().await {
                for (place, spans) in answer {
                    let spans = spans.map_err(|error| marks.unread.insert(place.object, error)).unwrap_or_default();
                    let offsets = marks.read.get(&place).cloned().unwrap_or_default();
                    for span in spans.iter().filter(|span| span.overlaps(&offsets)) {
                        marks.objects.insert(span.place.object);
                        if span.is_link() {
                            let within = offsets.start.max(span.offsets.start)..offsets.end.min(span.offsets.end);
                            want(&mut wanted, &marks.read, span.place, within);
                        } else {
                            let size = marks.sizes.entry(span.place.object).or_default();
                            *size = span.place.range().end.max(*size);
                        }
                    }
                }
            }
        }
    }

    /// Reads manifests that lie close together in one object.
    async fn read_together(self, places: Vec<Place>) -> Vec<(Place, Result<Vec<Span>, ArchiveError>)> {
        let (Some(first), Some(last)) = (places.first().copied(), places.last()) else { return Vec::new() };
        let length = (last.position - first.position).saturating_add(last.length);
        let (bytes, mut manifests) =
            (self.download(Place { length, ..first }, &self.0.manifest_turns).await, Vec::new());
        for place in places {
            let at = (place.position - first.position) as usize;
            let decoded =
                bytes.clone().map(|bytes| bytes.get(at..at + place.length as usize).and_then(decode_manifest));
            let spans = match decoded.transpose() {
                Some(Ok(spans)) => Ok(spans),
                Some(Err(error)) if !error.is_loss() => Err(error),
                _ => self.manifest(place).await.map(|spans| spans.to_vec()),
            };
            manifests.push((place, spans));
        }
        manifests
    }

    /// The first offset from `start` on whose block is in one of these objects, or cannot be found.
    pub(crate) async fn first_offset_in(
        &self,
        pointer: &ArchivePointer,
        start: Offset,
        objects: &BTreeSet<ObjectId>,
    ) -> Result<Option<Offset>, ArchiveError> {
        if objects.is_empty() {
            return Ok(None);
        }
        let pointer = pointer.starting_at(start);
        for span in self.spans_or_loss(&pointer).await? {
            let blocks = self.blocks_or_loss(&span, &pointer.offsets()).await?;
            if let Some(found) = blocks.iter().find(|block| objects.contains(&block.place.object)) {
                return Ok(Some(found.offsets.start.max(pointer.start)));
            }
        }
        Ok(None)
    }

    /// Whether the manifest of the pointer, or one of its leaves, is in one of these objects and can still be read.
    pub(crate) async fn has_manifest_in(
        &self,
        pointer: &ArchivePointer,
        objects: &BTreeSet<ObjectId>,
    ) -> Result<bool, ArchiveError> {
        let Some(manifest) = pointer.manifest.filter(|_| !objects.is_empty()) else { return Ok(false) };
        let links = self.spans_or_loss(pointer).await?.into_iter().filter(Span::is_link).map(|link| link.place);
        for place in links.chain([manifest]).filter(|place| objects.contains(&place.object)).collect::<Vec<_>>() {
            if self.manifest(place).await.is_ok() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Asks for a manifest, unless these offsets of it were read.
fn want(wanted: &mut Wanted, read: &Wanted, place: Place, offsets: Range<Offset>) {
    let known = wanted.get(&place).or_else(|| read.get(&place));
    let widest = known.map_or(offsets.clone(), |known| known.start.min(offsets.start)..known.end.max(offsets.end));
    if known != Some(&widest) {
        wanted.insert(place, widest);
    }
}

fn neighbours(wanted: Wanted) -> Vec<Vec<Place>> {
    let mut requests: Vec<Vec<Place>> = Vec::new();
    for place in wanted.into_keys() {
        let joins = |places: &&mut Vec<Place>| {
            places.first().zip(places.last()).is_some_and(|(first, last)| {
                first.object == place.object
                    && place.range().start <= last.range().end + GAP_BYTES_MAX
                    && place.range().end <= first.range().start + REQUEST_BYTES_MAX
            })
        };
        match requests.last_mut().filter(joins) {
            Some(places) => places.push(place),
            None => requests.push(vec![place]),
        }
    }
    requests
}

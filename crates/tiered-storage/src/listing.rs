//! Finds the blocks of a pointer in its manifest.
//!
//! A manifest may list more than its pointer counts. So retention and a cut in time change only the pointer.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::{ArchivePointer, Offset, Place};

use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::format::{Span, decode_manifest, total};

/// The most links on the way to a block. Each lost manifest adds one.
const DEPTH_MAX: usize = 16;

impl Archives {
    /// The spans of the manifest or leaf at `place`, or else of its copy.
    pub(crate) async fn manifest(&self, place: Place) -> Result<Arc<[Span]>, ArchiveError> {
        let archives = self.clone();
        let download = async move {
            match archives.download_manifest(place).await {
                Err(error) if error.is_loss() => archives.copy_of_manifest(place).await?.map(sized).ok_or(error),
                spans => spans.map(sized),
            }
        };
        self.0.manifests.get(place, false, download).0.await
    }

    pub(crate) async fn download_manifest(&self, place: Place) -> Result<Vec<Span>, ArchiveError> {
        // The first answer may have been damaged on its way.
        for _ in 0..2 {
            if let Some(spans) = decode_manifest(&self.download(place, &self.0.manifest_turns).await?) {
                return Ok(spans);
            }
        }
        Err(self.damaged(place))
    }

    /// Keeps a manifest that this process has written, because its next round begins with it.
    pub(crate) fn remember(&self, place: Place, spans: Vec<Span>) {
        drop(self.0.manifests.get(place, false, async { Ok(sized(spans)) }));
    }

    /// The links and blocks of the manifest itself that have offsets of the pointer.
    pub(crate) async fn spans(&self, pointer: &ArchivePointer) -> Result<Vec<Span>, ArchiveError> {
        let Some(place) = pointer.manifest else { return Ok(Vec::new()) };
        Ok(within(&self.manifest(place).await?, &pointer.offsets()))
    }

    /// The blocks of a span that have some of `offsets`. None of them ends later than these. A link in its leaf stands
    /// for a manifest that was lost once. While that is so, the link stays in the result, and reads of it fail.
    pub(crate) async fn blocks_of(&self, span: &Span, offsets: &Range<Offset>) -> Result<Vec<Span>, ArchiveError> {
        let (mut blocks, mut rest) = (Vec::new(), Vec::from_iter(cut(span, offsets).map(|span| (span, 0))));
        while let Some((span, depth)) = rest.pop() {
            if !span.is_link() || depth == DEPTH_MAX {
                blocks.push(span);
                continue;
            }
            let offsets = offsets.start..span.offsets.end;
            match self.manifest(span.place).await {
                Ok(leaf) => rest.extend(leaf.iter().rev().filter_map(|it| Some((cut(it, &offsets)?, depth + 1)))),
                Err(error) if error.is_loss() && depth > 0 => blocks.push(span),
                Err(error) => return Err(error),
            }
        }
        Ok(blocks)
    }

    /// Like [`Self::blocks_of`]. A lost leaf stays a link, so that uploads and retention can go on.
    pub(crate) async fn blocks_or_loss(&self, span: &Span, offsets: &Range<Offset>) -> Result<Vec<Span>, ArchiveError> {
        match self.blocks_of(span, offsets).await {
            Err(error) if error.is_loss() => Ok(Vec::from_iter(cut(span, offsets))),
            blocks => blocks,
        }
    }

    /// Like [`Self::spans`]. A lost manifest becomes a link. So it works again if its object is brought back, and no
    /// sweep deletes its blocks meanwhile.
    pub(crate) async fn spans_or_loss(&self, pointer: &ArchivePointer) -> Result<Vec<Span>, ArchiveError> {
        match (self.spans(pointer).await, pointer.manifest) {
            (Err(error), Some(place)) if error.is_loss() => {
                let ArchivePointer { bytes, messages, newest_time, .. } = *pointer;
                let offsets = pointer.offsets();
                Ok(vec![Span { offsets, linked_count: 1, bytes, messages, newest_time, ..Span::link(&[], place) }])
            }
            (spans, _) => spans,
        }
    }

    /// The pointer to only these of its offsets.
    ///
    /// # Errors
    /// When the manifest cannot be read.
    pub async fn narrowed(
        &self,
        pointer: &ArchivePointer,
        offsets: Range<Offset>,
    ) -> Result<ArchivePointer, ArchiveError> {
        if offsets.is_empty() {
            return Ok(ArchivePointer::empty_at(offsets.end));
        }
        let narrowed = ArchivePointer { start: offsets.start, end: offsets.end, ..pointer.clone() };
        let (spans, mut counted) = (self.spans_or_loss(&narrowed).await?, Vec::new());
        for (at, span) in spans.iter().enumerate() {
            match at == 0 || span.offsets.end > offsets.end {
                true => counted.extend(self.blocks_or_loss(span, &offsets).await?),
                false => counted.push(span.clone()),
            }
        }
        Ok(ArchivePointer {
            bytes: total(&counted, |span| span.bytes),
            messages: total(&counted, |span| span.messages),
            oldest_time: counted.first().map_or(pointer.oldest_time, |span| span.newest_time),
            newest_time: counted.last().map_or(pointer.newest_time, |span| span.newest_time),
            ..narrowed
        })
    }
}

/// The span without its offsets after these. `None` if it has none of them.
fn cut(span: &Span, offsets: &Range<Offset>) -> Option<Span> {
    let kept = span.offsets.start..span.offsets.end.min(offsets.end);
    span.overlaps(offsets).then(|| Span { offsets: kept, ..span.clone() })
}

fn within(spans: &[Span], offsets: &Range<Offset>) -> Vec<Span> {
    spans.iter().filter(|span| span.overlaps(offsets)).cloned().collect()
}

fn sized(spans: Vec<Span>) -> (Arc<[Span]>, Option<usize>) {
    let bytes = spans.iter().map(|span| size_of::<Span>() + span.key.len()).sum();
    (spans.into(), Some(bytes))
}

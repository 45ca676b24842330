//! Applies `rules::origins` to the streams of this cluster. An older server would drop what those rules store, so
//! nothing relies on it below the feature level for failovers.

use liftbridge_proto::v1::{CopyWant, LinkedStreamStatus, MergeHistory, SourceStream, StoredSource, StoredStream};

use crate::Links;
use crate::facts::{FactKind, fact};
use crate::rules::origins::{self, Names};
use crate::state::{CopyStatus, waiting};
use crate::stored::{Link, Stream};

impl Links {
    pub(crate) fn knows_origins(&self) -> bool {
        self.local().check_failover_level().is_ok()
    }

    /// The history that other clusters are told.
    pub(crate) fn described_history(&self, stream: &Stream) -> Option<MergeHistory> {
        stream.stored.history.clone().filter(|_| self.knows_origins())
    }

    /// The history that a mirror of `theirs` keeps.
    pub(crate) fn known_history<'a>(&self, theirs: &'a SourceStream) -> Option<&'a MergeHistory> {
        theirs.history.as_ref().filter(|_| self.knows_origins())
    }

    /// Lets a new merge name its source by its origin.
    pub(crate) fn merge_source(&self, source: StoredSource, theirs: &SourceStream) -> StoredSource {
        if !self.knows_origins() {
            return source;
        }
        StoredSource { identity: origins::source_origin(theirs), is_by_origin: true, ..source }
    }

    /// Decides what each merge of a link takes. `described` finds a stream of the link's source by its name.
    pub(crate) fn follow_origins<'a>(
        &self,
        own: &mut Stream,
        link: &Link,
        described: impl Fn(&str) -> Option<&'a SourceStream>,
    ) {
        if !self.knows_origins() {
            return;
        }
        let cluster_id = self.broker.cluster_id();
        let names = Names { cluster_id: &cluster_id, stream: own.agreed.name.as_str(), link: &link.name };
        let stored = &mut own.stored;
        origins::note_merges(stored);
        for index in 0..stored.merged.len() {
            let source = &stored.merged[index];
            if source.cluster_id == link.stored.cluster_id
                && let Some(theirs) = described(&source.stream)
            {
                let followed = origins::follow(stored, source, theirs, names, self.local().now());
                let has_new_plan = followed.recovery != source.recovery;
                stored.merged[index] = followed;
                // The plan of the next merge depends on what this one brings.
                if has_new_plan {
                    origins::note_merges(stored);
                }
            }
        }
    }

    /// For a mirror that takes over. What it has copied ends at the newest gap of each partition.
    pub(crate) fn begin_origin_at_gaps(&self, stream: &Stream, stored: &mut StoredStream) {
        if stored.history.is_none() || !self.knows_origins() {
            return;
        }
        let copied_end = |id| self.partition_state(stream, id).gaps.last().map_or(0, |gap| gap.start);
        let ends = stream.agreed.numbered_partitions().map(|(id, _)| copied_end(id)).collect();
        origins::begin_origin(stored, ends, self.local().now());
    }

    /// A mirror can take over while a merge reads it. Its new messages must not travel under its former origin.
    pub(crate) fn check_same_origin(&self, want: &CopyWant, opened: &Stream) -> Result<(), CopyStatus> {
        if want.is_by_origin
            && opened.stored.mirrored.is_some()
            && self.stream(opened.name()).is_some_and(|present| !origins::is_wanted_stream(want, &present.stored))
        {
            return Err(waiting("the source has taken the stream over"));
        }
        Ok(())
    }
}

/// Adds the note about the messages that a merge does not bring.
pub(crate) fn with_shortfall(mut row: LinkedStreamStatus, source: &StoredSource) -> LinkedStreamStatus {
    row.notes.push(source.shortfall.clone());
    row.facts.push(fact(FactKind::MergeIncomplete, &source.shortfall));
    row
}

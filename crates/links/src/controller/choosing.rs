//! Decides what becomes of each stream that a pattern fits. The controller acts on the verdicts, and `links mirror` and
//! `links merge` print them, so the two cannot differ.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_proto::v1::{LinkPattern, SourceDescription, SourceStream};

use super::MatchedStream;
use crate::Links;
use crate::rules::{names, origins};
use crate::stored::{CopyKind, Link, Stream};

/// What becomes of one stream of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It gets a mirror or a merge.
    New,
    /// It has one.
    Linked,
    /// It gets none for this reason, and the status has nothing to add.
    Skipped(String),
    /// It gets none until an operator acts. The text has the way out.
    Blocked(String),
}

/// What this cluster has, for one look at the streams of a source.
pub(crate) struct Chooser<'a> {
    links: &'a Links,
    cluster_id: String,
    all_links: Vec<Link>,
    /// The streams here, by their identities.
    by_identity: BTreeMap<i64, Stream>,
    /// The dead letter and retry streams in the source.
    queue_targets: BTreeSet<&'a str>,
}

impl<'a> Chooser<'a> {
    pub(crate) fn new(links: &'a Links, source: &'a SourceDescription) -> Self {
        let by_identity = links.local().state(|state| {
            let streams = state.streams().iter().map(|agreed| Stream::of(state, agreed));
            streams.map(|stream| (stream.stored.identity, stream)).collect()
        });
        let queue_targets = source.streams.iter().flat_map(|it| &it.queue_targets).map(String::as_str).collect();
        Self { links, cluster_id: links.broker.cluster_id(), all_links: links.links(), by_identity, queue_targets }
    }

    /// The options with which `pattern` copies a stream. They differ for a queue's target that it does not name.
    pub(crate) fn options_for(&self, pattern: &LinkPattern, stream: &SourceStream, kind: CopyKind) -> LinkPattern {
        let name = stream.name.as_str();
        if kind == CopyKind::Mirror && pattern.pattern != name && self.queue_targets.contains(name) {
            return names::options_for_queue_target(pattern, name);
        }
        pattern.clone()
    }

    pub(crate) fn verdict(&self, matched: MatchedStream<'_>, kind: CopyKind) -> Verdict {
        let theirs = matched.stream;
        let namesake = self.links.stream(&matched.local_name());
        if let Some(own) = &namesake {
            let sources = match kind {
                CopyKind::Mirror => own.stored.mirrored.as_slice(),
                CopyKind::Merge => own.stored.merged.as_slice(),
            };
            if sources.iter().any(|it| it.cluster_id == matched.cluster.cluster_id && origins::is_source_of(it, theirs))
            {
                return Verdict::Linked;
            }
            // Such a stream has a row of its own.
            if let Some(source) = own.sources_in(&matched.cluster.cluster_id).find(|it| it.stream == theirs.name) {
                let reason = if origins::is_source_of(source, theirs) {
                    "the link has the other kind of copy of it"
                } else {
                    "it was created again there: see `links status`"
                };
                return Verdict::Skipped(reason.to_owned());
            }
        }
        if theirs.source_cluster == self.cluster_id {
            return Verdict::Skipped("it mirrors a stream of this cluster".to_owned());
        }
        if kind == CopyKind::Mirror
            && let Some(twin) = self.by_identity.get(&theirs.identity)
        {
            return self.verdict_on_twin(twin, theirs);
        }
        match namesake {
            None => self.loop_of_names(matched, kind).map_or(Verdict::New, Verdict::Skipped),
            Some(_) if kind == CopyKind::Merge => Verdict::New,
            Some(_) => Verdict::Blocked(
                "another stream has its name here. Mirror it by its exact name with `--as`, or `--exclude` it. To make \
                 one stream of both, see \"The way back\" in federation.md".into(),
            ),
        }
    }

    /// `twin` is the same stream as `theirs`: one is a copy of the other, or both are copies of a third.
    fn verdict_on_twin(&self, twin: &Stream, theirs: &SourceStream) -> Verdict {
        let name = twin.name();
        if twin.stored.mirrored.is_some() {
            return Verdict::Skipped(format!("it is here already, as the mirror `{name}`"));
        }
        let has_come_from_here = twin.version > 0 || theirs.lineage.iter().any(|it| it.cluster_id == self.cluster_id);
        let is_mirror_of_twin = !theirs.source_cluster.is_empty() && has_come_from_here;
        let is_overtaken = twin.stored.rival.is_some() || twin.stored.generation > theirs.generation;
        if is_mirror_of_twin || is_overtaken {
            return Verdict::Skipped(format!("this cluster is its source, with `{name}`"));
        }
        if theirs.rival_cluster == self.cluster_id || twin.version > 0 {
            return Verdict::Blocked(format!(
                "`{name}` is writable in both clusters. Run `links rejoin` in the one that should give way, or \
                 `--exclude` it"
            ));
        }
        // A pattern must not take its publishers from a stream: this one may as well be the original.
        let rename = if name == theirs.name { String::new() } else { format!(" and `--as {name}`") };
        Verdict::Blocked(format!(
            "`{name}` here is the same stream, and is writable. If it is a restored copy, run `links mirror` with the \
             exact name{rename} to go on from there. Otherwise `--exclude` it"
        ))
    }

    /// Why a new stream for this one would be a step in a loop.
    fn loop_of_names(&self, matched: MatchedStream<'_>, kind: CopyKind) -> Option<String> {
        let MatchedStream { cluster, stream, options } = matched;
        let has_fixed_name =
            options.pattern == stream.name || !options.rename.is_empty() && !options.rename.contains('%');
        if has_fixed_name {
            return None;
        }
        if let Some(name) = names::earlier_name(stream, &self.cluster_id) {
            // A stream that was deleted here comes back under its own name, which ends the loop.
            if kind == CopyKind::Merge && name == matched.local_name() {
                return None;
            }
            return Some(format!("it was made from `{name}` of this cluster, so only its exact name takes it"));
        }
        let copies = self.by_identity.values().filter(|own| own.sources_in(&cluster.cluster_id).next().is_some());
        if cluster.time.is_none() && names::was_renamed_by(options, &stream.name, copies.map(Stream::name)) {
            return Some("its name has passed this `--as` before, so only its exact name takes it".into());
        }

        // If all clusters merge from each other, each path through them would otherwise make an empty stream.
        if kind == CopyKind::Merge {
            for link in &self.all_links {
                if let Some(name) = names::earlier_name(stream, &link.stored.cluster_id)
                    && link.stored.merges.iter().any(|pattern| names::takes(pattern, name))
                {
                    return Some(format!("it was made from `{}/{name}`, which this cluster merges itself", link.name));
                }
            }
        }
        None
    }
}

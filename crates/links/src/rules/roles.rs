//! Which cluster may write to a stream. A stream takes publishers while its `mirrored` is `None`. The clusters share no
//! consensus, and their requests can be lost, late or repeated. So each handover raises the stream's generation, and a
//! cluster lets itself be demoted only by a generation above its own.
//!
//! **A switch** never leaves two writers, and loses nothing.
//! 1. The mirror records the switch with [`begin`], and stays read-only.
//! 2. Its controller sends a [`request`], and the source becomes a mirror in [`demote`]. Now neither cluster writes.
//! 3. Each fetcher copies up to the source's final end, and records that its partition is ready.
//! 4. The controller copies the last positions, and calls [`promote`].
//!
//! If the source refuses or the deadline passes, the mirror first records under a new generation that it gives up. That
//! rules step 4 out. Only then does it ask the source to [`reopen`].
//!
//! **A takeover** does not wait for the source, so both clusters may write for a while.
//! 1. The mirror records the takeover with [`begin`].
//! 2. Each fetcher appends a gap over the offsets that the source may have used, and records that it is ready.
//! 3. The controller calls [`promote`], which remembers the former source as the competing source (`rival`).
//! 4. It repeats its [`request`] until that cluster answers. If that refuses, the state is `two-writers`.
//!
//! **A rejoin** is an operator's decision that this cluster gives way: see [`may_follow`] and [`become_mirror`].
//!
//! `failover` begins each of them, `controller` drives them, and `rules::gaps` finds the strays afterwards.

use std::collections::BTreeSet;

use liftbridge_broker::{LinkError, LinkRefusal, SwitchPhase};
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{DemoteRequest, SourceStream, StoredSource, StoredStream};
use liftbridge_types::NAME_BYTES_MAX;

/// The most groups of one stream whose commits the metadata remembers.
pub(crate) const OWN_GROUPS_MAX: usize = 1000;

/// The bounds of a request. Each later switch raises the generation, so there must be room for those.
const GENERATION_MAX: u64 = u64::MAX / 2;
const GROUP_BYTES_MAX: usize = 2048;

/// Checks what any user with `AlterStream` can send, before the metadata stores it.
fn check_bounds(asked: &DemoteRequest) -> Result<(), LinkError> {
    let names_fit = asked.cluster_id.len().max(asked.callers_stream.len()) <= NAME_BYTES_MAX;
    let groups_fit = [&asked.own_groups, &asked.moved_queues]
        .iter()
        .all(|groups| groups.len() <= OWN_GROUPS_MAX && groups.iter().all(|it| it.len() <= GROUP_BYTES_MAX));
    if names_fit && groups_fit && asked.generation <= GENERATION_MAX {
        return Ok(());
    }
    Err(LinkRefusal::Invalid.because(format_args!(
        "a request has names of up to {NAME_BYTES_MAX} bytes, {OWN_GROUPS_MAX} groups of up to {GROUP_BYTES_MAX} \
         bytes, and a generation of up to {GENERATION_MAX}"
    )))
}

/// Whether this cluster has a link to the one that asks it to become a mirror.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkToCaller {
    Present,
    Missing,
}

/// What a [`DemoteRequest`] is for. The message encodes it in two flags.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    Switch,
    Takeover,
    Reopen,
}

impl RequestKind {
    fn of(asked: &DemoteRequest) -> Self {
        if asked.opens {
            Self::Reopen
        } else if asked.needs_link {
            Self::Switch
        } else {
            Self::Takeover
        }
    }
}

/// Makes a stream a mirror of the cluster that asks, or opens it again if that has given its switch up.
///
/// Operators read the refusals in the calling cluster, so "there" in their texts means this cluster.
pub(crate) fn demote(own: &mut StoredStream, asked: &DemoteRequest, link: LinkToCaller) -> Result<(), LinkError> {
    check_bounds(asked)?;
    // A new stream of the same name has other messages, of which the caller has no copy.
    if own.identity != asked.identity {
        return Err(LinkRefusal::Recreated.because("the stream was created again there"));
    }
    let kind = RequestKind::of(asked);
    if kind == RequestKind::Reopen {
        reopen(own, asked);
        return Ok(());
    }

    let is_switch = kind == RequestKind::Switch;
    if asked.generation <= own.generation {
        // The caller repeats a request whose answer was lost. For a switch it must be the very one that has demoted
        // this stream: in any other, this cluster may be about to write.
        if mirrors_caller(own, asked) && (!is_switch || own.demoted_in == Some(asked.generation)) {
            return Ok(());
        }
        return Err(LinkRefusal::OldGeneration.because(format_args!(
            "the stream has had another switch or takeover there (generation {})",
            own.generation
        )));
    }
    // A merge appends at offsets of its own, and a mirror must have those of its source.
    if !own.merged.is_empty() {
        return Err(LinkRefusal::HasMerge.because("the stream has a merge there, so it cannot become a mirror"));
    }
    // Without a link, this cluster would get no new messages. A takeover is obeyed even so, because its caller writes
    // already.
    if is_switch && link == LinkToCaller::Missing {
        return Err(LinkRefusal::NoLink.because("a switch needs a link in each direction: run `links add` there"));
    }
    // Only the writer can hand its role over. The source of a mirror would go on writing.
    if is_switch && own.mirrored.is_some() {
        return Err(LinkRefusal::SourceIsMirror.because("the stream is a mirror there, too"));
    }

    // In a chain, each mirror passes a takeover on to its former source, until it reaches the writer.
    if own.mirrored.is_some() && !mirrors_caller(own, asked) {
        own.rival = own.mirrored.clone();
        own.rival_in = asked.generation;
    }
    become_mirror(own, &asked.cluster_id, &asked.callers_stream, asked.generation);
    if is_switch {
        own.demoted_in = Some(asked.generation);
        own.awaits_new_source = true;
    }
    own.stopped_queues.clone_from(&asked.moved_queues);
    own.own_groups.clone_from(&asked.own_groups);
    Ok(())
}

fn mirrors_caller(own: &StoredStream, asked: &DemoteRequest) -> bool {
    own.mirrored.as_ref().is_some_and(|source| source.cluster_id == asked.cluster_id)
}

/// Lets a source take publishers again after the caller has given its switch up.
fn reopen(own: &mut StoredStream, asked: &DemoteRequest) {
    // Giving up has the generation right after that of its switch. A stream that is a mirror for any other reason stays
    // one: it may lack messages, and another cluster may write.
    let was_demoted = mirrors_caller(own, asked) && own.demoted_in.is_some_and(|switch| switch + 1 == asked.generation);
    // A stream that is still writable takes the generation too, in case the request that demotes it is on its way.
    if was_demoted || own.mirrored.is_none() {
        own.generation = own.generation.max(asked.generation);
    }
    if was_demoted {
        own.mirrored = None;
        own.handover = None;
        own.switch = None;
        forget_demotion(own);
    }
}

fn forget_demotion(own: &mut StoredStream) {
    own.demoted_in = None;
    own.awaits_new_source = false;
    own.stopped_queues.clear();
}

/// Ends a switch that was given up, once its source is open again.
pub(crate) fn end_given_up(own: &mut StoredStream) {
    if let Some(Handover::GivesUp(reason)) = own.handover.take_if(|it| matches!(it, Handover::GivesUp(_))) {
        own.failed_switch = reason;
        own.moved_queues.clear();
    }
}

/// What the publishers that a stream refuses can expect.
pub(crate) fn switch_phase(own: &StoredStream) -> Option<SwitchPhase> {
    if own.handover.is_some() || own.awaits_new_source {
        return Some(SwitchPhase::UnderWay);
    }
    own.demoted_in.map(|_| SwitchPhase::MovedAway)
}

/// Whether an operator may make a stream the mirror of this copy in another cluster.
///
/// | this stream | the other copy | may follow |
/// |---|---|---|
/// | any | mirror | never |
/// | writable | writable | if the other is later, or has an unconfirmed takeover |
/// | mirror | writable | if the other is later, unless this stream has refused its takeover |
///
/// "Later" means that its generation is above 0, and at least that of this stream.
pub(crate) fn may_follow(own: &StoredStream, other: &SourceStream, own_cluster: &str) -> bool {
    // Only a writer is followed. A mirror may copy from this cluster, and then no cluster would write.
    let other_is_mirror = !other.source_cluster.is_empty();
    if other_is_mirror {
        return false;
    }

    // A restored copy is writable and has the same identity. But it has never taken over, so its generation is 0.
    let is_later = other.generation >= own.generation.max(1);
    if own.mirrored.is_none() {
        // Of two writers, the operator chooses which gives way. So an unconfirmed takeover counts with any generation.
        let has_unconfirmed_takeover = !other.rival_cluster.is_empty();
        return is_later || has_unconfirmed_takeover;
    }

    // If this mirror has refused that takeover, following it would end the only warning about two writers.
    let has_refused_takeover = other.rival_cluster == own_cluster && other.generation <= own.generation;
    is_later && !has_refused_takeover
}

/// Makes a stream a read-only copy of `stream` in that cluster. Its own handover ends, so it is not promoted later.
pub(crate) fn become_mirror(own: &mut StoredStream, cluster_id: &str, stream: &str, generation: u64) {
    own.was_source |= own.mirrored.is_none();
    // A stream that was a mirror before gets its options back. Without `--unencrypted`, its copy might stop.
    let options = own.mirrored.as_ref().or(own.former_source.as_ref()).and_then(|before| before.options.clone());
    own.former_source = None;
    own.switch = None;
    own.moved_queues.clear();
    let cluster_id = cluster_id.to_owned();
    let stream = stream.to_owned();
    let identity = own.identity;

    // This cluster must not go on trying to demote the one that it follows.
    own.rival.take_if(|rival| rival.cluster_id == cluster_id);
    set_source(own, StoredSource { cluster_id, stream, identity, options, ..StoredSource::default() });
    own.generation = generation;
    own.demoted_in = None;
    own.awaits_new_source = false;
    own.handover = None;
}

/// Gives a source to a stream that may have messages. Counting the change marks its strays as unknown until each
/// partition has compared its log with the new source.
pub(crate) fn set_source(own: &mut StoredStream, source: StoredSource) {
    if own.mirrored.as_ref().is_none_or(|before| before.cluster_id != source.cluster_id) {
        own.source_changes += 1;
    }
    own.mirrored = Some(source);
}

/// Begins a switch or a takeover, or gives a switch up. The generation is new, so no partition counts as ready.
pub(crate) fn begin(own: &mut StoredStream, handover: Handover) {
    // Otherwise the end of an earlier switch could reopen the stream while its partitions append their gaps.
    if matches!(handover, Handover::TakesOver(_)) {
        own.demoted_in = None;
        own.switch = None;
    }
    own.generation += 1;
    own.handover = Some(handover);
    own.failed_switch.clear();
}

/// Makes a mirror writable. All its partitions must be ready for its handover.
pub(crate) fn promote(own: &mut StoredStream) {
    let former = own.mirrored.take();
    let handover = own.handover.take();

    // The former source must not follow the settings that this mirror kept local. A short retention would empty it.
    let kept = former.iter().flat_map(|it| &it.options).flat_map(|it| &it.own_settings);
    own.own_settings = BTreeSet::from_iter(kept.chain(&own.own_settings).cloned()).into_iter().collect();

    // A switch has demoted the source already. After a takeover, that is still to be done.
    if matches!(handover, Some(Handover::TakesOver(_))) {
        own.rival.clone_from(&former);
        own.rival_in = own.generation;
    }
    own.former_source = former;
    own.was_source = false;
    forget_demotion(own);
}

/// The request that a stream sends to its source during a switch, or to its competing source after a takeover.
pub(crate) fn request(own: &StoredStream, name: &str, to: &StoredSource, cluster_id: String) -> DemoteRequest {
    DemoteRequest {
        stream: to.stream.clone(),
        identity: to.identity,
        // A takeover keeps its own generation. With a later one, it could overrule a newer takeover there.
        generation: if own.handover.is_some() { own.generation } else { own.rival_in },
        cluster_id,
        callers_stream: name.to_owned(),
        needs_link: matches!(own.handover, Some(Handover::SwitchesUntil(_))),
        opens: matches!(own.handover, Some(Handover::GivesUp(_))),
        own_groups: own.own_groups.clone(),
        moved_queues: own.moved_queues.clone(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        /// An operator asks this cluster for a switch.
        Switch(usize),
        GiveUp(usize),
        /// The controller sends its request. The network keeps it.
        Send(usize),
        /// A request arrives, perhaps late or again. Its answer may be lost.
        Arrive(usize, bool),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            (0..2_usize).prop_map(Step::Switch),
            (0..2_usize).prop_map(Step::GiveUp),
            (0..2_usize).prop_map(Step::Send),
            (0..8_usize, any::<bool>()).prop_map(|(back, is_answered)| Step::Arrive(back, is_answered)),
        ];
        prop::collection::vec(step, 0..120)
    }

    fn mirror_of(cluster: &str) -> StoredStream {
        let mirrored = Some(StoredSource { cluster_id: cluster.to_owned(), ..StoredSource::default() });
        StoredStream { mirrored, ..StoredStream::default() }
    }

    fn ask(from: &StoredStream, name: &str, to: &mut StoredStream) -> Result<(), LinkError> {
        demote(to, &request(from, "orders", &StoredSource::default(), name.to_owned()), LinkToCaller::Present)
    }

    #[test]
    fn a_switch_that_is_given_up_opens_only_the_cluster_that_has_all_messages() {
        let mut eu = StoredStream::default();
        let mut us = mirror_of("eu");
        begin(&mut us, Handover::SwitchesUntil(0));
        ask(&us, "us", &mut eu).unwrap();
        begin(&mut eu, Handover::SwitchesUntil(0));
        ask(&eu, "eu", &mut us).unwrap_err();
        for cluster in [&mut eu, &mut us] {
            begin(cluster, Handover::GivesUp(String::new()));
        }
        ask(&eu, "eu", &mut us).and_then(|()| ask(&us, "us", &mut eu)).unwrap();
        assert_eq!([eu.mirrored.is_some(), us.mirrored.is_some()], [false, true]);
    }

    #[test]
    fn a_takeover_at_the_end_of_a_chain_reaches_the_writer() {
        let mut first = StoredStream::default();
        let mut second = mirror_of("first");
        let mut third = mirror_of("second");
        begin(&mut third, Handover::TakesOver(1));
        promote(&mut third);
        ask(&third, "third", &mut second).unwrap();
        assert_eq!(second.rival.as_ref().unwrap().cluster_id, "first");
        ask(&second, "second", &mut first).unwrap();
        assert_eq!((first.mirrored.unwrap().cluster_id.as_str(), first.generation), ("second", 1));
    }

    proptest! {
        #[test]
        fn switches_never_leave_two_writers_whatever_is_late_repeated_or_lost(steps in steps()) {
            let mut clusters = [StoredStream::default(), StoredStream::default()];
            let mut sent = Vec::new();
            become_mirror(&mut clusters[1], "0", "orders", 0);
            for step in steps {
                match step {
                    Step::Switch(at) if clusters[at].mirrored.is_some() && clusters[at].handover.is_none() => {
                        begin(&mut clusters[at], Handover::SwitchesUntil(0));
                    }
                    Step::GiveUp(at) if matches!(clusters[at].handover, Some(Handover::SwitchesUntil(_))) => {
                        begin(&mut clusters[at], Handover::GivesUp(String::new()));
                    }
                    Step::Send(at) if clusters[at].handover.is_some() => {
                        let source = clusters[at].mirrored.as_ref().unwrap();
                        sent.push((at, clusters[at].clone(), request(&clusters[at], "orders", source, at.to_string())));
                    }
                    Step::Arrive(back, is_answered) if back < sent.len() => {
                        let (from, then, asked) = &sent[sent.len() - 1 - back];
                        let holds = demote(&mut clusters[1 - from], asked, LinkToCaller::Present).is_ok();
                        // The controller's command names the version that it has read.
                        if holds && is_answered && clusters[*from] == *then {
                            if asked.opens {
                                clusters[*from].handover = None;
                            } else if clusters[1 - from].generation == asked.generation
                                && clusters[1 - from].handover.is_none()
                            {
                                promote(&mut clusters[*from]);
                            }
                        }
                    }
                    _ => {}
                }
                prop_assert!(clusters.iter().any(|it| it.mirrored.is_some()), "{clusters:?}");
            }
        }
    }
}

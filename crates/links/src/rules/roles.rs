//! Which cluster takes the publishers of a stream. Each change raises the stream's generation, and a request holds only
//! with a higher one. So a late request does nothing.

use std::collections::BTreeSet;

use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{DemoteRequest, SourceStream, StoredSource, StoredStream};
use liftbridge_types::NAME_BYTES_MAX;

/// The most groups of one stream whose commits the metadata remembers.
pub(crate) const OWN_GROUPS_MAX: usize = 1000;

/// The bounds of a request. Each later switch raises the generation, so there must be room for those.
const GENERATION_MAX: u64 = u64::MAX / 2;
const GROUP_BYTES_MAX: usize = 2048;

/// Checks what any user with `AlterStream` can send, before the metadata stores it.
fn check_bounds(asked: &DemoteRequest) -> Result<(), String> {
    let names_fit = asked.cluster_id.len().max(asked.callers_stream.len()) <= NAME_BYTES_MAX;
    let groups_fit =
        asked.own_groups.len() <= OWN_GROUPS_MAX && asked.own_groups.iter().all(|it| it.len() <= GROUP_BYTES_MAX);
    if names_fit && groups_fit && asked.generation <= GENERATION_MAX {
        return Ok(());
    }
    Err(format!(
        "a request has names of up to {NAME_BYTES_MAX} bytes, {OWN_GROUPS_MAX} groups of up to {GROUP_BYTES_MAX} bytes, \
         and a generation of up to {GENERATION_MAX}"
    ))
}

/// Changes a stream as another cluster asks. `is_linked` says whether this cluster has a link to that one.
pub(crate) fn demote(own: &mut StoredStream, asked: &DemoteRequest, is_linked: bool) -> Result<(), String> {
    check_bounds(asked)?;
    let mirrors_caller = own.mirrored.as_ref().is_some_and(|source| source.cluster_id == asked.cluster_id);
    let is_newer = asked.generation > own.generation;
    if own.identity != asked.identity {
        return Err("the stream was created again there".to_owned());
    }
    if asked.opens {
        let was_demoted = mirrors_caller && own.demoted_in.is_some_and(|switch| switch + 1 == asked.generation);
        // A source notes the generation too, in case the request that demotes it is still on its way.
        if was_demoted || own.mirrored.is_none() {
            own.generation = own.generation.max(asked.generation);
            (own.mirrored, own.handover, own.demoted_in) = (None, None, None);
        }
        return Ok(());
    }
    if !is_newer {
        let reason = format!("the stream has had another switch or takeover there (generation {})", own.generation);
        let is_repeated = mirrors_caller && (!asked.needs_link || own.demoted_in == Some(asked.generation));
        return is_repeated.then_some(()).ok_or(reason);
    }
    if !own.merged.is_empty() {
        return Err("the stream has a merge there, so it cannot become a mirror".to_owned());
    }
    if asked.needs_link && (!is_linked || own.mirrored.is_some()) {
        return Err(match is_linked {
            true => "the stream is a mirror there, too".to_owned(),
            false => "a switch needs a link in each direction: run `links add` there".to_owned(),
        });
    }
    if let Some(former) = own.mirrored.clone().filter(|_| !mirrors_caller) {
        (own.rival, own.rival_in) = (Some(former), asked.generation);
    }
    become_mirror(own, &asked.cluster_id, &asked.callers_stream, asked.generation);
    own.demoted_in = asked.needs_link.then_some(asked.generation);
    own.own_groups.clone_from(&asked.own_groups);
    Ok(())
}

/// Whether an operator may make a stream the mirror of this copy in another cluster.
pub(crate) fn may_follow(own: &StoredStream, other: &SourceStream, own_cluster: &str) -> bool {
    // A restored copy has no generation.
    let is_later = other.generation >= own.generation.max(1);
    let may = match &own.mirrored {
        // A writer can give way to a takeover that its former source has not agreed to, whatever its generation.
        None => is_later || !other.rival_cluster.is_empty(),
        // If this cluster has refused that takeover, following it would end the only warning about two writers.
        Some(_) => is_later && (other.rival_cluster != own_cluster || other.generation > own.generation),
    };
    may && other.source_cluster.is_empty()
}

pub(crate) fn become_mirror(own: &mut StoredStream, cluster_id: &str, stream: &str, generation: u64) {
    own.was_source |= own.mirrored.is_none();
    let options = own.mirrored.as_ref().and_then(|before| before.options.clone());
    let (cluster_id, stream, identity) = (cluster_id.to_owned(), stream.to_owned(), own.identity);
    own.rival.take_if(|rival| rival.cluster_id == cluster_id);
    set_source(own, StoredSource { cluster_id, stream, identity, options, ..StoredSource::default() });
    (own.generation, own.demoted_in, own.handover) = (generation, None, None);
}

/// A stream that has messages gets a source only here, so that it looks for its strays.
pub(crate) fn set_source(own: &mut StoredStream, source: StoredSource) {
    own.source_changes += u64::from(own.mirrored.as_ref().is_none_or(|before| before.cluster_id != source.cluster_id));
    own.mirrored = Some(source);
}

/// Begins a switch or a takeover, or gives a switch up.
pub(crate) fn begin(own: &mut StoredStream, handover: Handover) {
    own.demoted_in.take_if(|_| matches!(handover, Handover::TakesOver(_)));
    (own.generation, own.handover) = (own.generation + 1, Some(handover));
    own.failed_switch.clear();
}

/// Ends a handover for which all partitions are ready.
pub(crate) fn open(own: &mut StoredStream) {
    let (former, handover) = (own.mirrored.take(), own.handover.take());
    let kept = former.iter().flat_map(|it| &it.options).flat_map(|it| &it.own_settings);
    own.own_settings = BTreeSet::from_iter(kept.chain(&own.own_settings).cloned()).into_iter().collect();
    if matches!(handover, Some(Handover::TakesOver(_))) {
        (own.rival, own.rival_in) = (former, own.generation);
    }
    (own.was_source, own.demoted_in) = (false, None);
}

/// The request that a stream sends to its source, or to the rival of its takeover.
pub(crate) fn request(own: &StoredStream, name: &str, to: &StoredSource, cluster_id: String) -> DemoteRequest {
    DemoteRequest {
        stream: to.stream.clone(),
        identity: to.identity,
        generation: if own.handover.is_some() { own.generation } else { own.rival_in },
        cluster_id,
        callers_stream: name.to_owned(),
        needs_link: matches!(own.handover, Some(Handover::SwitchesUntil(_))),
        opens: matches!(own.handover, Some(Handover::GivesUp(_))),
        own_groups: own.own_groups.clone(),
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

    fn ask(from: &StoredStream, name: &str, to: &mut StoredStream) -> Result<(), String> {
        demote(to, &request(from, "orders", &StoredSource::default(), name.to_owned()), true)
    }

    #[test]
    fn a_switch_that_is_given_up_opens_only_the_cluster_that_has_all_messages() {
        let (mut eu, mut us) = (StoredStream::default(), mirror_of("eu"));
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
        let (mut first, mut second, mut third) = (StoredStream::default(), mirror_of("first"), mirror_of("second"));
        begin(&mut third, Handover::TakesOver(1));
        open(&mut third);
        ask(&third, "third", &mut second).unwrap();
        assert_eq!(second.rival.as_ref().unwrap().cluster_id, "first");
        ask(&second, "second", &mut first).unwrap();
        assert_eq!((first.mirrored.unwrap().cluster_id.as_str(), first.generation), ("second", 1));
    }

    proptest! {
        #[test]
        fn switches_never_leave_two_writers_whatever_is_late_repeated_or_lost(steps in steps()) {
            let (mut clusters, mut sent) = ([StoredStream::default(), StoredStream::default()], Vec::new());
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
                        let holds = demote(&mut clusters[1 - from], asked, true).is_ok();
                        // The controller's command names the version that it has read.
                        if holds && is_answered && clusters[*from] == *then {
                            if asked.opens {
                                clusters[*from].handover = None;
                            } else if clusters[1 - from].generation == asked.generation && clusters[1 - from].handover.is_none() {
                                open(&mut clusters[*from]);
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

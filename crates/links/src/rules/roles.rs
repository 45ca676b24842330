//! Which cluster takes the publishers of a stream. Each change raises the stream's generation, and a request holds only
//! with a higher one. So a late request does nothing.

use std::collections::BTreeSet;

use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{DemoteRequest, StoredSource, StoredStream};

/// Changes a stream as another cluster asks. `is_linked` says whether this cluster has a link to that one.
pub(crate) fn demote(own: &mut StoredStream, asked: &DemoteRequest, is_linked: bool) -> Result<(), String> {
    let mirrors_caller = own.mirrored.as_ref().is_some_and(|source| source.cluster_id == asked.cluster_id);
    let is_newer = asked.generation > own.generation;
    if own.identity != asked.identity {
        return Err("the stream was created again there".to_owned());
    }
    if asked.opens {
        // A source notes the generation too, in case the request that demotes it is still on its way.
        if is_newer && (mirrors_caller || own.mirrored.is_none()) {
            (own.generation, own.mirrored, own.handover) = (asked.generation, None, None);
        }
        return Ok(());
    }
    if !is_newer {
        let reason = format!("the stream has had another switch or takeover there (generation {})", own.generation);
        return mirrors_caller.then_some(()).ok_or(reason);
    }
    if !own.merged.is_empty() {
        return Err("the stream has a merge there, so it cannot become a mirror".to_owned());
    }
    if asked.needs_link && (!is_linked || own.mirrored.is_some() && !mirrors_caller) {
        return Err(match is_linked {
            true => "the stream is a mirror there, too".to_owned(),
            false => "a switch needs a link in each direction: run `links add` there".to_owned(),
        });
    }
    become_mirror(own, &asked.cluster_id, &asked.callers_stream, asked.generation);
    own.own_groups.clone_from(&asked.own_groups);
    Ok(())
}

pub(crate) fn become_mirror(own: &mut StoredStream, cluster_id: &str, stream: &str, generation: u64) {
    if own.mirrored.is_none() {
        (own.was_source, own.source_in) = (true, own.generation);
    }
    let options = own.mirrored.take().and_then(|before| before.options);
    let (cluster_id, stream, identity) = (cluster_id.to_owned(), stream.to_owned(), own.identity);
    own.mirrored = Some(StoredSource { cluster_id, stream, identity, options, ..StoredSource::default() });
    (own.generation, own.rival, own.handover) = (generation, None, None);
}

/// Begins a switch or a takeover, or gives a switch up.
pub(crate) fn begin(own: &mut StoredStream, handover: Handover) {
    (own.generation, own.handover) = (own.generation + 1, Some(handover));
    own.failed_switch.clear();
}

/// Ends a handover for which all partitions are ready.
pub(crate) fn open(own: &mut StoredStream) {
    let (former, handover) = (own.mirrored.take(), own.handover.take());
    let kept = former.iter().flat_map(|it| &it.options).flat_map(|it| &it.own_settings);
    own.own_settings = BTreeSet::from_iter(kept.chain(&own.own_settings).cloned()).into_iter().collect();
    own.rival = former.filter(|_| matches!(handover, Some(Handover::TakesOver(_))));
    own.was_source = false;
}

/// The request that a stream sends to its source, or to the rival of its takeover.
pub(crate) fn request(own: &StoredStream, name: &str, to: &StoredSource, cluster_id: String) -> DemoteRequest {
    DemoteRequest {
        stream: to.stream.clone(),
        identity: to.identity,
        generation: own.generation,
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

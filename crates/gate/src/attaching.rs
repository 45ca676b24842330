//! The rights that new partitions need on their subjects.
//!
//! The right to attach a stream to `orders` includes `orders.1` and the subjects of its other partitions. That holds
//! only while no other stream is on such a subject, whichever of the two streams comes first.

use std::sync::Arc;

use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::AgreedStream;

use crate::gate::Shared;
use crate::needs::Need;
use crate::partition_subjects::{PartitionSubjects, common, has_wildcard};
use crate::permissions::Permissions;
use crate::refusal::Refusal;

/// A subject on which a client lacks [`Action::AttachSubject`].
#[derive(Debug)]
pub(crate) struct MissingRight {
    subject: String,
    /// The subject that another stream listens on, if that is the reason.
    shared: Option<String>,
}

impl MissingRight {
    pub(crate) fn need(&self) -> Need<'_> {
        attach(&self.subject)
    }

    /// Adds the reason to a denial. The client has not named this subject, so the denial alone would puzzle it.
    pub(crate) fn explained(self, refusal: Refusal) -> Refusal {
        match (refusal, self.shared) {
            (Refusal::Denied { resource, .. }, Some(shared)) => Refusal::SubjectInUse { resource, shared },
            (refusal, _) => refusal,
        }
    }
}

fn attach(subject: &str) -> Need<'_> {
    Need::on(Action::AttachSubject, subject)
}

impl Shared {
    pub(crate) fn listening_streams(&self) -> Vec<Arc<AgreedStream>> {
        self.broker().map(|broker| broker.streams().listening_streams(&Authorized::internal(()))).unwrap_or_default()
    }

    /// The first right that the client lacks for these partitions, besides that on the stream's own subject.
    pub(crate) fn lack_for(&self, permissions: &Permissions, new: &PartitionSubjects<'_>) -> Option<MissingRight> {
        let denied = new.further().map(|it| new.subject_of(it)).find(|subject| permissions.denies(attach(subject)));
        denied.map(|subject| MissingRight { subject, shared: None }).or_else(|| {
            let streams = self.listening_streams();
            let others = Vec::from_iter(streams.iter().map(|stream| PartitionSubjects::of(stream)));
            lack_beside(&others, new, |subject| permissions.allows(attach(subject)))
        })
    }

    /// What an operator should know about a new stream on the subject of another stream's further partition.
    pub(crate) fn sharing_warning(&self, new: &PartitionSubjects<'_>) -> Option<String> {
        let streams = self.listening_streams();
        let other =
            streams.iter().map(|stream| PartitionSubjects::of(stream)).find(|other| joins_further(new, other))?;
        Some(format!(
            "the stream `{}` shares its subject `{}` with a partition of `{}`: each gets the other's messages",
            new.stream, new.subject, other.stream
        ))
    }
}

fn lack_beside(
    others: &[PartitionSubjects<'_>],
    new: &PartitionSubjects<'_>,
    may_attach: impl Fn(&str) -> bool,
) -> Option<MissingRight> {
    // Many clients create their stream at each start, and expect to hear that it exists.
    let is_same = |it: &&PartitionSubjects<'_>| it.stream == new.stream && it.subject == new.subject;
    if others.iter().find(is_same).is_some_and(|it| it.partitions.end >= new.partitions.end) {
        return None;
    }
    let (mut is_shared, has_own_subject) = (vec![false; new.partitions.end as usize], may_attach(new.subject));
    let mut share = |partitions: std::ops::Range<u32>| {
        is_shared.get_mut(partitions.start as usize..partitions.end as usize).unwrap_or_default().fill(true);
    };
    for other in others.iter().filter(|other| other.stream != new.stream) {
        // Those who may read or write the other stream could do the same with the new one.
        if joins_further(new, other) && !may_attach(other.subject) {
            return Some(MissingRight { subject: other.subject.to_owned(), shared: Some(new.subject.to_owned()) });
        }
        if common(new.subject, other.subject).is_none() {
            share(new.further_on(other.subject));
        } else if !has_own_subject {
            // The streams meet on their own subjects already, and so their partitions of the same number will. A
            // stream on a pattern such as `>` has asked for the messages of all others.
            share(new.further().start..new.partitions.end.min(other.partitions.end));
        }
    }
    let shared = new.further().filter(|partition| is_shared[*partition as usize]);
    let subject = shared.map(|partition| new.subject_of(partition)).find(|subject| !may_attach(subject))?;
    Some(MissingRight { shared: Some(subject.clone()), subject })
}

/// Whether `new` is a stream whose publishes would reach a further partition of `other`. A stream on a pattern passes
/// nothing on, and its creator has the right for all that it gets.
fn joins_further(new: &PartitionSubjects<'_>, other: &PartitionSubjects<'_>) -> bool {
    let is_new_stream = new.partitions.start == 0 && new.stream != other.stream;
    is_new_stream && !has_wildcard(new.subject) && !other.further_on(new.subject).is_empty()
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// `other` is a subject and its number of partitions. The client may attach streams only to `rights`.
    #[track_caller]
    fn check(other: (&str, u32), new: (&str, Range<u32>), rights: &[&str], lacking: Option<&str>) {
        let others = [PartitionSubjects::new("other", other.0, 0..other.1)];
        let new = PartitionSubjects::new("new", new.0, new.1);
        let lack = lack_beside(&others, &new, |subject| rights.contains(&subject));
        assert_eq!(lack.map(|it| it.subject).as_deref(), lacking);
    }

    #[test]
    fn a_partition_needs_a_right_on_its_subject_where_another_stream_listens() {
        check(("a.1", 1), ("a", 1..2), &[], Some("a.1"));
        check(("a.2024", 1), ("a", 0..u32::MAX), &["a"], Some("a.2024"));
        check(("a.*", 1), ("a", 0..3), &["a", "a.1"], Some("a.2"));
        check(("a.>", 1), ("a", 0..3), &["a"], Some("a.1"));
        check(("a.1", 1), ("*", 0..3), &["*"], Some("*.1"));
        check(("a", 3), ("a", 1..3), &[], Some("a.1"));
        check(("a.1", 1), ("a", 0..3), &["a", "a.1"], None);
    }

    #[test]
    fn the_right_on_a_subject_is_enough_for_partitions_that_take_nothing_from_others() {
        for other in [("b", 3), ("a", 3), ("*", 3), (">", 1), ("a.3", 1), ("a.eu", 3), ("a.1.x", 1)] {
            check(other, ("a", 0..3), &["a"], None);
        }
        check(("a", 1), ("a", 1..3), &[], None);
    }

    #[test]
    fn a_stream_on_the_subject_of_a_partition_needs_the_right_for_that_partitions_stream() {
        check(("a", 3), ("a.1", 0..1), &["a.1"], Some("a"));
        check(("*", 3), ("a.1", 0..1), &["a.1"], Some("*"));
        check(("a", 3), ("a.1", 0..1), &["a.1", "a"], None);
        check(("a", 3), ("a.3", 0..1), &["a.3"], None);
        check(("a", 3), ("a.*", 0..1), &["a.*"], None);
    }

    #[test]
    fn creating_a_stream_again_needs_no_further_right() {
        let others = [PartitionSubjects::new("a", "a", 0..3), PartitionSubjects::new("b", "a.1", 0..1)];
        assert!(others.iter().all(|again| lack_beside(&others, again, |it| it == again.subject).is_none()));
    }
}

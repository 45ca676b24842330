//! Finds the shared subscriptions of MQTT that would lose or repeat jobs in a failover.
//!
//! A link does not copy them, because their members are sessions, which stay in their cluster. A subscription here
//! begins at the end of its stream when its first member comes, so it never gets the earlier jobs.

use std::collections::BTreeSet;

use liftbridge_broker::{Positions, is_shared_subscription};
use liftbridge_proto::v1::LinkFact;
use liftbridge_types::Offset;

use super::checks::{Effect, Problem};
use super::own_positions::Distance;
use crate::Links;
use crate::facts::{FactKind, fact};
use crate::group_names::label;
use crate::stored::Stream;

/// A shared subscription of the source in a stream that has a mirror here.
struct Subscription<'a> {
    mirror: &'a Stream,
    theirs: &'a Positions,
}

impl Links {
    /// `all_theirs` are the shared subscriptions of the source.
    pub(super) async fn shared_subscription_problems(
        &self,
        mirrors: &[&Stream],
        all_theirs: &[Positions],
    ) -> Vec<Problem> {
        let mut subscriptions = Vec::new();
        for theirs in all_theirs {
            let mirror =
                mirrors.iter().find(|it| it.counterpart().is_some_and(|source| source.stream == theirs.stream));
            if let Some(mirror) = mirror.filter(|it| it.copies_group(&theirs.name)) {
                subscriptions.push(Subscription { mirror, theirs });
            }
        }
        if subscriptions.is_empty() {
            return Vec::new();
        }
        let streams = BTreeSet::from_iter(subscriptions.iter().map(|it| it.mirror.name().to_owned()));
        let ends = self.message_ends(&streams).await;
        let all_own = self.local().shared_subscription_positions(&streams).await.groups;

        let mut problems = Vec::new();
        for subscription in subscriptions {
            let Subscription { mirror, theirs } = subscription;
            let Some(starts) = self.starts_of(&theirs.name, mirror) else {
                problems.push(subscription.missing_here(ends.get(mirror.name()).map(|ends| &ends.offsets[..])));
                continue;
            };
            problems.extend(subscription.begun_late(&starts));
            let own = all_own.iter().find(|own| own.name == theirs.name && own.stream == mirror.name());
            problems.extend(own.and_then(|own| subscription.idle_here(own)));
        }
        problems
    }

    /// Where the shared subscription of this name began in each partition of a mirror. `None` if there is none.
    fn starts_of(&self, name: &str, mirror: &Stream) -> Option<Vec<u64>> {
        let queue = self.local().state(|state| state.queues().get(name).cloned());
        let queue = queue.filter(|queue| is_shared_subscription(queue))?;
        // It reads a stream that is newer than itself from the start.
        let queued = queue.streams.get(&mirror.agreed.name);
        let start_in = |partition| queued.map_or(Offset::ZERO, |it| it.start_in(mirror.agreed.id, partition));
        Some(mirror.agreed.numbered_partitions().map(|(partition, _)| start_in(partition).get()).collect())
    }
}

impl Subscription<'_> {
    /// `ends` are those of the mirror, if they are known.
    fn missing_here(&self, ends: Option<&[u64]>) -> Problem {
        let count = ends.map(|ends| self.offsets_before(ends));
        let backlog = match count {
            Some(0) => String::new(),
            Some(count) => format!("up to {count} jobs, and "),
            None => "its backlog, and ".to_owned(),
        };
        let text = format!(
            "is not copied, so it would lose {backlog}each job until a member subscribes here. Subscribe here first, or \
             leave it out with `--groups`"
        );
        Problem { fact: self.fact(FactKind::SubscriptionLeftBehind, count, &text), effect: Effect::NeedsForce }
    }

    fn begun_late(&self, own_starts: &[u64]) -> Option<Problem> {
        let count = Some(self.offsets_before(own_starts)).filter(|count| *count > 0)?;
        let text = format!("began here after up to {count} unfinished jobs: let its members there do them");
        Some(Problem {
            fact: self.fact(FactKind::SubscriptionLeftBehind, Some(count), &text),
            effect: Effect::NeedsForce,
        })
    }

    /// An idle subscription here is the price of losing no job, so its repeated jobs are only announced.
    fn idle_here(&self, own: &Positions) -> Option<Problem> {
        let count = Some(Distance::between(own, self.theirs).behind).filter(|count| *count > 0 && !own.has_members)?;
        let text = format!("has done up to {count} jobs that members here would do again");
        Some(Problem { fact: self.fact(FactKind::PositionBehind, Some(count), &text), effect: Effect::Warns })
    }

    /// How many offsets lie between its oldest unfinished jobs and these ends. Some may have messages of other topics.
    fn offsets_before(&self, ends: &[u64]) -> u64 {
        let distance = |(partition, oldest): (&u32, &i64)| {
            ends.get(*partition as usize).map_or(0, |end| end.saturating_sub(oldest.unsigned_abs()))
        };
        self.theirs.offsets.iter().map(distance).fold(0, u64::saturating_add)
    }

    fn fact(&self, kind: FactKind, count: Option<u64>, text: &str) -> LinkFact {
        let stream = self.mirror.name().to_owned();
        let text = format!("`{stream}`: the shared subscription `{:.255}` of the source {text}", self.theirs.name);
        LinkFact { stream, group: label(self.theirs), count, ..fact(kind, text) }
    }
}

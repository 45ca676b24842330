//! Finds the shared subscriptions of MQTT that would lose jobs in a failover.
//!
//! A link does not copy them, because their members are sessions, which stay in their cluster. A subscription here
//! begins at the end of its stream when its first member comes, so it never gets the earlier jobs.

use std::collections::BTreeSet;

use liftbridge_broker::{Positions, is_shared_subscription};
use liftbridge_proto::v1::LinkFact;
use liftbridge_types::Offset;

use super::checks::{Effect, Problem};
use crate::Links;
use crate::facts::{FactKind, fact};
use crate::group_names::label;
use crate::stored::Stream;

impl Links {
    /// `theirs` are the shared subscriptions of the source.
    pub(super) async fn shared_subscription_problems(&self, mirrors: &[&Stream], theirs: &[Positions]) -> Vec<Problem> {
        let mut wanted = Vec::new();
        for subscription in theirs {
            let is_read = |mirror: &&&Stream| mirror.counterpart().is_some_and(|it| it.stream == subscription.stream);
            if let Some(mirror) = mirrors.iter().find(is_read).filter(|it| it.copies_group(&subscription.name)) {
                wanted.push((*mirror, subscription));
            }
        }
        let ends = self.message_ends(&BTreeSet::from_iter(wanted.iter().map(|(it, _)| it.name().to_owned()))).await;

        let mut problems = Vec::new();
        for (mirror, subscription) in wanted {
            if let Some(starts) = self.starts_of(&subscription.name, mirror) {
                let count = offsets_before(&starts, subscription);
                if count > 0 {
                    let text = format!("began here after up to {count} unfinished jobs: let its members there do them");
                    problems.push(problem(mirror, subscription, Some(count), &text));
                }
                continue;
            }
            let count = ends.get(mirror.name()).map(|ends| offsets_before(&ends.offsets, subscription));
            let backlog = count.map_or_else(|| "its backlog".to_owned(), |count| format!("up to {count} jobs"));
            let text = format!(
                "is not copied, so it would lose {backlog}, and each job until a member subscribes here. Subscribe \
                 here first, or leave it out with `--groups`"
            );
            problems.push(problem(mirror, subscription, count, &text));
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

/// How many offsets lie between the oldest unfinished jobs and these ends. Some may have messages of other topics.
fn offsets_before(ends: &[u64], subscription: &Positions) -> u64 {
    let distance = |(partition, oldest): (&u32, &i64)| {
        ends.get(*partition as usize).map_or(0, |end| end.saturating_sub(oldest.unsigned_abs()))
    };
    subscription.offsets.iter().map(distance).fold(0, u64::saturating_add)
}

fn problem(mirror: &Stream, subscription: &Positions, count: Option<u64>, text: &str) -> Problem {
    let stream = mirror.name().to_owned();
    let text = format!("`{stream}`: the shared subscription `{:.255}` of the source {text}", subscription.name);
    let fact = LinkFact { stream, group: label(subscription), count, ..fact(FactKind::SubscriptionLeftBehind, text) };
    Problem { fact, effect: Effect::NeedsForce }
}

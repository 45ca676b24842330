//! Finds the queues whose streams would not give them all their jobs after a failover.

use std::collections::BTreeSet;

use liftbridge_metadata_raft::decode_settings;
use liftbridge_proto::v1::{FailoverTerms, LinkFact};
use liftbridge_types::readable_duration;

use super::checks::{Effect, Problem};
use super::plan::{LinkedStreams, SourceAnswers};
use crate::Links;
use crate::facts::{FactKind, fact};
use crate::group_names::queue_label;
use crate::stored::Stream;

/// The queues that would move with one stream, and leave another one behind for lack of a mirror.
pub(super) fn split_queues(
    mirrors: &[&Stream],
    linked: &LinkedStreams,
    source: &SourceAnswers,
    terms: &FailoverTerms,
) -> Vec<Problem> {
    let effect = if terms.only_named { Effect::Warns } else { Effect::NeedsForce };
    let mut problems = Vec::new();
    for queue in &source.description.queues {
        let is_read = |mirror: &Stream| mirror.counterpart().is_some_and(|it| queue.streams.contains(&it.stream));
        if !mirrors.iter().any(|mirror| is_read(mirror) && mirror.copies_group(&queue.name)) {
            continue;
        }
        for stream in queue.streams.iter().filter(|name| !linked.local_names.contains_key(*name)) {
            let group = queue_label(&queue.name);
            let text = format!(
                "`{stream:.255}`: `{group:.255}` reads it too, but it has no mirror here, so its jobs would stay behind. \
                 Mirror it, take it out of the queue, or leave the queue out with `--groups`"
            );
            let fact = LinkFact { stream: stream.clone(), group, ..fact(FactKind::QueueSplit, text) };
            problems.push(Problem { fact, effect });
        }
    }
    problems
}

impl Links {
    /// The source refuses a delay beyond its own retention, but a mirror may keep its messages for a shorter time.
    pub(super) async fn short_retention_problems(&self, mirrors: &[&Stream], source: &SourceAnswers) -> Vec<Problem> {
        let mut problems = Vec::new();
        for mirror in mirrors {
            let Some(retention) = self.local().settings_of(&mirror.agreed).retention_max_age else { continue };
            let name = mirror.counterpart().map(|it| &it.stream);
            let Some(theirs) = source.description.streams.iter().find(|it| Some(&it.name) == name) else { continue };
            let their_retention = decode_settings(&theirs.settings).unwrap_or_default().retention_max_age;
            if their_retention.is_some_and(|theirs| !theirs.is_zero() && theirs <= retention) {
                continue;
            }

            let stream = mirror.name();
            for queue in self.local().copied_queues(&BTreeSet::from([stream.to_owned()])) {
                let group = queue_label(queue.name.as_str());
                // The plan already says so if a queue cannot be read.
                let Ok(Some(jobs)) = self.local().jobs_due_after_retention(queue, stream, retention).await else {
                    continue;
                };
                let count = jobs.count_max;
                let text = format!(
                    "`{stream}`: its retention of {} here can remove up to {count} delayed jobs of `{group}` before \
                     they are due. Keep its messages longer",
                    readable_duration(retention)
                );
                let stream = stream.to_owned();
                let fact = LinkFact { stream, group, count: Some(count), ..fact(FactKind::RetentionTooShort, text) };
                problems
                    .push(Problem { fact, effect: if jobs.is_certain { Effect::NeedsForce } else { Effect::Warns } });
            }
        }
        problems
    }
}

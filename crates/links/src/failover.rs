//! `links switch` and `links takeover`. They only begin here: the metadata records them, and the controller and the
//! fetchers carry them out. [`roles`] has all the steps.

mod checks;
mod own_positions;
pub(crate) mod plan;
mod queue_streams;
mod shared_subscriptions;

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_proto::v1::failover_terms::Kind;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{ChangeLinkResponse, FailoverTerms, StoredSwitch, TakeoverTerms};
use tokio::time::{Instant, sleep};

use self::plan::Plan;
use crate::Links;
use crate::commands::{CommandResult, RunMode, response};
use crate::concurrently::concurrently;
use crate::facts::Outcome;
use crate::rules::roles;
use crate::stored::Stream;

/// The usual size of a takeover's gap. It should exceed what the source stores after its last contact with this
/// cluster, so that no offset means two messages.
const SKIPPED_OFFSETS: u64 = 1 << 24;
const SKIPPED_OFFSETS_MAX: u64 = 1 << 36;
const SWITCH_TIME_MAX: Duration = Duration::from_hours(24);
/// A link needs a moment to mirror a stream that its source has just created. A switch waits for that.
const NEW_MIRROR_TIMEOUT: Duration = Duration::from_secs(3);
const NEW_MIRROR_INTERVAL: Duration = Duration::from_millis(300);

impl Links {
    /// Begins the failover of the mirrors that fit `pattern` and of those that belong to them, or goes on with it.
    pub(crate) async fn fail_over(
        &self,
        pattern: &str,
        terms: &FailoverTerms,
        mode: RunMode,
    ) -> Result<ChangeLinkResponse, LinkError> {
        let kind =
            terms.kind.ok_or_else(|| LinkRefusal::Unsupported.because("this server does not know the failover"))?;
        let began = Instant::now();
        let mut plan = self.plan_failover(pattern, terms).await?;
        while plan.lacks_mirrors() && began.elapsed() < NEW_MIRROR_TIMEOUT {
            sleep(NEW_MIRROR_INTERVAL).await;
            plan = self.plan_failover(pattern, terms).await?;
        }
        let mut facts = match kind {
            Kind::Takeover(takeover) => self.take_over(&plan, takeover, mode).await?,
            Kind::SwitchWithinMs(within) => {
                plan.check(terms)?;
                self.switch(&plan, terms, Duration::from_millis(within), mode).await?
            }
        };
        facts.extend(plan.writable.iter().map(|stream| Outcome::Writable { stream }.to_fact()));
        let streams = facts.iter().map(|fact| fact.stream.clone()).collect();
        facts.extend(plan.facts);
        facts.extend(plan.problems.into_iter().map(|problem| problem.fact));
        Ok(response(facts, streams))
    }

    /// It needs nothing of the source, because that may be gone.
    async fn take_over(&self, plan: &Plan, terms: TakeoverTerms, mode: RunMode) -> CommandResult {
        if terms.skip_offsets > Some(SKIPPED_OFFSETS_MAX) {
            return Err(
                LinkRefusal::Invalid.because(format_args!("a takeover skips at most {SKIPPED_OFFSETS_MAX} offsets"))
            );
        }
        if mode == RunMode::DryRun {
            return Ok(self.expected_losses(&plan.mirrors, &plan.rows).await);
        }
        let outcomes = concurrently(plan.mirrors.iter().map(|stream| self.begin_takeover(stream, plan, terms))).await;
        check_all_begun(outcomes, "the takeover of the others goes on")?;
        Ok(plan.mirrors.iter().map(|it| Outcome::TakeoverBegun { stream: it.name() }.to_fact()).collect())
    }

    async fn begin_takeover(&self, stream: &Stream, plan: &Plan, terms: TakeoverTerms) -> Result<(), LinkError> {
        // With concurrency control, a publisher names the offset that it expects. After a gap, that would be wrong.
        let settings = self.local().effective_settings(&stream.agreed.overrides);
        let usual = if settings.optimistic_concurrency_control { 0 } else { SKIPPED_OFFSETS };
        self.update_stream(stream.name(), |stored| {
            // A repeated command must not skip a second gap. A switch is replaced, because it cannot end without its
            // source.
            if stored.mirrored.is_some() && !matches!(stored.handover, Some(Handover::TakesOver(_))) {
                roles::begin(stored, Handover::TakesOver(terms.skip_offsets.unwrap_or(usual)));
                stored.moved_queues = plan.queues_of(stream);
            }
        })
        .await
    }

    /// The streams of each link make one switch.
    async fn switch(&self, plan: &Plan, terms: &FailoverTerms, timeout: Duration, mode: RunMode) -> CommandResult {
        if mode == RunMode::DryRun {
            return Ok(plan.mirrors.iter().map(|it| Outcome::WouldSwitch { stream: it.name() }.to_fact()).collect());
        }
        let mut by_cluster = BTreeMap::<_, Vec<&Stream>>::new();
        for stream in plan.mirrors.iter().filter(|it| !plan.switching.contains(it.name())) {
            by_cluster.entry(stream.counterpart().map(|source| &source.cluster_id)).or_default().push(stream);
        }
        let now = self.local().now();
        let deadline = now.plus(timeout.min(SWITCH_TIME_MAX)).as_nanos();
        let begun = Vec::from_iter(plan.mirrors.iter().filter(|it| plan.switching.contains(it.name())));
        for outcome in concurrently(begun.iter().map(|stream| self.hasten_switch(stream, terms, deadline))).await {
            outcome?;
        }
        let mut beginnings = Vec::new();
        for streams in by_cluster.into_values() {
            let switch = StoredSwitch {
                began_at: now.as_nanos(),
                // The controller waits for so many streams. Otherwise an interrupted command could switch only some.
                stream_count: streams.len() as u64,
                is_forced: terms.is_forced,
            };
            beginnings.extend(streams.into_iter().map(|stream| self.begin_switch(stream, plan, switch, deadline)));
        }
        check_all_begun(concurrently(beginnings).await, "no stream of their link switches without them")?;
        Ok(plan.mirrors.iter().map(|it| Outcome::SwitchBegun { stream: it.name() }.to_fact()).collect())
    }

    /// A repeated command can force a switch that waits, or have it given up sooner.
    async fn hasten_switch(&self, stream: &Stream, terms: &FailoverTerms, deadline: i64) -> Result<(), LinkError> {
        self.update_stream(stream.name(), |stored| {
            if let Some(Handover::SwitchesUntil(known)) = &mut stored.handover {
                *known = deadline.min(*known);
                if let Some(switch) = &mut stored.switch {
                    switch.is_forced |= terms.is_forced;
                }
            }
        })
        .await
    }

    async fn begin_switch(
        &self,
        seen: &Stream,
        plan: &Plan,
        switch: StoredSwitch,
        deadline: i64,
    ) -> Result<(), LinkError> {
        self.change_stream(seen.name(), |Stream { stored, .. }| {
            let has_same_source = stored.mirrored.is_some() && stored.source_changes == seen.stored.source_changes;
            if stored.handover != seen.stored.handover || !has_same_source {
                return Err(LinkRefusal::ChangingWriter.because("it is changing its writer already"));
            }
            if stored.handover.is_some() {
                // It is left from an interrupted switch, whose generation the source may know.
                stored.handover = Some(Handover::SwitchesUntil(deadline));
            } else {
                // The source obeys only a generation above its own, and this mirror may not have followed that yet.
                let theirs = plan.source_generations.get(seen.name()).copied().unwrap_or_default();
                stored.generation = stored.generation.max(theirs);
                roles::begin(stored, Handover::SwitchesUntil(deadline));
            }
            stored.switch = Some(switch);
            stored.moved_queues = plan.queues_of(seen);
            Ok(())
        })
        .await
        .map(drop)
        .map_err(|error| error.about_stream(seen.name()))
    }
}

fn check_all_begun(outcomes: Vec<Result<(), LinkError>>, consequence: &str) -> Result<(), LinkError> {
    let count = outcomes.len();
    let left = outcomes.iter().filter(|outcome| outcome.is_err()).count();
    let Some(error) = outcomes.into_iter().find_map(Result::err) else { return Ok(()) };
    Err(error
        .followed_by(format_args!("{left} of {count} streams have not begun, and {consequence}. Repeat the command")))
}

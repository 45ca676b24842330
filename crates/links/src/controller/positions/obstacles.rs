//! Why the positions of a group are not here, and what that means for the status and for a switch.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_broker::{Outputs, Positions};
use tokio::time::Instant;

use super::{GroupInStream, PositionSync};
use crate::controller::StatusEntries;
use crate::controller::switches::Switch;
use crate::facts::{GroupProblem, Note};
use crate::state::{State, waiting};

/// What usually passes by itself is shown only after this time.
const PASSING_TIME_MAX: Duration = Duration::from_secs(5);
/// A position that cannot be stored for this long needs an operator.
const FAILING_TIME_MAX: Duration = Duration::from_secs(30);
/// How long publishers wait for what a switch can do without, such as the end of running jobs.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The problems of the last round.
#[derive(Default)]
pub(super) struct Obstacles(BTreeMap<GroupInStream, Obstacle>);

struct Obstacle {
    problem: GroupProblem,
    since: Instant,
}

impl Obstacles {
    /// A problem that was there before keeps its age.
    pub(super) fn replace(&mut self, problems: BTreeMap<GroupInStream, GroupProblem>) {
        let mut before = std::mem::take(&mut self.0);
        for (key, problem) in problems {
            let same = before.remove(&key).filter(|known| known.problem == problem);
            self.0.insert(key, same.unwrap_or_else(|| Obstacle { problem, since: Instant::now() }));
        }
    }

    pub(super) fn of(&self, key: &GroupInStream) -> Option<&GroupProblem> {
        self.0.get(key).map(|obstacle| &obstacle.problem)
    }
}

/// The last step of a switch. All messages are here, but the markers of their transactions may still be on the way to
/// the positions in the source.
pub(in crate::controller) struct LastPositions {
    since: Instant,
    /// The transactions that have had pending positions in each answer of this step. A later one cannot have written to
    /// the demoted streams, and waiting for those too might never end.
    transactions: Option<BTreeSet<u64>>,
    /// The first answer without any of them.
    final_answer: Option<u64>,
}

impl LastPositions {
    pub(in crate::controller) fn new() -> Self {
        Self { since: Instant::now(), transactions: None, final_answer: None }
    }
}

impl PositionSync {
    pub(super) fn failure(&self) -> Option<String> {
        self.theirs.failure.clone().or_else(|| self.own.failure.clone())
    }

    pub(in crate::controller) fn report(&self, entries: &mut StatusEntries) {
        if let Some(failure) = self.failure() {
            entries.add("", waiting(format_args!("some positions are not copied: {failure}")));
        }
        for (GroupInStream { stream, group }, Obstacle { problem, since }) in &self.obstacles.0 {
            let Some(mirror) = self.targets.get(stream).filter(|it| it.stored.mirrored.is_some()) else { continue };
            let may_pass = matches!(problem, GroupProblem::OutputBehind { .. } | GroupProblem::NotStored { .. });
            if !may_pass || since.elapsed() > PASSING_TIME_MAX {
                Note::Group { group, problem }.add_to(entries.of(mirror.name()));
            }
            if matches!(problem, GroupProblem::NotStored { .. }) && since.elapsed() > FAILING_TIME_MAX {
                let detail =
                    "its messages are copied, but a position is not: mend that, or leave it out with `--groups`";
                entries.add(mirror.name(), State::Refused.because(detail).caused_by_user());
            }
        }
    }

    /// The source's groups that read the streams of a switch, or write to them in transactions.
    fn groups_of(&self, switch: &Switch<'_>) -> Vec<&Positions> {
        let names = BTreeSet::from_iter(switch.streams.iter().filter_map(|it| Some(&it.counterpart()?.stream)));
        let writes = |group: &Positions| match &group.outputs {
            Outputs::Streams(outputs) => outputs.iter().any(|name| names.contains(name)),
            // Such a group would otherwise hold up each switch of the link.
            Outputs::Any => false,
        };
        self.theirs.groups.iter().filter(|group| names.contains(&group.stream) || writes(group)).collect()
    }

    /// The sentence for the first problem of these groups that `counts`.
    fn first_problem(&self, groups: &[&Positions], counts: impl Fn(&GroupProblem) -> bool) -> Option<String> {
        groups.iter().map(|group| GroupInStream::of(group)).find_map(|key| {
            let problem = self.obstacles.of(&key).filter(|problem| counts(problem))?;
            Some(problem.to_fact(&key.group).text)
        })
    }

    /// Why the last positions could not be copied if the switch demoted its sources now.
    pub(in crate::controller) fn obstacle_to_demotion(&self, switch: &Switch<'_>) -> Option<String> {
        if switch.is_forced() {
            return None;
        }
        self.failure().or_else(|| self.first_problem(&self.groups_of(switch), needs_force))
    }

    /// Why the positions here are not the last ones of the demoted source yet.
    pub(in crate::controller) fn obstacle_to_promotion(
        &self,
        switch: &Switch<'_>,
        last: &mut LastPositions,
    ) -> Option<String> {
        let is_in_grace = last.since.elapsed() < GRACE_PERIOD;
        // A switch may have been forced for another reason, so a short failure must not cost its jobs their positions.
        let has_waited_enough = switch.is_forced() && last.since.elapsed() > FAILING_TIME_MAX;
        if let Some(failure) = self.failure().filter(|_| !has_waited_enough) {
            return Some(failure);
        }
        let groups = self.groups_of(switch);
        let open = BTreeSet::from_iter(groups.iter().flat_map(|group| &group.open_transactions).copied());
        let awaited = last.transactions.get_or_insert_with(|| open.clone());
        awaited.retain(|transaction| open.contains(transaction));
        if let Some(group) = groups.iter().find(|group| !group.open_transactions.is_disjoint(awaited)) {
            return Some(format!("`{}` has a position in an open transaction in the source", group.name));
        }

        let moves = |group: &Positions| {
            self.targets.get(&group.stream).is_some_and(|own| own.stored.moved_queues.contains(&group.name))
        };
        if is_in_grace && let Some(queue) = groups.iter().find(|group| group.has_running_jobs && moves(group)) {
            return Some(format!("the queue `{}` has running jobs in the source", queue.name));
        }
        let final_answer = *last.final_answer.get_or_insert(self.theirs.number);
        // With `--only`, the dead letter stream may stay behind, and its replays may never arrive.
        let awaits_replays = is_in_grace || !switch.is_forced() && groups.iter().any(|group| moves(group));
        self.first_problem(&groups, |problem| match problem {
            // A group with an output that has no mirror may also wait for one that has.
            GroupProblem::NotStored { .. } | GroupProblem::OutputNotCopied { .. } if is_in_grace => true,
            GroupProblem::OutputBehind { stored_answer, .. } => *stored_answer < final_answer && !has_waited_enough,
            GroupProblem::ReplaysBehind => awaits_replays,
            other => needs_force(other) && !switch.is_forced(),
        })
    }
}

/// Whether a switch would leave a position or its results behind.
fn needs_force(problem: &GroupProblem) -> bool {
    matches!(
        problem,
        GroupProblem::MembersBehind | GroupProblem::NotStored { .. } | GroupProblem::OutputNotCopied { .. }
    )
}

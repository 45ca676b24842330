//! Finds out how far queues have come, from their stored states, their leaders and their logs. Descriptions and scrapes
//! both count here, so they agree.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_commitlog::kafka_time;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{AskProgress, Head, LeaderProgress, Millis, Progress, QueueError, StateId, StreamPartition};
use liftbridge_types::{BrokerId, LeaderEpoch, Offset, Timestamp};
use tokio::time::{Instant, timeout_at};

use super::QueuePartition;
use crate::broker::QueueCalls;
use crate::node::Backlogs;
use crate::peers::calls::{OldestTimes, ReadPosition};
use crate::queues::InputPartition;
use crate::reports::CommittedOffsets;

/// The most questions that are under way to one leader.
pub(super) const QUESTIONS_AT_ONCE: usize = 32;
/// The most queues that one scrape makes a leader load. The next scrape goes on with the others.
const ACTIVATIONS_MAX: usize = 32;

/// What is known of one queue so far.
pub(super) struct QueueSurvey {
    pub(super) queue: Arc<Queue>,
    /// By stream name.
    partitions: Vec<InputPartition>,
    states: BTreeMap<StateId, Progress>,
    /// The last answer of each leader. Its partitions have gone into `states`.
    answers: BTreeMap<BrokerId, Result<LeaderProgress, QueueError>>,
}

/// A question to a leader about the survey with this index.
#[derive(Clone, Copy)]
struct Question {
    index: usize,
    call: AskProgress,
}

type Questions = BTreeMap<BrokerId, Vec<Question>>;

impl QueueSurvey {
    pub(super) fn new(queue: Arc<Queue>, partitions: Vec<InputPartition>, stored: Vec<Progress>) -> Self {
        let states = stored.into_iter().map(|progress| (progress.head.id, progress)).collect();
        Self { queue, partitions, states, answers: BTreeMap::new() }
    }

    fn add_answer(&mut self, leader: &BrokerId, answer: Result<LeaderProgress, QueueError>) {
        let Ok(mut answer) = answer else {
            // An earlier answer of this survey still counts.
            self.answers.entry(leader.clone()).or_insert(answer);
            return;
        };
        for loaded in answer.partitions.drain(..) {
            // A deposed leader may still answer with the state of an earlier load.
            if self.states.get(&loaded.head.id).is_none_or(|known| known.head.term <= loaded.head.term) {
                self.states.insert(loaded.head.id, loaded);
            }
        }
        self.answers.insert(leader.clone(), Ok(answer));
    }

    fn progress(&self, input: &InputPartition) -> Progress {
        let unused = || Progress::of(Head::new(input.id, LeaderEpoch::default(), input.start));
        self.states.get(&input.id).cloned().unwrap_or_else(unused)
    }

    fn positions(&self) -> Vec<ReadPosition> {
        self.partitions.iter().flat_map(|input| positions_of(&self.progress(input))).collect()
    }

    /// The leaders that have to load the queue before its figures are right.
    fn leaders_to_activate(&self, backlogs: &Backlogs, now: Timestamp) -> BTreeSet<BrokerId> {
        let mut leaders = BTreeSet::new();
        for input in &self.partitions {
            let progress = self.progress(input);
            let head = position(&progress, progress.head.next_offset);
            let Some(log) = backlogs.logs.get(&head.key()) else { continue };
            let is_head_delayed =
                matches!(backlogs.times_at(head), OldestTimes::Known(times) if times.due_at > now.max(times.stored_at));
            let can_pass_delayed = is_head_delayed && !self.waits_for_transaction(&progress, log);
            let lists_removed = progress.oldest < log.start.min(progress.head.next_offset);
            if can_pass_delayed || lists_removed {
                leaders.extend(input.partition.leader());
            }
        }
        leaders
    }

    fn waits_for_transaction(&self, progress: &Progress, log: &CommittedOffsets) -> bool {
        let next = progress.head.next_offset.max(log.start);
        self.queue.settings().reads_committed && log.visible_end <= next && log.decided_end.max(next) < log.message_end
    }

    /// The names of the workers. Each worker is at every leader, so a name counts as often as one leader has it.
    pub(super) fn workers(&self) -> Vec<String> {
        // The only worker of a queue with reports is the server itself.
        if self.queue.settings().reports {
            return Vec::new();
        }
        let mut counts = BTreeMap::<&String, usize>::new();
        for answer in self.answers.values().flatten() {
            let mut at_leader = BTreeMap::<&String, usize>::new();
            for name in &answer.workers {
                *at_leader.entry(name).or_default() += 1;
            }
            for (name, count) in at_leader {
                let highest = counts.entry(name).or_default();
                *highest = count.max(*highest);
            }
        }
        counts.into_iter().flat_map(|(name, count)| std::iter::repeat_n(name.clone(), count)).collect()
    }

    /// Whether there may be more workers than [`Self::workers`] names.
    pub(super) fn lacks_workers(&self) -> bool {
        !self.queue.settings().reports && !self.partitions.iter().all(|input| self.has_answer_about(input))
    }

    /// `None` if a leader has not answered, or the queue takes no workers.
    pub(super) fn worker_count(&self) -> Option<u64> {
        let takes_workers = !self.partitions.is_empty() && !self.queue.settings().reports;
        (takes_workers && !self.lacks_workers()).then(|| self.workers().len() as u64)
    }

    fn has_answer_about(&self, input: &InputPartition) -> bool {
        input.partition.leader().is_some_and(|leader| self.has_answer_of(&leader))
    }

    pub(super) fn has_answer_of(&self, leader: &BrokerId) -> bool {
        self.answers.get(leader).is_some_and(Result::is_ok)
    }

    /// The troubles of the leaders.
    pub(super) fn troubles(&self) -> Vec<String> {
        let mut troubles = Vec::new();
        for answer in self.answers.values() {
            match answer {
                Ok(answer) => troubles.extend(answer.trouble.clone()),
                Err(error) => troubles.push(error.to_string()),
            }
        }
        if self.partitions.iter().any(|input| input.partition.leader().is_none()) {
            troubles.push(QueueError::unavailable("a partition has no leader").to_string());
        }
        troubles
    }

    /// Why the log keeps the queue from going on, whether a worker has tried it or not.
    fn log_trouble(&self, progress: &Progress, log: &CommittedOffsets, backlogs: &Backlogs) -> Option<String> {
        let next = progress.head.next_offset;
        if log.ends_before(next) {
            return Some(format!("its position {next} is beyond the end of the partition, {}", log.high_watermark));
        }
        let unreadable =
            positions_of(progress).iter().find_map(|position| backlogs.oldest.get(position)?.trouble.clone());
        if unreadable.is_none() && self.waits_for_transaction(progress, log) {
            let offset = log.decided_end;
            return Some(format!(
                "an open transaction holds back offset {offset} and all after it: see `transactions list`"
            ));
        }
        unreadable
    }
}

impl QueueCalls<'_> {
    /// Adds what the leaders know to the stored states, and returns what the logs have at their positions. It waits for
    /// the leaders at most twice, each time for `wait`.
    pub(super) async fn complete_surveys(self, surveys: &mut [QueueSurvey], wait: Duration) -> Backlogs {
        self.add_progress_of_leaders(surveys, wait).await;
        let backlogs = self.node.ask_backlogs(all_positions(surveys)).await;

        let now = self.node.replicas.clock.now();
        let mut activations = Questions::new();
        for (index, survey) in surveys.iter().enumerate() {
            let call = AskProgress { queue: survey.queue.id, activates: true };
            for leader in survey.leaders_to_activate(&backlogs, now) {
                let own = activations.entry(leader).or_default();
                if own.len() < ACTIVATIONS_MAX {
                    own.push(Question { index, call });
                }
            }
        }
        if activations.is_empty() {
            return backlogs;
        }
        self.ask_round(surveys, &activations, wait).await;
        self.node.ask_backlogs(all_positions(surveys)).await
    }

    /// The same for the counts alone. It reads no message and makes no leader load a queue. So ages stay unknown, and
    /// the delayed messages of a queue that is not loaded count as backlog.
    pub(super) async fn count_surveys(self, surveys: &mut [QueueSurvey], wait: Duration) -> Backlogs {
        self.add_progress_of_leaders(surveys, wait).await;
        let partitions = all_positions(surveys).iter().map(|position| position.key()).collect();
        Backlogs { logs: self.node.ask_committed(partitions).await.into_iter().collect(), ..Backlogs::default() }
    }

    /// Delivering writes nothing, so the store alone would count running jobs as backlog.
    async fn add_progress_of_leaders(self, surveys: &mut [QueueSurvey], wait: Duration) {
        let mut questions = Questions::new();
        for (index, survey) in surveys.iter().enumerate() {
            let call = AskProgress { queue: survey.queue.id, activates: false };
            for leader in BTreeSet::from_iter(survey.partitions.iter().filter_map(|input| input.partition.leader())) {
                questions.entry(leader).or_default().push(Question { index, call });
            }
        }
        self.ask_round(surveys, &questions, wait).await;
    }

    async fn ask_round(self, surveys: &mut [QueueSurvey], questions: &Questions, wait: Duration) {
        let deadline = Instant::now() + wait;
        // Each leader has its own turns, so that a frozen one does not hide the queues of the others.
        let answers = join_all(questions.iter().map(|(leader, own)| self.ask_in_turns(leader, own, deadline))).await;
        for ((leader, own), answers) in questions.iter().zip(answers) {
            for (question, answer) in own.iter().zip(answers) {
                surveys[question.index].add_answer(leader, answer);
            }
        }
    }

    /// One answer for each question, in their order.
    async fn ask_in_turns(
        self,
        leader: &BrokerId,
        questions: &[Question],
        deadline: Instant,
    ) -> Vec<Result<LeaderProgress, QueueError>> {
        let late = || Err(QueueError::unavailable(format_args!("server `{leader}` has not answered in time")));
        let mut answers = Vec::new();
        for turn in questions.chunks(QUESTIONS_AT_ONCE) {
            let calls = turn.iter().map(|question| timeout_at(deadline, self.node.member.ask(leader, question.call)));
            for answer in join_all(calls).await {
                answers.push(answer.map_or_else(|_| late(), |answer| answer.map_err(QueueError::unavailable)));
            }
            if Instant::now() >= deadline {
                break;
            }
            // This server's own answers never wait.
            tokio::task::yield_now().await;
        }
        answers.resize_with(questions.len(), late);
        answers
    }

    /// The figures of each partition, by stream name.
    pub(super) fn described_partitions(self, survey: &QueueSurvey, backlogs: &Backlogs) -> Vec<QueuePartition> {
        let now = self.node.replicas.clock.now();
        let mut described = Vec::new();
        for input in &survey.partitions {
            let stream = input.stream.name.clone();
            let mut progress = survey.progress(input);
            let head = position(&progress, progress.head.next_offset);
            let backlog_age = backlog_age(&progress, backlogs, now);
            let pending_for = age(progress.pending_since, now);
            let mut backlog = None;
            if let Some(log) = backlogs.logs.get(&head.key()) {
                let unread = self.node.lag(stream.as_str(), head.partition, log, Some(head.offset));
                // The log of a JetStream stream can end with offsets whose messages are all removed.
                let unread =
                    unread.map(|count| if backlogs.times_at(head) == OldestTimes::NoMessage { 0 } else { count });
                backlog = unread.map(|unread| unread + progress.due + progress.blocked);
                if progress.trouble.is_none() {
                    progress.trouble = survey.log_trouble(&progress, log, backlogs);
                }
                let removed = head.offset..log.start.max(head.offset);
                progress.head.totals.missed += self.node.count_of(stream.as_str(), head.partition, &removed);
                progress.oldest = progress.oldest.max(log.start);
            }
            let is_current = survey.has_answer_about(input);
            described.push(QueuePartition { stream, progress, backlog, backlog_age, pending_for, is_current });
        }
        described
    }
}

fn all_positions(surveys: &[QueueSurvey]) -> BTreeSet<ReadPosition> {
    surveys.iter().flat_map(QueueSurvey::positions).collect()
}

fn position(progress: &Progress, offset: Offset) -> ReadPosition {
    let StreamPartition { stream, partition } = progress.head.id.stream_partition;
    ReadPosition { stream, partition, offset }
}

/// The places at which the queue has to read next.
fn positions_of(progress: &Progress) -> Vec<ReadPosition> {
    let mut offsets = vec![progress.head.next_offset];
    offsets.extend(progress.first_blocked);
    if progress.waiting + progress.due > 0 {
        offsets.push(progress.oldest);
    }
    offsets.into_iter().map(|offset| position(progress, offset)).collect()
}

/// The backlog has three parts: unread messages, blocked ones, and delayed ones that are due. The oldest counts.
fn backlog_age(progress: &Progress, backlogs: &Backlogs, now: Timestamp) -> Option<Duration> {
    let head = position(progress, progress.head.next_offset);
    if backlogs.logs.get(&head.key()).is_some_and(|log| log.ends_before(head.offset)) {
        return None;
    }
    let unread = match backlogs.times_at(head) {
        OldestTimes::Known(times) => now.since(times.earliest_due_at?),
        OldestTimes::NoMessage => Duration::ZERO,
        OldestTimes::Unknown => return None,
    };
    let blocked = match progress.first_blocked.map(|offset| backlogs.times_at(position(progress, offset))) {
        Some(OldestTimes::Known(times)) => now.since(times.due_at),
        Some(OldestTimes::NoMessage) | None => Duration::ZERO,
        Some(OldestTimes::Unknown) => return None,
    };
    Some(unread.max(blocked).max(age(progress.due_since, now)))
}

fn age(since: Option<Millis>, now: Timestamp) -> Duration {
    let millis = since.and_then(|since| u64::try_from(kafka_time(now).saturating_sub(since)).ok());
    Duration::from_millis(millis.unwrap_or(0))
}

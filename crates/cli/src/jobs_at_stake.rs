//! Says how many unfinished jobs a command would lose, or take out of their order, before the command asks or acts.

use std::fmt::Display;
use std::time::Duration;

use liftbridge_client::{Client, Code, LogPosition, PartitionId, QueueError, QueueSeek, StreamSetting, UnfinishedJobs};
use liftbridge_types::{SettingChanges, readable_duration};

use crate::{failure, values};

/// The warnings of one command. No failure stops that command, because an operator may need it to get past that very
/// failure.
pub(crate) struct JobsAtStake<'a> {
    client: &'a Client,
}

/// Whose jobs are counted. `None` stands for all.
#[derive(Clone, Copy, Default)]
pub(crate) struct Scope<'a> {
    pub(crate) queue: Option<&'a str>,
    pub(crate) stream: Option<&'a str>,
    pub(crate) partition: Option<PartitionId>,
}

impl<'a> Scope<'a> {
    pub(crate) fn of_queue(queue: &'a str) -> Self {
        Self { queue: Some(queue), ..Self::default() }
    }

    pub(crate) fn of_stream(stream: &'a str) -> Self {
        Self { stream: Some(stream), ..Self::default() }
    }

    pub(crate) fn seek_to(self, position: LogPosition) -> QueueSeek {
        let mut seek = QueueSeek::to(position);
        if let Some(stream) = self.stream {
            seek = seek.stream(stream);
        }
        if let Some(partition) = self.partition {
            seek = seek.partition(partition);
        }
        seek
    }
}

impl<'a> JobsAtStake<'a> {
    pub(crate) fn new(client: &'a Client) -> Self {
        Self { client }
    }

    pub(crate) async fn of_seek(&self, scope: Scope<'_>, to: LogPosition) {
        for count in self.count_before(scope, to).await {
            let consequence = match count.skipped_by_seek.saturating_sub(count.total() - count.delayed) {
                0 => "that the move skips".to_owned(),
                delayed => format!("that the move skips, {delayed} of them delayed"),
            };
            warn(&count, count.skipped_by_seek, &consequence);
        }
    }

    /// A queue is deleted, or loses the streams for which `is_left` holds.
    pub(crate) async fn of_leaving(&self, queue: &str, is_left: impl Fn(&str) -> bool) {
        for count in self.count_all(Scope::of_queue(queue)).await {
            if is_left(&count.stream) {
                warn(&count, count.total(), "that it will not run");
            }
        }
    }

    /// The messages before a position are removed.
    pub(crate) async fn of_removal(&self, scope: Scope<'_>, before: LogPosition) {
        for count in self.count_before(scope, before).await {
            // A queue with reports has its jobs in another stream.
            let is_direct = scope.stream == Some(&count.stream);
            let consequence = if is_direct { "that will be removed" } else { "whose messages may be removed" };
            warn(&count, count.total(), consequence);
        }
    }

    /// A mirror is deleted, and copied anew.
    pub(crate) async fn of_reset(&self, stream: &str) {
        for count in self.count_all(Scope::of_stream(stream)).await {
            warn(&count, count.total(), "that will be lost unless the source still has them");
        }
    }

    pub(crate) async fn of_new_partitions(&self, stream: &str) {
        self.of_lost_order(
            Scope::of_stream(stream),
            "that later jobs with the same key can overtake in a new partition",
        )
        .await;
    }

    pub(crate) async fn of_ending_order(&self, queue: &str) {
        self.of_lost_order(Scope::of_queue(queue), "that will no longer run in the order of their keys").await;
    }

    async fn of_lost_order(&self, scope: Scope<'_>, consequence: &str) {
        for count in self.count_all(scope).await.iter().filter(|count| count.is_ordered) {
            warn(count, count.total(), consequence);
        }
    }

    /// A queue gets another dead letter stream. `None` stands for none.
    pub(crate) async fn of_new_dead_letter_stream(&self, queue: &str, new: Option<&str>) {
        let info = match self.client.describe_queue(queue).await {
            Ok(info) => info,
            Err(error) => return warn_of_unknown(error),
        };
        let Some(old) = info.definition.settings.dead_letter.filter(|old| Some(old.as_str()) != new) else { return };
        failure::warn(&format!("`queues dead` and `queues replay` will no longer see the letters in `{old}`"));
        let leaving_count: u64 = info.partitions.iter().map(|partition| partition.leaving).sum();
        if new.is_none() && leaving_count > 0 {
            failure::warn(&format!(
                "the queue `{queue}` has {} that will be dropped without a dead letter",
                unfinished(leaving_count)
            ));
        }
    }

    /// The settings of a stream change, and may make it keep less.
    pub(crate) async fn of_settings(&self, stream: &str, changes: &SettingChanges) {
        let Some(limits) = NewLimits::of(self.client, stream, changes).await else { return };
        let scope = Scope::of_stream(stream);
        let mut too_old = None;
        if let Some(age) = limits.shorter_age {
            // If this fails, the second count still has all jobs.
            let oldest_kept = scope.seek_to(LogPosition::Time(values::now().minus(age)));
            too_old = self.client.count_jobs(None, oldest_kept).await.ok();
        }
        let removed = Vec::from_iter(too_old.iter().flatten().filter(|count| count.stream == stream));
        for count in &removed {
            warn(count, count.total(), "that the new retention will remove at once");
        }

        let consequence = match limits.shorter_age {
            Some(age) if too_old.is_some() && !limits.may_remove_any => {
                format!("that will be removed if still unfinished {} after being stored", readable_duration(age))
            }
            _ => "that the new settings can remove before they run".to_owned(),
        };
        for count in &self.count_all(scope).await {
            let of_same_queue = removed.iter().find(|it| it.queue.is_some() && it.queue == count.queue);
            let removed_count = of_same_queue.map_or(0, |it| it.total());
            warn(count, count.total().saturating_sub(removed_count), &consequence);
        }
    }

    async fn count_before(&self, scope: Scope<'_>, position: LogPosition) -> Vec<UnfinishedJobs> {
        match self.client.count_jobs(scope.queue, scope.seek_to(position)).await {
            Ok(counts) => return counts,
            // Finding a time in a paused partition would resume it. The command does that, but a count must not.
            Err(QueueError::Call(call))
                if call.code == Code::InvalidArgument && matches!(position, LogPosition::Time(_)) =>
            {
                for count in self.count_all(scope).await {
                    warn(&count, count.total(), "and loses those before that time, which a paused stream cannot count");
                }
            }
            Err(error) => report(error),
        }
        Vec::new()
    }

    async fn count_all(&self, scope: Scope<'_>) -> Vec<UnfinishedJobs> {
        let counts = self.client.count_jobs(scope.queue, scope.seek_to(LogPosition::End)).await;
        counts.map_err(report).unwrap_or_default()
    }
}

/// The command reports a wrong name or position itself.
fn report(error: QueueError) {
    match error {
        QueueError::Call(call) if matches!(call.code, Code::NotFound | Code::InvalidArgument | Code::OutOfRange) => {}
        other => warn_of_unknown(other),
    }
}

pub(crate) fn warn_of_unknown(cause: impl Display) {
    failure::warn(&format!("it is unknown how many unfinished jobs this affects: {cause}"));
}

fn warn(UnfinishedJobs { queue, stream, .. }: &UnfinishedJobs, job_count: u64, consequence: &str) {
    if job_count > 0 {
        let queue = queue.as_ref().map_or_else(|| "a queue".to_owned(), |name| format!("the queue `{name}`"));
        failure::warn(&format!("{queue} has {} in `{stream}` {consequence}", unfinished(job_count)));
    }
}

fn unfinished(job_count: u64) -> String {
    format!("{job_count} unfinished {}", if job_count == 1 { "job" } else { "jobs" })
}

/// How a change of settings makes a stream keep less.
struct NewLimits {
    shorter_age: Option<Duration>,
    /// Whether another limit is lower, or may be. No position says what it removes.
    may_remove_any: bool,
}

impl NewLimits {
    /// `None` if the stream keeps as much as before.
    async fn of(client: &Client, stream: &str, changes: &SettingChanges) -> Option<Self> {
        use StreamSetting::{CompactEnabled, RetentionMaxAge, RetentionMaxBytes, RetentionMaxMessages};
        let mut present = SettingChanges::default();
        // If the present limits are not known, each new one counts as lower.
        for applied in client.stream_settings(stream).await.unwrap_or_default() {
            let _ = present.assign(applied.setting.definition(), &applied.value);
        }
        let old = &present.set;
        let new = &changes.set;
        let shorter_age = new.retention_max_age.filter(|age| is_lower(Some(*age), old.retention_max_age));
        let may_remove_any = is_lower(new.retention_max_bytes, old.retention_max_bytes)
            || is_lower(new.retention_max_messages, old.retention_max_messages)
            || new.compact_enabled == Some(true) && old.compact_enabled != Some(true)
            // The defaults of the servers are not known here.
            || [RetentionMaxAge, RetentionMaxBytes, RetentionMaxMessages, CompactEnabled]
                .iter()
                .any(|setting| changes.unset.contains(setting));
        (shorter_age.is_some() || may_remove_any).then_some(Self { shorter_age, may_remove_any })
    }
}

/// A limit of zero is none.
fn is_lower<T: Copy + Default + Ord>(new: Option<T>, old: Option<T>) -> bool {
    let is_limit = |value: &T| *value != T::default();
    new.filter(is_limit).is_some_and(|new| old.filter(is_limit).is_none_or(|old| new < old))
}

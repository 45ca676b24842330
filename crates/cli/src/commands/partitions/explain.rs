//! `partitions explain`: shows on one screen why a partition commits messages, or why it does not.

use std::time::Duration;

use liftbridge_client::{Client, ExplainedPartition, ExplainedReplica, PartitionId};
use serde::Serialize;

use crate::commands::partitions::ids_text;
use crate::commands::transactions::{TransactionView, oldest_open_in};
use crate::failure::Failure;
use crate::output::{Output, printable, table};
use crate::storage_view::StorageView;
use crate::values;

/// How long the leader may take to tell how long it keeps message ids.
const IDS_TIMEOUT: Duration = Duration::from_secs(1);
const TIERS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub(crate) struct ExplainArguments {
    /// Name of the stream.
    stream: String,
    /// Number of the partition.
    #[arg(value_parser = values::partition)]
    partition: PartitionId,
}

#[derive(Debug, Serialize)]
struct ExplanationView {
    stream: String,
    partition: u32,
    leader: Option<String>,
    leader_epoch: u64,
    partition_epoch: u64,
    paused: bool,
    readonly: bool,
    isr_min: u32,
    /// From the leader. `None` if the partition has no leader, or if the leader did not answer.
    log_start: Option<u64>,
    /// Offset after the newest committed message.
    high_watermark: Option<u64>,
    /// Offset that the next message gets.
    log_end: Option<u64>,
    answered_by: String,
    replicas: Vec<ReplicaView>,
    /// The reasons why no more messages are committed.
    waits_for: Vec<String>,
    /// The state of the files at the server that answered.
    storage: StorageView,
    /// Set if the leader lacks the memory to keep message ids for the whole window.
    #[serde(skip_serializing_if = "Option::is_none")]
    short_window: Option<String>,
    /// Which messages are in the object store, and which on disks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tiers: Vec<TierView>,
    /// The oldest open transaction. Readers of committed messages wait at its first offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    held_by: Option<TransactionView>,
}

#[derive(Debug, Serialize)]
struct TierView {
    topic: String,
    text: String,
}

#[derive(Debug, Serialize)]
struct ReplicaView {
    id: String,
    leader: bool,
    in_sync: bool,
    /// The leader has proposed the replica as in-sync, and the cluster has not agreed yet.
    proposed: bool,
    /// The replica is not in sync but may lead, because nothing has been committed without it.
    eligible: bool,
    /// The replica leaves the partition as soon as the remaining ones have every message.
    leaving: bool,
    fenced: bool,
    damaged: bool,
    full: bool,
    linked: Option<bool>,
    /// Offset after the newest message on the replica's disk, as far as the leader knows.
    durable_end: Option<u64>,
    /// Number of messages between that offset and the end of the leader's log.
    missing: Option<u64>,
    lag_ms: Option<u64>,
    silent_ms: Option<u64>,
    /// The state of the replica's files. Set only if the replica is not in sync and reported the state.
    storage: Option<StorageView>,
}

pub(super) async fn run(arguments: &ExplainArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    explain_one(&arguments.stream, arguments.partition, client, output).await
}

pub(in crate::commands) async fn explain_one(
    stream: &str,
    partition: PartitionId,
    client: &Client,
    output: &mut Output,
) -> Result<(), Failure> {
    let explained = client.explain_partition(stream, partition).await?;
    let mut view = ExplanationView::of(explained);
    // Only a leader that has just answered is asked, and its second answer may be missing.
    if view.log_end.is_some() && view.waits_for.is_empty() {
        let asked = tokio::time::timeout(IDS_TIMEOUT, client.describe_producers(stream, partition));
        let known = asked.await.ok().and_then(Result::ok).filter(|known| known.kept_window < known.duplicate_window);
        view.short_window = known.as_ref().map(ids_text);
    }
    if view.log_end.is_some() && !view.paused {
        view.held_by = oldest_open_in(client, stream, partition).await.map(TransactionView::of);
    }
    // Older servers do not know this call.
    let tiers = tokio::time::timeout(TIERS_TIMEOUT, client.archive().explain(stream, partition)).await;
    let tiers = tiers.ok().and_then(Result::ok).unwrap_or_default();
    view.tiers = tiers.into_iter().map(|line| TierView { topic: line.topic, text: line.text }).collect();
    output.result(&view, || view.text())
}

impl ExplanationView {
    fn of(explained: ExplainedPartition) -> Self {
        let log = explained.log;
        let unanswered = explained.leader_failure.map(|failure| format!("its leader does not answer: {failure}"));
        let replica = |replica: ExplainedReplica| {
            let is_leader = explained.leader.as_ref() == Some(&replica.id);
            let missing = log.zip(replica.durable_end).map(|(log, end)| log.log_end.since(end));
            ReplicaView::of(replica, is_leader, missing)
        };
        Self {
            stream: explained.stream,
            partition: explained.partition.get(),
            leader_epoch: explained.leader_epoch,
            partition_epoch: explained.partition_epoch,
            paused: explained.paused,
            readonly: explained.readonly,
            isr_min: explained.in_sync_min,
            log_start: log.map(|log| log.log_start.get()),
            high_watermark: log.map(|log| log.high_watermark.get()),
            log_end: log.map(|log| log.log_end.get()),
            answered_by: explained.answered_by,
            replicas: explained.replicas.into_iter().map(replica).collect(),
            storage: StorageView::of(&explained.storage),
            waits_for: unanswered.into_iter().chain(explained.waits_for).collect(),
            leader: explained.leader,
            short_window: None,
            tiers: Vec::new(),
            held_by: None,
        }
    }

    fn text(&self) -> String {
        let header = ["REPLICA", "STATE", "LINK", "DURABLE END", "MISSING", "BEHIND FOR", "LAST HEARD"];
        let replicas = table(&header, self.replicas.iter().map(ReplicaView::cells));
        format!(
            "partition  {} of {}{}\nleader     {}, leader epoch {}, partition epoch {}\nin sync    {} of {}, `ALL` needs {}\n\
             log        {}{}{}{}{}{}\n\n{replicas}\n\n{}{}",
            self.partition,
            self.stream,
            self.state(),
            self.leader.as_deref().unwrap_or("none"),
            self.leader_epoch,
            self.partition_epoch,
            self.replicas.iter().filter(|replica| replica.in_sync).count(),
            self.replicas.len(),
            self.isr_min,
            self.log(),
            self.held_by.as_ref().map(|it| format!("\nreaders    {}", it.holding_text())).unwrap_or_default(),
            self.tiers
                .iter()
                .map(|it| format!("\n{:<11}{}", it.topic, printable(&it.text)))
                .collect::<Vec<_>>()
                .concat(),
            self.moving(),
            self.storage(),
            self.short_window.as_ref().map(|ids| format!("\nids        {ids}")).unwrap_or_default(),
            self.conclusion(),
            StorageView::advice(
                self.replicas.iter().filter_map(|replica| replica.storage.as_ref()).chain([&self.storage])
            ),
        )
    }

    fn state(&self) -> &'static str {
        match (self.paused, self.readonly) {
            (false, false) => "",
            (true, false) => ", paused",
            (false, true) => ", read-only",
            (true, true) => ", paused, read-only",
        }
    }

    fn log(&self) -> String {
        match (self.log_start, self.high_watermark, self.log_end) {
            (Some(start), Some(committed), Some(end)) => {
                let open = end.saturating_sub(committed);
                format!("from {start}, committed to {committed}, written to {end}: {open} not committed")
            }
            _ => format!("not known to `{}`", self.answered_by),
        }
    }

    /// The replicas that leave the partition, and the ones they wait for.
    fn moving(&self) -> String {
        let (leaving, staying): (Vec<_>, Vec<_>) = self.replicas.iter().partition(|replica| replica.leaving);
        if leaving.is_empty() {
            return String::new();
        }
        let awaited: Vec<String> = staying.iter().filter_map(|replica| replica.awaited()).collect();
        let awaited = if awaited.is_empty() { "another leads".to_owned() } else { awaited.join(", ") };
        let leaving: Vec<String> = leaving.iter().map(|replica| format!("`{}`", replica.id)).collect();
        format!("\nmoving     {} will not keep it any more when {awaited}", leaving.join(", "))
    }

    /// One line for each server whose files have a problem.
    fn storage(&self) -> String {
        let others = self.replicas.iter().filter_map(|replica| Some((&replica.id, replica.storage.as_ref()?)));
        let others = others.filter(|(id, _)| **id != self.answered_by);
        let troubled = [(&self.answered_by, &self.storage)].into_iter().chain(others);
        let line =
            |(id, storage): (&String, &StorageView)| Some(format!("\nfiles      at `{id}`, {}", storage.text()?));
        troubled.filter_map(line).collect()
    }

    fn conclusion(&self) -> String {
        if self.waits_for.is_empty() && self.log_end.is_none() {
            return "nothing is wrong with what is agreed on".to_owned();
        }
        if self.waits_for.is_empty() {
            return "committing waits for nothing: everything written is committed".to_owned();
        }
        let reasons: Vec<String> = self.waits_for.iter().map(|reason| format!("\n  - {reason}")).collect();
        format!("committing waits because:{}", reasons.concat())
    }
}

impl ReplicaView {
    fn of(replica: ExplainedReplica, leader: bool, missing: Option<u64>) -> Self {
        let milliseconds =
            |time: Option<Duration>| time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        Self {
            id: replica.id,
            leader,
            in_sync: replica.in_sync,
            proposed: replica.proposed,
            eligible: replica.eligible,
            leaving: replica.leaving,
            fenced: replica.fenced,
            damaged: replica.damaged,
            full: replica.full,
            linked: replica.linked,
            durable_end: replica.durable_end.map(|end| end.get()),
            missing,
            lag_ms: milliseconds(replica.lag),
            silent_ms: milliseconds(replica.silent_for),
            storage: replica.storage.as_ref().map(StorageView::of),
        }
    }

    /// The condition on this replica that the leaving ones wait for. `None` if it is met.
    fn awaited(&self) -> Option<String> {
        let unheard = if self.fenced { ", of which nothing is heard," } else { "" };
        (!self.in_sync).then(|| format!("`{}`{unheard} is in sync", self.id))
    }

    fn cells(&self) -> Vec<String> {
        let or_dash = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
        let since = |millis: Option<u64>, suffix: &str| match millis {
            None => "-".to_owned(),
            Some(millis) => format!("{}{suffix}", humantime::format_duration(Duration::from_millis(millis))),
        };
        let link = match self.linked {
            None => "-",
            Some(true) => "up",
            Some(false) => "down",
        };
        vec![
            self.id.clone(),
            self.state(),
            link.to_owned(),
            or_dash(self.durable_end),
            or_dash(self.missing),
            since(self.lag_ms, ""),
            since(self.silent_ms, " ago"),
        ]
    }

    fn state(&self) -> String {
        let states = [
            self.leader.then_some("leader"),
            Some(if self.in_sync { "in sync" } else { "out of sync" }),
            (self.proposed && !self.in_sync).then_some("about to be in sync"),
            self.eligible.then_some("has everything committed"),
            self.leaving.then_some("leaving"),
            self.fenced.then_some("fenced"),
            self.damaged.then_some("damaged"),
            self.full.then_some("no disk space or file descriptors"),
        ];
        states.into_iter().flatten().collect::<Vec<&str>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_client::{ExplainedLog, Offset, ReplicaStorage};

    use super::*;

    fn replica(id: &str, durable_end: Option<u64>) -> ExplainedReplica {
        ExplainedReplica {
            id: id.to_owned(),
            in_sync: true,
            proposed: false,
            eligible: false,
            leaving: false,
            fenced: false,
            durable_end: durable_end.map(Offset::new),
            lag: None,
            silent_for: None,
            linked: None,
            damaged: false,
            full: false,
            storage: None,
        }
    }

    fn explained() -> ExplainedPartition {
        let follower = ExplainedReplica {
            lag: Some(Duration::from_millis(4200)),
            silent_for: Some(Duration::from_millis(900)),
            linked: Some(false),
            fenced: true,
            ..replica("b", Some(3))
        };
        ExplainedPartition {
            stream: "orders".to_owned(),
            partition: PartitionId::default(),
            answered_by: "a".to_owned(),
            leader: Some("a".to_owned()),
            leader_epoch: 7,
            partition_epoch: 9,
            paused: false,
            readonly: false,
            in_sync_min: 2,
            replicas: vec![replica("a", Some(5)), follower],
            log: Some(ExplainedLog {
                log_start: Offset::ZERO,
                high_watermark: Offset::new(3),
                log_end: Offset::new(5),
            }),
            waits_for: vec!["`b` has everything before 3 of 5: there is no connection to it".to_owned()],
            storage: ReplicaStorage::default(),
            own_log_end: None,
            leader_failure: None,
        }
    }

    #[test]
    fn one_screen_says_which_replica_lacks_what_and_since_when() {
        let text = ExplanationView::of(explained()).text();
        for part in [
            "partition  0 of orders\n",
            "leader     a, leader epoch 7, partition epoch 9\n",
            "in sync    2 of 2, `ALL` needs 2\n",
            "log        from 0, committed to 3, written to 5: 2 not committed\n",
            "in sync, fenced",
            "4s 200ms",
            "900ms ago",
            "committing waits because:\n  - `b` has everything before 3 of 5: there is no connection to it",
        ] {
            assert!(text.contains(part), "{part:?} in\n{text}");
        }
    }

    #[test]
    fn a_replica_that_leaves_is_shown_with_what_that_waits_for() {
        let check = |coming: ExplainedReplica, expected: &str| {
            let leaving = ExplainedReplica { leaving: true, ..replica("a", None) };
            let text =
                ExplanationView::of(ExplainedPartition { replicas: vec![leaving, coming], ..explained() }).text();
            assert!(text.contains(&format!("\nmoving     `a` will not keep it any more when {expected}\n")), "{text}");
        };
        check(replica("c", None), "another leads");
        let coming = ExplainedReplica { in_sync: false, ..replica("c", None) };
        check(coming.clone(), "`c` is in sync");
        check(ExplainedReplica { fenced: true, ..coming }, "`c`, of which nothing is heard, is in sync");
        assert!(!ExplanationView::of(explained()).text().contains("moving"));
    }

    #[test]
    fn a_partition_that_waits_for_nothing_says_so() {
        let view = ExplanationView::of(ExplainedPartition { waits_for: Vec::new(), ..explained() });
        assert_eq!(view.conclusion(), "committing waits for nothing: everything written is committed");
        let without_leader = ExplainedPartition { waits_for: Vec::new(), log: None, ..explained() };
        assert_eq!(ExplanationView::of(without_leader).conclusion(), "nothing is wrong with what is agreed on");
    }

    #[test]
    fn damage_and_failed_files_are_shown_of_replicas_that_answered() {
        assert!(!ExplanationView::of(explained()).text().contains("files"));
        let storage = ReplicaStorage {
            offline: Some("sync failed".to_owned()),
            damaged: vec![Offset::new(2)..Offset::new(4)],
            damaged_range_count: 1,
        };
        let text = ExplanationView::of(ExplainedPartition { storage, ..explained() }).text();
        let expected = "\nfiles      at `a`, offline: sync failed; damaged: offsets 2 to 3 cannot be read\n";
        assert!(text.contains(expected), "{text}");
        let storage = Some(ReplicaStorage { offline: Some("x".to_owned()), ..ReplicaStorage::default() });
        let other = ExplainedReplica { storage, ..replica("b", None) };
        let text = ExplanationView::of(ExplainedPartition { replicas: vec![other], ..explained() }).text();
        assert!(text.contains("\nfiles      at `b`, offline: x\n"), "{text}");
    }

    #[test]
    fn what_is_missing_is_counted_from_the_leaders_end() {
        let view = ExplanationView::of(explained());
        assert_eq!(view.replicas.iter().map(|replica| replica.missing).collect::<Vec<_>>(), [Some(0), Some(2)]);
    }
}

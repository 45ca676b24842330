//! Records changes of the cluster that are to be published as activity events.

use crate::cluster_event::{ClusterEvent, ReassignedPartitions};
use crate::cluster_state::ClusterState;
use crate::command::Command;
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{
    Activity, ActivityBacklog, ActivityEvent, BrokerChange, REASSIGNED_NAMED_MAX, ReassignedPartition, Streams,
};

impl ClusterState {
    /// Starts or stops recording activity. Stopping drops what was recorded.
    pub(crate) fn record_activity(&mut self, is_recorded: bool) -> Result<Vec<ClusterEvent>, Rejection> {
        match (is_recorded, &self.activity) {
            (true, Some(_)) | (false, None) => return Err(Rejection::Stale),
            (true, None) => self.activity = Some(ActivityBacklog::default()),
            (false, Some(_)) => self.activity = None,
        }
        Ok(Vec::new())
    }

    /// Drops the activity up to `index`, which is published.
    pub(crate) fn pass_activity(&mut self, index: LogIndex) -> Result<Vec<ClusterEvent>, Rejection> {
        self.activity.as_mut().ok_or(Rejection::Stale)?.pass(index);
        Ok(Vec::new())
    }

    /// Records what the command at `index` changed. The events do not say what a consumer did, so the caller passes
    /// it in `of_consumer`.
    pub(crate) fn note_activity(&mut self, index: LogIndex, of_consumer: Option<Activity>, events: &[ClusterEvent]) {
        let Some(backlog) = &mut self.activity else { return };
        // A command has one activity. A stream that is replaced must not seem to be gone.
        let created = events.iter().filter(|event| matches!(event, ClusterEvent::StreamCreated(_)));
        let activity =
            of_consumer.or_else(|| created.chain(events).find_map(|event| activity_of(event, &self.streams)));
        let reassigned = events.iter().filter_map(|event| match event {
            ClusterEvent::PartitionsReassigned(reassigned) => Some(reassigned),
            _ => None,
        });
        let count: usize = reassigned.clone().map(|reassigned| reassigned.partitions.len()).sum();
        if activity.is_none() && count == 0 {
            return;
        }
        let reassigned: Vec<_> = reassigned.flat_map(each_partition).take(REASSIGNED_NAMED_MAX).collect();
        backlog.push(ActivityEvent {
            index,
            activity: activity.unwrap_or(Activity::PartitionsReassigned),
            reassigned_unnamed: u32::try_from(count.saturating_sub(reassigned.len())).unwrap_or(u32::MAX),
            reassigned,
            missed: 0,
        });
    }
}

/// What a consumer does with this command. `None` for commands that do not come from a consumer.
pub(crate) fn activity_of_consumer(command: &Command) -> Option<Activity> {
    match command {
        Command::JoinGroup(join) => Some(Activity::ConsumerJoined {
            group: join.group.clone(),
            consumer: join.consumer.clone(),
            streams: join.streams.iter().cloned().collect(),
        }),
        Command::LeaveGroup(leave) => Some(Activity::ConsumerLeft {
            group: leave.group.clone(),
            consumer: leave.consumer.clone(),
            expired: leave.silent_at.is_some(),
        }),
        _ => None,
    }
}

fn activity_of(event: &ClusterEvent, streams: &Streams) -> Option<Activity> {
    let of_broker = |broker, change| Some(Activity::BrokerChanged { broker, change });
    match event {
        ClusterEvent::StreamCreated(stream) => Some(Activity::StreamCreated {
            stream: stream.name.clone(),
            partitions: u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX),
        }),
        ClusterEvent::StreamDeleted(stream) => Some(Activity::StreamDeleted { stream: stream.name.clone() }),
        ClusterEvent::PartitionsPaused(paused) => Some(Activity::PartitionsPaused {
            stream: paused.name.clone(),
            partitions: paused.partitions.clone(),
            resume_all: streams.get(paused.name.as_str()).is_some_and(|stream| stream.resume_all),
        }),
        ClusterEvent::PartitionsResumed(resumed) => {
            Some(Activity::PartitionsResumed { stream: resumed.name.clone(), partitions: resumed.partitions.clone() })
        }
        ClusterEvent::ReadonlyChanged { partitions, readonly } => Some(Activity::ReadonlyChanged {
            stream: partitions.name.clone(),
            partitions: partitions.partitions.clone(),
            readonly: *readonly,
        }),
        ClusterEvent::BrokerRegistered { id, .. } => of_broker(id.clone(), BrokerChange::Started),
        ClusterEvent::BrokerUnfenced(id) => of_broker(id.clone(), BrokerChange::Serving),
        ClusterEvent::BrokerFenced(id) => of_broker(id.clone(), BrokerChange::Left),
        ClusterEvent::BrokerRemoved(id) => of_broker(id.clone(), BrokerChange::Removed),
        // The event lists the reassigned partitions themselves. The other changes are internal.
        ClusterEvent::PartitionsReassigned(_)
        | ClusterEvent::PartitionTrimmed(_)
        | ClusterEvent::PartitionsArchived(_)
        | ClusterEvent::OffsetsHidden(_)
        | ClusterEvent::SettingsAgreed(_)
        | ClusterEvent::StreamAltered(_)
        | ClusterEvent::PartitionsAdded(_)
        | ClusterEvent::NodeChanged { .. }
        | ClusterEvent::NodeRemoved { .. }
        | ClusterEvent::FeatureLevelRaised(_)
        | ClusterEvent::GroupChanged(_)
        | ClusterEvent::Replaced => None,
    }
}

fn each_partition(reassigned: &ReassignedPartitions) -> impl Iterator<Item = ReassignedPartition> + '_ {
    reassigned.partitions.iter().map(|(id, partition)| ReassignedPartition {
        stream: reassigned.name.clone(),
        partition: *id,
        leader: partition.leader.clone(),
        leader_epoch: partition.leader_epoch,
        in_sync: partition.isr.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::testing::Cluster;
    use crate::command::ChangeInSync;
    use crate::test_commands::*;

    /// Checks what waits to be published, written as `index: what happened, partition: leader / in-sync replicas`.
    #[track_caller]
    fn check(cluster: &Cluster, expected: &[&str]) {
        let waiting = cluster.state.activity().into_iter().flat_map(ActivityBacklog::iter).map(|event| {
            let reassigned = event.reassigned.iter().map(|partition| {
                let leader = partition.leader.as_ref().map_or("-", |id| id.as_str());
                let in_sync: Vec<_> = partition.in_sync.iter().map(|id| id.as_str()).collect();
                format!(", {}{}: {leader} / {}", partition.stream, partition.partition, in_sync.join(" "))
            });
            format!("{}: {}{}", event.index, short(&event.activity), reassigned.collect::<String>())
        });
        assert_eq!(waiting.collect::<Vec<_>>(), expected);
    }

    fn short(activity: &Activity) -> String {
        let numbers = |partitions: &[liftbridge_types::PartitionId]| {
            partitions.iter().map(|id| format!(" {id}")).collect::<String>()
        };
        match activity {
            Activity::StreamCreated { stream, partitions } => format!("{stream} of {partitions}"),
            Activity::StreamDeleted { stream } => format!("no {stream}"),
            Activity::PartitionsPaused { stream, partitions, resume_all } => {
                format!("paused {stream}{} {resume_all}", numbers(partitions))
            }
            Activity::PartitionsResumed { stream, partitions } => format!("resumed {stream}{}", numbers(partitions)),
            Activity::ReadonlyChanged { stream, partitions, readonly } => {
                format!("readonly {stream}{} {readonly}", numbers(partitions))
            }
            Activity::ConsumerJoined { group, consumer, streams } => {
                format!("{consumer} in {group} reads {}", streams.len())
            }
            Activity::ConsumerLeft { group, consumer, expired } => format!("{consumer} not in {group} {expired}"),
            Activity::BrokerChanged { broker, change } => format!("{broker} {change:?}"),
            Activity::PartitionsReassigned => "moved".to_owned(),
        }
    }

    /// Two servers that record activity from now on. The last index is 6.
    fn recorded() -> Cluster {
        let mut cluster = Cluster::of(2);
        assert_eq!(cluster.apply(Command::RecordActivity(true)), Ok(Vec::new()));
        cluster
    }

    #[test]
    fn events_of_streams_and_groups_wait_in_order() {
        let mut cluster = recorded();
        cluster.create("s", 2, 1);
        cluster.done(pause("s", &[1], true, 1));
        cluster.done(pause("s", &[1], true, 2));
        cluster.done(resume("s", &[1], 3));
        cluster.done(set_readonly("s", &[0], true, 4));
        cluster.done(join("g", "c", &["s"]));
        cluster.done(leave("g", "c", Some(100)));
        cluster.apply(leave("g", "d", None)).unwrap_err();
        cluster.done(delete("s"));
        check(
            &cluster,
            &[
                "7: s of 2",
                "8: paused s 1 true",
                "10: resumed s 1",
                "11: readonly s 0 true",
                "12: c in g reads 1",
                "13: c not in g true",
                "15: no s",
            ],
        );
        cluster.done(Command::PassActivity(LogIndex::new(13)));
        check(&cluster, &["15: no s"]);
    }

    #[test]
    fn a_broker_that_goes_is_told_with_the_partitions_it_leaves() {
        let mut cluster = recorded();
        cluster.create_committing_alone("s", 2);
        cluster.fence("1");
        let in_sync = cluster.in_sync("s", 0, &["2"]);
        cluster.unfence("1");
        let both = ChangeInSync { in_sync: vec![cluster.life("2"), cluster.life("1")], ..in_sync };
        cluster.done(Command::ChangeInSync(both));
        check(&cluster, &["7: s of 1", "8: 1 Left, s0: 2 / 2", "9: 1 Serving", "10: moved, s0: 2 / 1 2"]);
    }

    #[test]
    fn nothing_is_noted_unless_it_is_to_be_published() {
        let mut cluster = Cluster::of(1);
        cluster.create("s", 1, 1);
        assert_eq!(cluster.apply(Command::PassActivity(LogIndex::new(1))), Err(Rejection::Stale));
        cluster.done(Command::RecordActivity(true));
        assert_eq!(cluster.apply(Command::RecordActivity(true)), Err(Rejection::Stale));
        cluster.create("t", 1, 1);
        cluster.done(Command::RecordActivity(false));
        assert_eq!(cluster.state.activity(), None);
    }

    #[test]
    fn an_event_names_so_many_partitions_and_counts_the_others() {
        let mut cluster = recorded();
        cluster.done(create("s", 1500, crate::ReplicaCount::Exactly(2)));
        cluster.fence("2");
        let last = cluster.state.activity().unwrap().iter().last().unwrap();
        assert_eq!((last.reassigned.len(), last.reassigned_unnamed), (REASSIGNED_NAMED_MAX, 500));
    }
}

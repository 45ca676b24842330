//! Makes this process the only bridge for one topic, and keeps its checkpoints.
//!
//! The checkpoints are the offsets of a group in the target. The bridge is the only static member of that group, so a
//! process that starts takes the place of the former one, whose commits are refused from then on.

use bytes::Bytes;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::join_group::{self, JoinGroupRequestProtocol};
use liftbridge_kafka_codec::messages::leave_group::{self, MemberIdentity};
use liftbridge_kafka_codec::messages::sync_group;
use liftbridge_types::BRIDGE_GROUP_PREFIX;
use liftbridge_types::HostPort;
use tokio::sync::Mutex;

use crate::checkpoint::Checkpoint;
use crate::client::Cluster;
use crate::group_offsets::{Membership, Offset, commit_offsets, fetch_offsets};
use crate::progress::Run;
use crate::trouble::Trouble;

const NAME: &str = "liftbridge-bridge";
/// A commit counts as a heartbeat. The longest session that brokers allow by default is 30 minutes.
const SESSION_TIMEOUT_MS: i32 = 5 * 60 * 1000;
const REBALANCE_TIMEOUT_MS: i32 = 10_000;

#[derive(Debug)]
pub(crate) struct Lease {
    group: String,
    /// The topic in the target.
    topic: String,
    membership: Mutex<Option<Membership>>,
}

/// The group for a topic in the target. A mirror has one source. Another topic may have one in each cluster.
pub(crate) fn group_name(topic: &str, source_cluster: Option<&str>) -> String {
    source_cluster.map_or_else(
        || format!("{BRIDGE_GROUP_PREFIX}{topic}"),
        |cluster| format!("{BRIDGE_GROUP_PREFIX}{topic}.from.{cluster}"),
    )
}

/// The checkpoints that a group has for a topic, by partition.
pub(crate) async fn checkpoints(
    cluster: &Cluster,
    group: &str,
    topic: &str,
) -> Result<Vec<(i32, Checkpoint)>, Trouble> {
    let unreadable =
        || Trouble::lasting(format!("the offsets of the group `{group}` are not those of this version of the bridge"));
    let own = fetch_offsets(cluster, group).await?.into_iter().filter(|it| it.topic == topic);
    own.map(|it| Ok((it.partition, Checkpoint::parse(it.offset, &it.metadata).ok_or_else(unreadable)?))).collect()
}

impl Lease {
    pub(crate) fn new(group: String, topic: String) -> Self {
        Self { group, topic, membership: Mutex::default() }
    }

    /// Joins the group unless this process is its member. Returns the checkpoint of a partition as it is afterwards.
    pub(crate) async fn take(
        &self,
        target: &Cluster,
        partition: i32,
    ) -> Result<(Held<'_>, Option<Checkpoint>), Trouble> {
        let coordinator = target.coordinator(&self.group).await?;
        let membership = {
            let mut known = self.membership.lock().await;
            match &*known {
                Some(membership) => membership.clone(),
                None => known.insert(self.join(target, &coordinator).await?).clone(),
            }
        };
        let own = checkpoints(target, &self.group, &self.topic).await?.into_iter().find(|(of, _)| *of == partition);
        Ok((Held { lease: self, coordinator, membership, partition }, own.map(|(_, checkpoint)| checkpoint)))
    }

    async fn join(&self, target: &Cluster, coordinator: &HostPort) -> Result<Membership, Trouble> {
        let (group_id, group_instance_id) = (self.group.clone(), Some(NAME.to_owned()));
        let join = join_group::Request {
            group_id: group_id.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            group_instance_id: group_instance_id.clone(),
            protocol_type: NAME.to_owned(),
            protocols: vec![JoinGroupRequestProtocol { name: NAME.to_owned(), metadata: Bytes::new() }],
            ..Default::default()
        };
        let join_group::Response { error_code, member_id, generation_id, .. } = target.call(coordinator, &join).await?;
        Trouble::check(&format!("join the group `{group_id}`"), error_code, None)?;
        let sync = sync_group::Request {
            group_id,
            generation_id,
            member_id,
            group_instance_id,
            protocol_type: Some(NAME.to_owned()),
            protocol_name: Some(NAME.to_owned()),
            assignments: Vec::new(),
        };
        Trouble::check(
            &format!("join the group `{}`", self.group),
            target.call(coordinator, &sync).await?.error_code,
            None,
        )?;
        Ok(Membership { member_id: sync.member_id, instance_id: sync.group_instance_id, generation: generation_id })
    }

    /// Marks the checkpoints as finished and leaves the group. The target removes the group after its retention.
    /// `mirror_end` has the offset at which a partition ends, if it is a mirror.
    pub(crate) async fn end(&self, target: &Cluster, mirror_end: impl Fn(i32) -> Option<i64>) -> Result<(), Trouble> {
        for (partition, checkpoint) in checkpoints(target, &self.group, &self.topic).await? {
            let (held, _) = self.take(target, partition).await?;
            let whole = |end| Run { source: checkpoint.next..end, target: checkpoint.next..end };
            let run = mirror_end(partition).map(whole).or(checkpoint.run);
            held.store(target, &Checkpoint { is_finished: true, run, ..checkpoint }).await?;
        }
        let members = vec![MemberIdentity { group_instance_id: Some(NAME.to_owned()), ..Default::default() }];
        let leave = leave_group::Request { group_id: self.group.clone(), members, ..Default::default() };
        target.call(&target.coordinator(&self.group).await?, &leave).await.map(drop)
    }
}

/// The right to write the checkpoint of one partition.
#[derive(Debug)]
pub(crate) struct Held<'a> {
    lease: &'a Lease,
    coordinator: HostPort,
    membership: Membership,
    partition: i32,
}

impl Held<'_> {
    pub(crate) async fn store(&self, target: &Cluster, checkpoint: &Checkpoint) -> Result<(), Trouble> {
        let Self { lease, coordinator, membership, partition } = self;
        let offset = Offset {
            topic: lease.topic.clone(),
            partition: *partition,
            offset: checkpoint.next,
            metadata: checkpoint.text(),
        };
        let Err(trouble) = commit_offsets(target, coordinator, &lease.group, membership, vec![offset]).await else {
            return Ok(());
        };
        let mut known = lease.membership.lock().await;
        let is_current = known.as_ref() == Some(membership);
        Err(match trouble.code {
            Some(ErrorCode::FENCED_INSTANCE_ID) if is_current => {
                Trouble::lasting("another bridge has begun to copy this topic")
            }
            Some(
                ErrorCode::FENCED_INSTANCE_ID
                | ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::ILLEGAL_GENERATION
                | ErrorCode::REBALANCE_IN_PROGRESS,
            ) => {
                known.take_if(|_| is_current);
                Trouble::passing(trouble)
            }
            _ => trouble,
        })
    }
}

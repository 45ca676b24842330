//! The members of the share groups that this server coordinates. Each is assigned all partitions of its topics, so no
//! member waits for another.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_pool::Claim;
use liftbridge_types::StreamId;
use tokio::time::Instant;

/// The memory of a member besides its texts, and that of each of its topics besides its name.
const MEMBER_BYTES: usize = 512;
const TOPIC_BYTES: usize = 48;
/// How often silent members of all groups are looked for.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// A topic with the number of its partitions.
pub(crate) type AssignedTopic = (StreamId, i32);

#[derive(Debug, Default)]
pub(crate) struct Members {
    groups: BTreeMap<String, Group>,
    swept_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) epoch: i32,
    pub(crate) members: BTreeMap<String, Member>,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) epoch: i32,
    /// It passes too, because the answer with the present one may be lost.
    previous_epoch: i32,
    pub(crate) beat: Heartbeat,
    _memory: Claim,
}

/// What the last heartbeat of a member has said, and what follows from it.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeat {
    pub(crate) client_id: String,
    pub(crate) host: String,
    pub(crate) rack_id: Option<String>,
    pub(crate) topics: Vec<String>,
    pub(crate) assigned: Vec<AssignedTopic>,
    pub(crate) session_deadline: Instant,
}

impl Heartbeat {
    pub(crate) fn bytes(&self) -> usize {
        let texts = self.client_id.len() + self.host.len() + self.rack_id.as_ref().map_or(0, String::len);
        MEMBER_BYTES + texts + self.topics.iter().map(|topic| TOPIC_BYTES + topic.len()).sum::<usize>()
    }
}

/// The answer to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatResult {
    pub(crate) epoch: i32,
    /// Whether the member may not know its assignment.
    pub(crate) needs_assignment: bool,
}

impl Members {
    /// A group that has members.
    pub(crate) fn group(&mut self, id: &str, now: Instant) -> Option<&Group> {
        if self.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            self.swept_at = Some(now);
            self.groups.retain(|_, group| {
                group.members.retain(|_, member| now < member.beat.session_deadline);
                !group.members.is_empty()
            });
        }
        self.groups.get(id).filter(|group| !group.members.is_empty())
    }

    /// A member that has this epoch.
    pub(crate) fn member(&mut self, group: &str, id: &str, epoch: i32, now: Instant) -> Result<&Member, ErrorCode> {
        let member =
            self.group(group, now).and_then(|group| group.members.get(id)).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if epoch != member.epoch && epoch != member.previous_epoch {
            return Err(ErrorCode::FENCED_MEMBER_EPOCH);
        }
        Ok(member)
    }

    /// Takes a heartbeat whose epoch is checked. One with the epoch 0 joins.
    pub(crate) fn apply_heartbeat(
        &mut self,
        group: &str,
        id: &str,
        epoch: i32,
        beat: Heartbeat,
        memory: Claim,
    ) -> HeartbeatResult {
        let group = self.groups.entry(group.to_owned()).or_default();
        let before = group.members.remove(id);
        let (present, previous_epoch) = match before {
            Some(before) if (1..=before.epoch).contains(&epoch) && before.beat.assigned == beat.assigned => {
                (before.epoch, before.previous_epoch)
            }
            _ => {
                // A member may bring its epoch from another cluster, and that must not fall.
                group.epoch = group.epoch.max(epoch).checked_add(1).unwrap_or(1);
                (group.epoch, epoch)
            }
        };
        group.members.insert(id.to_owned(), Member { epoch: present, previous_epoch, beat, _memory: memory });
        HeartbeatResult { epoch: present, needs_assignment: present != epoch }
    }

    pub(crate) fn leave(&mut self, group: &str, id: &str) -> Result<(), ErrorCode> {
        let left = self.groups.get_mut(group).and_then(|group| group.members.remove(id));
        left.map(drop).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share_groups::ShareGroups;

    #[test]
    fn a_member_learns_of_added_partitions_even_if_an_answer_is_lost_and_ends_when_it_is_silent() {
        let groups = ShareGroups::new();
        let mut members = Members::default();
        let now = Instant::now();
        let mut apply_heartbeat = |epoch, partitions| {
            let beat = Heartbeat {
                client_id: String::new(),
                host: String::new(),
                rack_id: None,
                topics: Vec::new(),
                assigned: vec![(StreamId::new(1), partitions)],
                session_deadline: now + Duration::from_secs(45),
            };
            let HeartbeatResult { epoch, needs_assignment } =
                members.apply_heartbeat("g", "m", epoch, beat, groups.memory.try_take(None, 1).unwrap());
            (epoch, needs_assignment)
        };
        assert_eq!(
            [
                apply_heartbeat(0, 1),
                apply_heartbeat(1, 1),
                apply_heartbeat(1, 2),
                apply_heartbeat(1, 2),
                apply_heartbeat(2, 2)
            ],
            [(1, true), (1, false), (2, true), (2, true), (2, false)]
        );
        assert_eq!(members.member("g", "m", 3, now).err(), Some(ErrorCode::FENCED_MEMBER_EPOCH));
        assert_eq!(
            members.member("g", "m", 2, now + Duration::from_secs(45)).err(),
            Some(ErrorCode::UNKNOWN_MEMBER_ID)
        );
        assert_eq!(groups.memory.used(), 0);
    }
}

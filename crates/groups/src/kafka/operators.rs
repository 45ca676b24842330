//! Kafka's groups for operators and restores.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_auth::Owner;
use liftbridge_commitlog::kafka_time;
use liftbridge_coordinator::CoordinatorError;
use liftbridge_kafka_codec::{ErrorCode, consumer_protocol};
use liftbridge_metadata_raft::Stream;
use liftbridge_partition::classes;
use liftbridge_types::internal_streams::GROUPS_OF_KAFKA;
use liftbridge_types::{Message, Offset, StreamId, Timestamp};
use thiserror::Error;

use super::group::{Group, Member};
use super::record::{Committed, GroupRecord, KeptOffset};
use super::state::{Groups, OffsetChange};
use crate::view::{GroupView, MemberView};
use crate::{CopiedPosition, Transaction};

/// A group of Kafka's clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaGroup {
    /// Its id.
    pub id: String,
    /// Its state, as Kafka names it.
    pub state: &'static str,
    /// The number of its completed rebalances, or its epoch.
    pub generation: i32,
    /// The number of its members.
    pub member_count: usize,
    /// Its members and offsets. Empty in a list of groups.
    pub view: GroupView,
}

/// Set or delete offsets of a group without members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveKafkaGroup {
    /// The group. It need not exist.
    pub group: String,
    /// Of several moves in one partition, the last one counts.
    pub moves: Vec<KafkaMove>,
}

/// Where a group goes on in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaMove {
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: i32,
    /// The next message to read. `None` deletes the group's offset.
    pub offset: Option<Offset>,
}

/// Changes that no member has asked for, for the coordinator of one partition of `__kafka_groups`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaOffsetChanges {
    /// The partition that has all the groups.
    pub groups_partition: i32,
    /// Where the offsets come from.
    pub source: OffsetSource,
    /// The changes.
    pub changes: Vec<KafkaOffsetChange>,
    /// The owner of the new offsets. A restore has none.
    pub owner: Option<Owner>,
}

/// Where offsets come from that no member has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OffsetSource {
    /// An operator moves the group.
    Operator,
    /// A backup. Its groups may have members, which wait for the offsets.
    Backup,
    /// A link copies them.
    Link(CopiedPosition),
}

/// The new offset of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaOffsetChange {
    /// The group.
    pub group: String,
    /// The name of the stream.
    pub stream: String,
    /// Its id.
    pub stream_id: StreamId,
    /// The partition.
    pub partition: i32,
    /// The next offset to read. `None` deletes it.
    pub offset: Option<i64>,
    /// The text that a client has stored with the offset.
    pub metadata: String,
}

/// Why Kafka's groups are not known, or not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KafkaGroupsError {
    /// Another server leads the partition.
    #[error("this server does not lead that partition of `__kafka_groups`")]
    NotLeader,
    /// This server is reading the partition.
    #[error("the groups are being loaded: try again in a moment")]
    Loading,
    /// No server has answered as the coordinator in time. The change may have been made.
    #[error("the coordinator of the group does not answer: see `cluster health` for `__kafka_groups`, and try again")]
    NoCoordinator,
    /// The coordinator's release takes changes only from Kafka's clients.
    #[error("the server that coordinates the group is too old for this: upgrade it, or use `kafka-consumer-groups`")]
    OldCoordinator,
    /// The members would not notice the change.
    #[error("the group has members: stop them first")]
    HasMembers,
    /// The groups of the partition take all the memory that they may, or that this user may.
    #[error("the coordinator has no room for more offsets of this user: delete groups that are no longer used")]
    Full,
    /// A move names a partition that does not exist.
    #[error("there is no such stream or partition")]
    NoPartition,
    /// The id is empty or too long.
    #[error("the id of a Kafka group has 1 to {KAFKA_GROUP_BYTES_MAX} bytes")]
    IllegalId,
    /// An earlier release let a user create a stream with the name of the groups' stream.
    #[error(
        "a user has created the stream `__kafka_groups`: delete it, because Kafka's groups need the name. \
         But if it was the internal stream until its replicas were changed, keep it and finalize the upgrade"
    )]
    Taken,
}

classes!(KafkaGroupsError {
    Self::NotLeader => NotLeader.because("not-leader"),
    Self::Loading => Unavailable.because("loading"),
    Self::NoCoordinator => Unavailable.because("no-coordinator"),
    Self::OldCoordinator => Unsupported.because("old-coordinator"),
    Self::HasMembers => WrongState.because("has-members"),
    Self::Full => Full.because("too-many-offsets"),
    Self::NoPartition => NotFound.because("no-partition"),
    Self::IllegalId => BadName.because("bad-group"),
    Self::Taken => WrongState.because("name-taken"),
});

/// The longest id of a group. The record of each offset repeats it.
pub const KAFKA_GROUP_BYTES_MAX: usize = 1024;

impl From<CoordinatorError> for KafkaGroupsError {
    fn from(error: CoordinatorError) -> Self {
        if error == CoordinatorError::NotLeader { Self::NotLeader } else { Self::Loading }
    }
}

fn counts(topic: &str, committed: &Committed, id_of: impl Fn(&str) -> Option<StreamId>) -> bool {
    id_of(topic).is_some_and(|id| id.get() == committed.stream_id.cast_unsigned())
}

impl Groups {
    /// Makes changes that no member has asked for. The offsets count as committed now. `id_of` finds the stream that
    /// has a name.
    ///
    /// # Errors
    /// When an operator's change is not possible. Then none is made.
    pub fn change_offsets(
        &mut self,
        KafkaOffsetChanges { source, changes, owner, .. }: KafkaOffsetChanges,
        id_of: impl Fn(&str) -> Option<StreamId>,
    ) -> Result<(), KafkaGroupsError> {
        let changes = Vec::from_iter(changes.into_iter().map(OffsetChange::from));
        let copy = match &source {
            OffsetSource::Operator => None,
            OffsetSource::Link(copy) => Some(copy),
            OffsetSource::Backup => {
                self.store_offsets(changes);
                return Ok(());
            }
        };
        self.move_offsets(changes, owner.as_ref(), copy, |topic, it| counts(topic, it, &id_of)).map_err(|code| {
            match code {
                ErrorCode::NON_EMPTY_GROUP => KafkaGroupsError::HasMembers,
                _ => KafkaGroupsError::Full,
            }
        })
    }
}

impl Group {
    /// The group without its members and offsets.
    pub fn summary(&self) -> KafkaGroup {
        let (id, state, member_count) =
            (self.id.clone(), self.phase.name(), self.members.len() + self.consumers.members.len());
        KafkaGroup { id, state, generation: self.generation, member_count, view: GroupView::default() }
    }

    /// The group with its members, and with its offsets in the streams that `id_of` finds.
    pub fn details(&self, id_of: impl Fn(&str) -> Option<StreamId>) -> KafkaGroup {
        let member = |(id, member): (&String, &Member)| match self.protocol_type == consumer_protocol::PROTOCOL_TYPE {
            true => {
                let streams = member.metadata(self.protocol.as_deref()).and_then(consumer_protocol::subscribed_topics);
                let partitions = consumer_protocol::assigned_partitions(&member.assignment);
                MemberView { id: id.clone(), streams: streams.unwrap_or_default(), partitions }
            }
            false => MemberView { id: id.clone(), ..MemberView::default() },
        };
        let mut view = GroupView { members: self.members.iter().map(member).collect(), ..GroupView::default() };
        view.members.extend(self.consumers.members.values().map(|member| MemberView {
            id: member.profile.id.clone(),
            streams: member.profile.topic_names().into_iter().map(str::to_owned).collect(),
            partitions: member.named_partitions(),
        }));
        view.members.sort_unstable_by(|left, right| left.id.cmp(&right.id));
        for ((topic, partition), kept) in self.offsets_in(id_of) {
            view.place(topic, *partition, kept.committed.offset);
        }
        KafkaGroup { view, ..self.summary() }
    }

    /// The transactions of its pending offsets, by the name of each stream that `id_of` finds.
    pub fn transactions_in(&self, id_of: impl Fn(&str) -> Option<StreamId>) -> BTreeMap<&str, BTreeSet<Transaction>> {
        let mut found = BTreeMap::<_, BTreeSet<_>>::new();
        for ((topic, _), all) in &self.pending {
            for pending in all.iter().filter(|pending| counts(topic, &pending.kept.committed, &id_of)) {
                found.entry(topic.as_str()).or_default().insert(pending.transaction);
            }
        }
        found
    }

    /// Its offsets in the streams that `id_of` finds.
    pub fn offsets_in(
        &self,
        id_of: impl Fn(&str) -> Option<StreamId>,
    ) -> impl Iterator<Item = (&(String, i32), &KeptOffset)> {
        self.offsets.iter().filter(move |((topic, _), kept)| counts(topic, &kept.committed, &id_of))
    }
}

impl KafkaOffsetChange {
    /// The offset in a record of `__kafka_groups`. `None` if the record is of another kind, or a deletion.
    pub fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        let GroupRecord::Offset(group, (stream, partition), Some(it)) = GroupRecord::decode(key, value).ok()?? else {
            return None;
        };
        let stream_id = StreamId::new(it.stream_id.cast_unsigned());
        Some(Self { group, stream, stream_id, partition, offset: Some(it.offset), metadata: it.metadata })
    }

    /// The record of the change, if it is made `at` this time.
    pub fn encode(self, at: Timestamp) -> Message {
        let OffsetChange { group, place, committed } = self.into();
        GroupRecord::Offset(group, place, committed.map(|it| Committed { at: kafka_time(at), ..it })).encode()
    }
}

impl From<KafkaOffsetChange> for OffsetChange {
    /// The offset gets no leader epoch: an operator knows none, and those of another cluster mean nothing here.
    fn from(KafkaOffsetChange { group, stream, stream_id, partition, offset, metadata }: KafkaOffsetChange) -> Self {
        let stream_id = stream_id.get().cast_signed();
        let committed = offset.map(|offset| Committed { stream_id, offset, leader_epoch: -1, metadata, at: 0 });
        Self { group, place: (stream, partition), committed }
    }
}

/// The partition of `__kafka_groups` that has a group. Stored groups rely on it, and so does `liftbridge-client`.
pub fn partition_of_kafka_group(id: &str, stream: &Stream) -> i32 {
    // An earlier release could add partitions to the stream, and no group has ever been stored in them.
    let count = u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX).min(GROUPS_OF_KAFKA.partitions);
    crc32fast::hash(id.as_bytes()).checked_rem(count).unwrap_or_default().cast_signed()
}

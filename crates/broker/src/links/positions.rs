//! The positions of groups, cursors and queues, in one form for a link.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use liftbridge_auth::Authorized;
use liftbridge_commitlog::kafka_offset;
use liftbridge_groups::PositionCopy;
use liftbridge_groups::cursors::{CursorName, Cursors, KeptCursor, SetCursor};
use liftbridge_groups::kafka::{
    Group, Groups, KafkaGroup, KafkaOffsetChange, KafkaOffsetChanges, OffsetSource, partition_of_kafka_group,
};
use liftbridge_metadata_raft::{Queue, QueueOwner, QueuedStream, Stream};
use liftbridge_types::{BrokerId, GroupId, KAFKA_GROUPS, Offset, StreamId, group_of_cursor};

use super::queue_states::{CopiedState, StateSummary};
use crate::broker::LinkCalls;
use crate::errors::LinkError;
use crate::queues::rights_for_copies;
use crate::streams::CURSORS;

/// So many positions are on their way at once.
const STORE_BATCH_MAX: usize = 256;
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(3);

/// Who keeps a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PositionKind {
    /// A cursor. Liftbridge's own groups have cursors, too.
    Cursor,
    /// A group of Kafka's clients.
    Kafka,
    /// A queue. Its position is its oldest message that is not done.
    Queue,
}

/// One group, cursor or queue in one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Positions {
    /// Its kind.
    pub kind: PositionKind,
    /// Its name.
    pub name: String,
    /// The stream.
    pub stream: String,
    /// By partition, with the meaning that the kind gives them.
    pub offsets: BTreeMap<u32, i64>,
    /// The texts that Kafka's clients have stored with their offsets, by partition. None is empty.
    pub texts: BTreeMap<u32, String>,
    /// Whether it has worked in this cluster. Otherwise a link or a restore has stored all its positions.
    pub is_own: bool,
    /// Whether clients are at work.
    pub has_members: bool,
    /// Only for a queue.
    pub queue: QueueDefinition,
}

/// What a link has to know of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueDefinition {
    /// What was set.
    pub settings: BTreeMap<String, String>,
    /// See [`Queue::is_share_group`].
    pub is_share_group: bool,
    /// See [`Queue::has_kafka_defaults`].
    pub has_kafka_defaults: bool,
    /// The states that are worth a copy. These stay in their cluster.
    pub summaries: Vec<StateSummary>,
    /// By partition. Empty unless a mirror has asked for them.
    pub states: BTreeMap<u32, CopiedState>,
}

impl QueueDefinition {
    pub(crate) fn of(queue: &Queue) -> Self {
        Self {
            settings: queue.texts().clone(),
            is_share_group: queue.is_share_group,
            has_kafka_defaults: queue.has_kafka_defaults(),
            ..Self::default()
        }
    }

    /// Whether it is ordered or paused. A queue does not store the defaults of these settings.
    pub fn needs_delays_level(&self) -> bool {
        self.settings.contains_key("order") || self.settings.contains_key("paused")
    }
}

impl Positions {
    /// Without any position.
    pub fn new(kind: PositionKind, name: String, stream: String) -> Self {
        Self {
            kind,
            name,
            stream,
            offsets: BTreeMap::new(),
            texts: BTreeMap::new(),
            is_own: false,
            has_members: false,
            queue: QueueDefinition::default(),
        }
    }
}

/// One entry for each stream that the group reads.
fn of_kafka_group(group: &Group, id_of: impl Fn(&str) -> Option<StreamId>) -> Vec<Positions> {
    let KafkaGroup { id, member_count, view, .. } = group.details(&id_of);
    let mut all = BTreeMap::new();
    for stream in view.streams().into_iter().filter(|name| id_of(name).is_some()) {
        let none = Positions::new(PositionKind::Kafka, id.clone(), stream.to_owned());
        all.insert(stream, Positions { has_members: member_count > 0, ..none });
    }
    for ((stream, partition), kept) in group.offsets_in(&id_of) {
        let Some(positions) = all.get_mut(stream.as_str()) else { continue };
        let partition = partition.cast_unsigned();
        let text = &kept.committed.metadata;
        positions.offsets.insert(partition, kept.committed.offset);
        if !text.is_empty() {
            positions.texts.insert(partition, text.clone());
        }
        positions.is_own |= !kept.is_copy;
    }
    all.into_values().collect()
}

impl LinkCalls<'_> {
    /// The servers that keep cursors, or Kafka's groups.
    ///
    /// # Errors
    /// When some have no server now.
    pub fn position_coordinators(self) -> Result<BTreeSet<BrokerId>, LinkError> {
        let tables = [CURSORS.name, KAFKA_GROUPS].into_iter().filter(|name| self.broker.is_servers_stream(name));
        let tables = Vec::from_iter(tables.filter_map(|name| self.broker.agreed(name)));
        let leaders = tables.iter().flat_map(|table| &table.partitions).map(|partition| partition.leader.clone());
        leaders
            .collect::<Option<_>>()
            .ok_or_else(|| LinkError::unavailable("the positions of some groups have no leader"))
    }

    /// The positions in these streams that this server keeps. Queues are not among them.
    ///
    /// # Errors
    /// When it cannot read them all now.
    pub async fn local_positions(self, streams: &BTreeSet<String>) -> Result<Vec<Positions>, LinkError> {
        let local = &self.node.replicas.streams;
        let id_of = |name: &str| local.get(name).filter(|_| streams.contains(name)).map(|stream| stream.id);
        let mut all = Vec::new();
        let cursors = self.broker.agreed(CURSORS.name);
        let partitions = cursors.iter().flat_map(|table| table.numbered_partitions());
        let led =
            Vec::from_iter(partitions.filter(|(_, it)| it.leader.as_ref() == Some(self.broker.id())).map(|(id, _)| id));
        for partition in led {
            let found =
                self.broker.cursors().look(partition, |it: &Cursors| Vec::from_iter(it.in_streams(id_of))).await;
            for KeptCursor { name: CursorName { cursor, stream, partition }, position, is_copy } in
                found.map_err(LinkError::unavailable)?
            {
                let has_members =
                    group_of_cursor(&cursor).is_some_and(|id| self.state(|it| it.groups().get(id).is_some()));
                let offsets = [(partition.cast_unsigned(), position)].into();
                all.push(Positions {
                    offsets,
                    is_own: !is_copy,
                    has_members,
                    ..Positions::new(PositionKind::Cursor, cursor, stream)
                });
            }
        }

        for partition in self.broker.kafka().led_group_partitions() {
            let shard = self.broker.kafka().groups_in(partition).await.map_err(LinkError::unavailable)?;
            let found =
                shard.with(|it: &mut Groups| Vec::from_iter(it.iter().flat_map(|group| of_kafka_group(group, id_of))));
            all.extend(found.await.map_err(LinkError::unavailable)?);
        }
        Ok(all)
    }

    /// The positions of the queues in these streams. One that takes reports has none: its subscribers keep theirs.
    ///
    /// # Errors
    /// When their states cannot be read.
    pub async fn queue_positions(self, streams: &BTreeSet<String>) -> Result<Vec<Positions>, LinkError> {
        let mut all = Vec::new();
        let mut queues = self.broker.queues().all();
        queues.retain(|entry| {
            !entry.settings().reports && entry.streams.keys().any(|name| streams.contains(name.as_str()))
        });
        for queue in queues {
            let described = self.broker.queues().describe(&Authorized::internal(()), queue).await;
            let crate::queues::DescribedQueue { queue, workers, partitions, .. } =
                described.map_err(LinkError::unavailable)?;
            let by_stream = partitions.chunk_by(|one, next| one.stream == next.stream);
            all.extend(by_stream.filter(|own| streams.contains(own[0].stream.as_str())).map(|own| {
                Positions {
                    kind: PositionKind::Queue,
                    name: queue.name.to_string(),
                    stream: own[0].stream.to_string(),
                    offsets: own
                        .iter()
                        .map(|entry| {
                            (
                                entry.progress.head.id.stream_partition.partition.get(),
                                kafka_offset(entry.progress.oldest),
                            )
                        })
                        .collect(),
                    texts: BTreeMap::new(),
                    is_own: own.iter().any(|entry| entry.progress.head.totals.delivered > 0),
                    has_members: !workers.is_empty(),
                    queue: QueueDefinition {
                        summaries: own.iter().filter_map(|entry| StateSummary::of(&entry.progress)).collect(),
                        ..QueueDefinition::of(&queue)
                    },
                }
            }));
        }
        Ok(all)
    }

    /// Stores the positions that a link has copied for `stream`. A queue needs those of all partitions, and begins anew
    /// there.
    ///
    /// # Errors
    /// When the group has members, or its coordinator does not answer.
    pub async fn store_positions(
        self,
        link: &str,
        stream: &Stream,
        positions: &Positions,
        copy: PositionCopy,
    ) -> Result<(), LinkError> {
        let Positions { kind, name, offsets, queue, .. } = positions;
        match kind {
            PositionKind::Cursor => {
                let store = |(partition, position): (u32, i64)| {
                    let name = CursorName {
                        cursor: name.clone(),
                        stream: stream.name.to_string(),
                        partition: partition.cast_signed(),
                    };
                    self.store_cursor(stream.id, name, position, copy)
                };
                stream::iter(offsets.clone()).map(store).buffer_unordered(STORE_BATCH_MAX).try_collect().await
            }
            PositionKind::Kafka => {
                self.store_kafka_positions(stream, positions, copy).await.map_err(LinkError::unavailable)
            }
            PositionKind::Queue => self.store_queue_positions(link, stream, name, offsets, queue.clone()).await,
        }
    }

    async fn store_cursor(
        self,
        stream: StreamId,
        name: CursorName,
        position: i64,
        copy: PositionCopy,
    ) -> Result<(), LinkError> {
        let request = SetCursor {
            name: name.checked().map_err(LinkError::unavailable)?,
            position,
            stream: Some(stream),
            reset: true,
            member: None,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: Some(copy),
        };
        self.broker.cursors().set_cursor(Authorized::internal(request)).await.map_err(LinkError::unavailable)
    }

    /// Stores the copied positions of a group of Kafka's clients.
    ///
    /// # Errors
    /// See [`Self::store_positions`].
    pub async fn store_kafka_positions(
        self,
        stream: &Stream,
        Positions { name: group, offsets, texts, .. }: &Positions,
        copy: PositionCopy,
    ) -> Result<(), crate::KafkaGroupsError> {
        let groups_partition = partition_of_kafka_group(group, &*self.broker.kafka().make_groups_stream().await?);
        for some in Vec::from_iter(offsets).chunks(STORE_BATCH_MAX) {
            let changes = Vec::from_iter(some.iter().map(|&(partition, offset)| KafkaOffsetChange {
                group: group.to_owned(),
                stream: stream.name.to_string(),
                stream_id: stream.id,
                partition: partition.cast_signed(),
                offset: Some(*offset),
                metadata: texts.get(partition).cloned().unwrap_or_default(),
            }));
            let changes =
                KafkaOffsetChanges { groups_partition, source: OffsetSource::Link(copy), changes, owner: None };
            self.broker.kafka().change_offsets(&changes, COORDINATOR_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Creates or changes a queue with the source's settings, and lets it begin at `offsets` in this stream.
    async fn store_queue_positions(
        self,
        link: &str,
        stream: &Stream,
        name: &str,
        offsets: &BTreeMap<u32, i64>,
        definition: QueueDefinition,
    ) -> Result<(), LinkError> {
        let queues = self.broker.queues();
        let id = GroupId::new(name).map_err(LinkError::unavailable)?;
        // This comes before any wait, so the commit fails if a client creates a queue of this name meanwhile.
        let mut queue = queues
            .known(name)
            .as_deref()
            .cloned()
            .unwrap_or_else(|| Queue::new(id, None, definition.has_kafka_defaults));
        queues.make_store().await.map_err(LinkError::unavailable)?;
        let rights_before = rights_for_copies(&queue);
        let had_bodies = queue.settings().dead_letter_body;
        queue.set_texts(definition.settings).map_err(LinkError::unavailable)?;
        queue.is_share_group |= definition.is_share_group;

        let start = |id: u32| Offset::new(offsets.get(&id).map_or(0, |offset| offset.unsigned_abs()));
        let mut starts = Vec::from_iter(stream.numbered_partitions().map(|(id, _)| start(id.get())));
        while starts.pop_if(|start| *start == Offset::ZERO).is_some() {}
        queue.streams.insert(stream.name.clone(), QueuedStream { generation: 0, stream_id: stream.id, starts });
        // The source's users choose these settings, and their names and rights mean nothing here. So they must not
        // decide what is copied with the rights of a local owner, or with none.
        let copies_more = rights_for_copies(&queue).iter().any(|right| !rights_before.contains(right))
            || queue.settings().dead_letter_body && !had_bodies;
        if queue.id == 0 || copies_more {
            queue.assigned_owner = Some(QueueOwner::of_link(link));
        }
        queues.commit(queue).await.map_err(LinkError::unavailable)?.map(drop).ok_or(LinkError::Stale)
    }
}

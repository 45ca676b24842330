//! The positions of groups, cursors and queues, in one form for a link.

mod reading;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_groups::cursors::{CursorName, SetCursor};
use liftbridge_groups::kafka::{KafkaOffsetChange, KafkaOffsetChanges, OffsetSource, partition_of_kafka_group};
use liftbridge_groups::{CopiedPosition, OutputIds, PositionCopy};
use liftbridge_metadata_raft::{Queue, QueueOwner, QueuedStream, Stream};
use liftbridge_types::{GroupId, Offset, QueueSettings, StreamId};

use super::queue_states::{CopiedState, StateSummary};
use crate::broker::LinkCalls;
use crate::errors::LinkError;
use crate::queues::rights_for_copies;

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
    /// What the transactions have written in which it was committed.
    pub outputs: Outputs,
    /// A number for each transaction in which it has a pending position.
    pub open_transactions: BTreeSet<u64>,
    /// Whether a job of a queue is locked or its outcome is not stored yet, or a leader has not said.
    pub has_running_jobs: bool,
}

/// The streams that have the results of the messages before a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outputs {
    /// These, by name.
    Streams(BTreeSet<String>),
    /// They are too many, or not known.
    Any,
}

impl Default for Outputs {
    fn default() -> Self {
        Self::Streams(BTreeSet::new())
    }
}

impl Outputs {
    /// Adds those of another position.
    pub fn add(&mut self, other: &Self) {
        let Self::Streams(names) = self else { return };
        match other {
            Self::Streams(more) => names.extend(more.iter().cloned()),
            Self::Any => *self = Self::Any,
        }
    }
}

/// The positions that can be read now.
#[derive(Debug, Default)]
pub struct FoundPositions {
    /// The groups, cursors and queues.
    pub groups: Vec<Positions>,
    /// Why others may be missing.
    pub failure: Option<String>,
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

    /// Whether it has `reports`. Then it has offsets only in its stream of reports.
    pub fn takes_reports(&self) -> bool {
        let mut settings = QueueSettings::default();
        self.settings.get("reports").is_some_and(|text| settings.set("reports", text).is_ok()) && settings.reports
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
            outputs: Outputs::default(),
            open_transactions: BTreeSet::new(),
            has_running_jobs: false,
        }
    }
}

impl LinkCalls<'_> {
    /// An output that has no stream here counts as deleted.
    fn copied_position(self, terms: PositionCopy, outputs: &Outputs) -> CopiedPosition {
        let outputs = match outputs {
            Outputs::Streams(names) => names.iter().filter_map(|name| Some(self.broker.agreed(name)?.id)).collect(),
            Outputs::Any => OutputIds::Any,
        };
        CopiedPosition { terms, outputs }
    }

    /// Stores the positions that a link has copied for `stream`. A queue needs those of all partitions, and begins anew
    /// there.
    ///
    /// # Errors
    /// When the group has members, or its coordinator does not answer.
    #[boxed]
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
                let copy = self.copied_position(copy, &positions.outputs);
                let store = |(partition, position): (u32, i64)| {
                    let name = CursorName {
                        cursor: name.clone(),
                        stream: stream.name.to_string(),
                        partition: partition.cast_signed(),
                    };
                    self.store_cursor(stream.id, name, position, copy.clone())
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
        copy: CopiedPosition,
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
    #[boxed]
    pub async fn store_kafka_positions(
        self,
        stream: &Stream,
        Positions { name: group, offsets, texts, outputs, .. }: &Positions,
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
            let source = OffsetSource::Link(self.copied_position(copy, outputs));
            let changes = KafkaOffsetChanges { groups_partition, source, changes, owner: None };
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
        self.put_queue(queue).await
    }

    /// Stores a changed copy of a queue.
    ///
    /// # Errors
    /// [`LinkError::Stale`] if the queue has changed since it was read.
    #[boxed]
    pub async fn put_queue(self, queue: Queue) -> Result<(), LinkError> {
        self.broker.queues().commit(queue).await.map_err(LinkError::unavailable)?.map(drop).ok_or(LinkError::Stale)
    }
}
